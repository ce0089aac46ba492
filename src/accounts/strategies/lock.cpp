// The lock strategy for withdrawals: acquire the lock, read, and commit with a script that first checks the
// lock's token. So a holder that was paused until after the end of its lease changes nothing.
#include <algorithm>
#include <array>

#include "accounts/scripts.hpp"
#include "accounts/strategies/strategies.hpp"
#include "engine/undo_guard.hpp"
#include "types/random.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_lock_pause = 1 * millisecond;
constexpr nanos max_lock_pause = 32 * millisecond;

// The script that commits checks the balance.
void add_reads(wire::commands& out, const change& change) {
    out.add("GET", change.keys.balance);
    if (!change.idempotency_key.empty()) out.add("GET", change.keys.record(change.idempotency_key));
}

// The replies to `add_reads` begin at index `first`.
result<bool> has_record(const change& change, const engine::batch_replies& replies, std::size_t first) {
    if (change.idempotency_key.empty() || replies[first + 1].is_nil()) return false;
    if (replies[first + 1].is_failure()) return wire::to_error(replies[first + 1]);
    return true;
}

// Looks for the record again, and waits until the replicas have acknowledged it.
engine::task<result<bool>> has_replicated_record(engine::context& ctx, const change& change) {
    auto request = ctx.make_request();
    request->batch.policy = engine::resend::idempotent;  // reads do not wait for replicas
    add_reads(request->batch.commands, change);
    auto replies = co_await ctx.send(std::move(request));
    if (!replies) co_return std::move(replies.error());
    co_return has_record(change, *replies, 0);
}

// Empty if the request is a repetition, which need not wait for the lock.
engine::task<result<std::optional<receipt>>> withdraw_under_lock(engine::context& ctx,
                                                                 const settings& settings,
                                                                 const change& change) {
    constexpr std::size_t holder = 1;  // index of the reply to GET
    const std::string lock = change.keys.lock();
    const std::string token = random_token();
    engine::undo_guard guard(ctx, settings.lock_lease, [&lock, &token](engine::batch& batch) {
        batch.policy = engine::resend::idempotent;
        batch.evalsha(scripts::unlock, std::array<std::string_view, 1>{lock}, token);
    });
    std::uint32_t attempts = 0;
    for (;;) {
        auto request = ctx.make_request(engine::resend::idempotent, "SET", lock, token, "NX", "PX",
                                        settings.lock_lease / millisecond);
        // A repeated SET fails even if the first one acquired the lock, so the reply to GET decides.
        request->batch.commands.add("GET", lock);
        add_reads(request->batch.commands, change);
        request->options.needs_acks = false;  // the change must be replicated, but not the lock
        guard.arm(request);                   // from now on we may hold the lock, even if the reply is lost
        auto replies = co_await ctx.send(request);
        ++attempts;
        if (!replies) {
            // If the request was never sent, there is nothing to undo, and an undo request would only repeat
            // a failed connection attempt.
            if (request->delivery.sent_on == 0) guard.disarm();
            co_return std::move(replies.error());
        }
        for (std::size_t i = 0; i <= holder; ++i) {
            if ((*replies)[i].is_failure()) co_return wire::to_error((*replies)[i]);
        }
        auto is_repeated = has_record(change, *replies, holder + 1);
        if (is_repeated && *is_repeated && ctx.acks() > 0)
            is_repeated = co_await has_replicated_record(ctx, change);
        if (!is_repeated) co_return std::move(is_repeated.error());
        if (*is_repeated) co_return std::optional<receipt>{};
        if ((*replies)[holder].text == token) break;
        guard.disarm();
        const nanos left = settings.lock_wait - ctx.elapsed();
        if (left <= 0) co_return std::optional(receipt{status::lock_busy, {}, attempts});
        const nanos pause = std::min(left, ctx.loop().backoff(attempts - 1, min_lock_pause, max_lock_pause));
        auto slept = co_await ctx.sleep(pause);
        if (!slept) co_return std::move(slept.error());
    }
    auto ended = co_await change_by_script(ctx, settings, change, -change.amount, "lock", token);
    if (!ended) co_return std::move(ended.error());
    guard.disarm();  // the script released the lock, or it was already lost
    ended->attempts = attempts;
    co_return std::optional(std::move(*ended));
}

}  // namespace

outcome withdraw_lock(engine::context& ctx, const settings& settings, const change& change) {
    for (;;) {
        auto tried = co_await withdraw_under_lock(ctx, settings, change);
        if (!tried) co_return std::move(tried.error());
        std::optional<receipt>& ended = *tried;
        // The script returns the stored result.
        if (!ended) co_return co_await change_by_script(ctx, settings, change, -change.amount, "lock");
        // If the connection was lost during the commit, the next attempt finds out whether it was applied.
        const bool repeat =
            ctx.in_doubt && !change.idempotency_key.empty() && ended->status == status::lock_lost;
        if (!repeat) co_return std::move(*ended);
    }
}

}  // namespace redislock::accounts
