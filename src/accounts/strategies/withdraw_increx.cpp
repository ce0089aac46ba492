// The increx strategy for withdrawals: INCREX, a command of Redis 8.8, withdraws without a script.
// https://redis.io/docs/latest/commands/increx/
#include "accounts/call.hpp"
#include "accounts/operations.hpp"
#include "accounts/settle.hpp"
#include "accounts/strategies/strategies.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// Whether the server lacks INCREX, or its option LBOUND.
bool is_unsupported(const wire::reply& reply) {
    return reply.failed_with("ERR") && (reply.text.find("unknown command") != std::string::npos ||
                                        reply.text.find("syntax error") != std::string::npos);
}

}  // namespace

outcome withdraw_increx(engine::context& ctx, const settings& settings, const change& change) {
    // Waiting for replicas takes much longer than a script, and they need not acknowledge an attempt that has
    // withdrawn nothing.
    if (ctx.acks() > 0) co_return co_await withdraw_lua(ctx, settings, change);
    // LBOUND is always 0: a missing key counts as 0, and a lower bound would create it. UBOUND refuses a
    // stored number that is too large for a balance.
    // INCREX must precede EXISTS: if a cluster refuses the first command, the client sends both again.
    auto request = ctx.make_request(engine::resend::never, "INCREX", change.keys.balance, "BYINT",
                                    -change.amount, "LBOUND", 0, "UBOUND", max_balance - change.amount);
    request->batch.commands.add("EXISTS", change.keys.reservations());
    const auto replies = co_await ctx.send(std::move(request));
    if (!replies) co_return replies.error();
    const wire::reply& reply = (*replies)[0];
    if (is_unsupported(reply)) {
        co_return error{errc::configuration,
                        "the server lacks the command INCREX, so nothing was withdrawn; use Redis 8.8 or "
                        "newer, or the strategy lua"};
    }
    if (reply.failed_with("NOPERM")) co_return wire::to_error(reply);
    // The reply is the new balance and its change, which is 0 if the balance is too low. After an error, the
    // script says whether the key holds no balance, or the withdrawal would be refused anyway.
    const bool withdrew = reply.items.size() == 2 && reply.items[1].integer != 0;
    if (!withdrew) co_return co_await withdraw_lua(ctx, settings, change);
    receipt receipt{.balance = reply.items[0].integer, .amount = -change.amount};
    const wire::reply& other_keys = (*replies)[1];
    if (other_keys.is_failure() || other_keys.integer != 0) {  // expired reservations may have to return
        const auto balance = co_await accounts::balance(ctx, settings, change.keys);
        if (!balance && balance.error().code == errc::partly_applied) co_return balance.error();
        receipt.balance = balance ? *balance : std::nullopt;  // an error would say that nothing was withdrawn
    }
    co_return receipt;
}

}  // namespace redislock::accounts
