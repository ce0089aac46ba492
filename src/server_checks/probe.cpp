#include "server_checks/probe.hpp"

#include <memory>
#include <optional>
#include <utility>

#include "wire/server_error.hpp"

namespace redislock::server_checks {
namespace {

// Posts a message when the attempt to subscribe has ended.
struct subscription_attempt final : engine::subscriber {
    explicit subscription_attempt(engine::loop& loop) : ended(engine::async_queue::make(loop)) {}

    void on_message(std::string_view /*payload*/) override {}
    void on_subscribed() override { ended->post(""); }
    void on_unsubscribed(const error& reason) override {
        failure = reason;
        ended->post("");
    }

    std::shared_ptr<engine::async_queue> ended;
    std::optional<error> failure;
};

}  // namespace

engine::finishes<wire::reply> try_command(engine::context& ctx, const std::vector<std::string>& command) {
    co_return co_await ctx.execute(engine::resend::read, command);
}

engine::reads<wire::reply> try_watch(engine::context& ctx, const std::string& key) {
    auto connection = co_await ctx.exclusive(key);  // its handshake tries MULTI and EXEC
    if (!connection) co_return std::move(connection.error());
    connection->watching = true;
    auto replies = co_await ctx.send(*connection, ctx.make_request(engine::resend::read, "WATCH", key));
    if (!replies) co_return std::move(replies.error());
    if (const auto* failure = replies->failure()) co_return wire::to_error(*failure);
    co_return std::move((*replies)[0]);
}

engine::reads<bool> try_subscribe(engine::context& ctx, const std::string& channel) {
    subscription_attempt attempt(ctx.loop());
    const auto subscription = ctx.server().subscribe(channel, attempt);
    auto ended = co_await ctx.receive(attempt.ended);
    if (!ended) co_return std::move(ended.error());
    if (attempt.failure) co_return std::move(*attempt.failure);
    co_return true;
}

}  // namespace redislock::server_checks
