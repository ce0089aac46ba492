#include "protocols/optimistic.hpp"

#include <algorithm>

#include "engine/acks.hpp"
#include "wire/handshake.hpp"
#include "wire/server_error.hpp"

namespace redislock::protocols {
namespace {

error partly_applied(const std::string& reason) {
    return {errc::outcome_unknown, "the server did not execute the transaction atomically (" + reason +
                                       "): it may be partly applied; check the balance and the history"};
}

}  // namespace

result<bool> read_exec(const engine::batch_replies& replies) {
    const auto& exec = replies[replies.size() - 1];
    // The handshake checked the permission for MULTI. If it was revoked since, the commands after MULTI ran
    // one by one, except those that were refused themselves.
    if (replies[0].is_failure()) {
        for (std::size_t i = 1; i + 1 < replies.size(); ++i) {
            if (!replies[i].is_failure()) return partly_applied(replies[0].text);
        }
    }
    if (const auto* failure = replies.failure()) return wire::to_error(*failure);
    if (exec.is_nil()) return false;
    const std::size_t commands = replies.size() - 2;  // without MULTI and EXEC
    if (exec.type != wire::reply::kind::array || exec.items.size() != commands)
        return partly_applied(wire::unexpected_reply(exec).message);
    const auto failed = std::find_if(exec.items.begin(), exec.items.end(),
                                     [](const auto& each) { return each.is_failure(); });
    if (failed != exec.items.end() && commands > 1) return partly_applied(failed->text);
    return true;
}

engine::task<result<done>> check_wait(engine::context& ctx, engine::exclusive_connection& connection) {
    auto request = ctx.make_request();
    request->batch.policy = engine::resend::read;
    wire::add_wait_check(request->batch.commands);
    auto replies = co_await ctx.send(connection, std::move(request));
    if (!replies) co_return std::move(replies.error());
    auto allowed = wire::read_wait_check((*replies)[0]);
    connection.channel().allows_wait = allowed.has_value();
    co_return allowed;
}

engine::task<result<done>> wait_for_replicas(engine::context& ctx, engine::exclusive_connection& connection,
                                             std::string_view key, bool repeatable) {
    auto request = ctx.make_request();
    // This connection has written a change that is not repeatable.
    engine::add_wait(*request, repeatable ? key : "", ctx.acks(), ctx.server().acks_timeout());
    auto replies = co_await ctx.send(connection, std::move(request));
    if (!replies) {
        ctx.in_doubt = true;
        if (repeatable && replies.error().code == errc::connection_lost) co_return std::move(replies.error());
        co_return outcome_unknown_error("before replicas had acknowledged the change (" +
                                        replies.error().message + ")");
    }
    co_return engine::check_acks((*replies)[0], (*replies)[replies->size() - 1], ctx.acks());
}

error with_cause(error failure, const std::string& last_loss) {
    const bool late = failure.code == errc::timed_out || is_unknown_outcome(failure.code);
    if (late && !last_loss.empty()) failure.message += " (" + last_loss + ")";
    return failure;
}

}  // namespace redislock::protocols
