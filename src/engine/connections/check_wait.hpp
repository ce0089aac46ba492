// Requests for which a server is not ready, see `connection_check`. They wait until the check passes. Only
// one script asks for this, however many requests wait.
#pragma once

#include <deque>

#include "engine/loop/loop.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::engine {

class check_wait final : private reply_listener, private timer {
public:
    /// `channel` sends the requests again.
    check_wait(engine::loop& loop, channel& channel) noexcept : loop_(loop), channel_(channel) {}
    ~check_wait() override;

    /// Adds a request that was answered with `connection_check::refusal`.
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
    request_ptr check_;  // the call of the script, while it is not answered
    std::shared_ptr<const connection_check> called_;
};

}  // namespace redislock::engine
