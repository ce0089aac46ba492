// Gives one connection the user name and the password of `wire::credentials`, which can change.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "wire/credentials.hpp"

namespace redislock::engine {

class authentication final : private wakeable, private reply_listener {
public:
    /// `on_answer` is called in the loop's thread in two cases: the call of the user's function that `ask`
    /// has requested has ended, or there is a newer login than the one in use.
    authentication(engine::loop& loop, std::shared_ptr<wire::credentials> source, std::string server,
                   std::function<void()> on_answer);
    authentication(const authentication&) = delete;
    authentication& operator=(const authentication&) = delete;
    ~authentication();

    /// Whether there is another login than the one in use.
    bool changed() const noexcept { return !source_->is_latest(login_.get()); }
    /// Returns the newest login, which is then in use.
    std::shared_ptr<const wire::login> take() { return login_ = source_->latest(); }
    /// Asks for another call of the user's function. See `wire::credentials::ask`.
    void ask(bool fresh) { awaited_ = source_->ask(fresh); }
    /// Why there is no login.
    std::string failure() const { return source_->failure(); }
    /// A request that sends the newest login on an open connection.
    request_ptr make_request();

private:
    void on_wake() override;
    void on_complete(pending_request& request) override;

    engine::loop& loop_;
    const std::shared_ptr<wire::credentials> source_;
    const std::string server_;
    const std::function<void()> on_answer_;
    const std::shared_ptr<wire::credentials::listener> wake_;
    std::shared_ptr<const wire::login> login_;
    std::optional<std::uint64_t> awaited_;  // the number of the call that `ask` has requested
};

}  // namespace redislock::engine
