// Holds the requests that a server has refused because it is not ready, and sends them again when it is.
//
// This happens to clients with recovery while the relay restores Redis. Instead of repeating every request,
// this class repeats the script of their `precondition` until the server no longer refuses it.
#pragma once

#include <deque>

#include "engine/loop/loop.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::engine {

class postponed_requests final : private reply_listener, private timer {
public:
    /// `channel` sends the requests again.
    postponed_requests(engine::loop& loop, channel& channel) noexcept : loop_(loop), channel_(channel) {}
    ~postponed_requests() override;

    /// Adds a request that was answered with `precondition::refusal`.
    void add(request_ptr request);
    void remove(const pending_request& request);
    bool contains(const pending_request& request) const noexcept;
    /// Removes and returns all requests.
    std::deque<request_ptr> take();

private:
    void on_timer() override;
    void on_complete(pending_request& check) override;

    engine::loop& loop_;
    channel& channel_;
    std::deque<request_ptr> waiting_;
    request_ptr check_request_;                  // the call of the script, while it is in flight
    std::shared_ptr<const precondition> check_;  // the check that this call makes
};

}  // namespace redislock::engine
