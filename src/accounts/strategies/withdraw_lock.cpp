// The strategy `lock`: acquire the account's lock, read the balance, decide here in the client, write, and
// release the lock. Other callers of this strategy wait meanwhile. A free lock takes two round trips.
//
// The class `withdrawal` reads, decides and lists the writes, as for `watch`. It leaves unusual cases to the
// ledger, our general Lua code for balances: for example reserved money, and refusals that must be stored
// for an idempotency key. A call that can fail returns a result: `!result` is an error, `*result` its value.
#include "accounts/strategies/strategies.hpp"
#include "accounts/strategies/support/account_lock.hpp"
#include "engine/operations/retry_lines.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_lock_pause = 1 * millisecond;
constexpr nanos max_lock_pause = 32 * millisecond;

outcome decide_and_write(account_lock& lock, const withdrawal& plan, const engine::batch_replies& read);

outcome withdraw_under_lock(engine::context& ctx, const settings& settings, const change& change) {
    const withdrawal plan(ctx, settings, change, "lock");
    account_lock lock(ctx, settings, change);  // its destructor releases the lock after an error
    engine::place_in_line place(lock.key, "account");
    for (std::uint32_t attempts = 1;; ++attempts) {
        // Step 1: acquire the lock. It expires after its lease, in case this process crashes.
        // `send_with_reads` appends these commands to the same round trip:
        // - GET lock: does it contain our token? This also works if the reply to an earlier SET was lost.
        // - EXISTS: does the idempotency key have a stored result, and does the account have reservations?
        // - GET balance.
        // - LLEN history and TIME: must the history be trimmed, and which time does its new entry get?
        auto acquire = ctx.make_request(engine::resend::idempotent, "SET", lock.key, lock.token, "NX", "PX",
                                        settings.lock_lease / millisecond);
        const auto attempt = co_await lock.send_with_reads(std::move(acquire), plan);
        if (!attempt) co_return attempt.error();

        // A repeated request does not wait for the lock: the ledger returns its stored result.
        // If we hold the lock, `ask_ledger` releases it.
        if (attempt->is_repetition) co_return with_attempts(co_await lock.ask_ledger(plan), attempts);
        if (lock.is_acquired())
            co_return with_attempts(co_await decide_and_write(lock, plan, attempt->replies), attempts);

        // Somebody else holds the lock. Try again after a random pause, which grows with each attempt.
        // If `max_contenders` calls of this client are trying already, wait in line until one has ended.
        const nanos time_left = settings.lock_wait - ctx.elapsed();
        if (time_left <= 0) co_return with_attempts(receipt{status::lock_busy, {}}, attempts);
        const engine::retry_times times{
            .pause = ctx.loop().backoff(attempts - 1, min_lock_pause, max_lock_pause),
            .patience = engine::patience_of(ctx.timeout(), ctx.elapsed()),
            .last_attempt_in = time_left};
        const auto next = co_await place.wait(ctx, times);
        if (!next) co_return next.error();
        if (*next == engine::after_wait::give_up) {
            place.leave();
            co_return with_attempts(co_await plan.give_up(ctx, status::lock_busy), attempts);
        }
    }
}

// The caller holds the lock. `release`, `ask_ledger` and a successful `commit` each release it.
outcome decide_and_write(account_lock& lock, const withdrawal& plan, const engine::batch_replies& read) {
    // If the client also appends each change to a Redis stream, the ledger writes.
    if (plan.has_change_stream()) co_return co_await lock.ask_ledger(plan);

    // Step 2: decide whether the balance is sufficient.
    const auto decision = plan.decide(read);
    if (!decision) co_return decision.error();
    if (decision->next == next_step::refuse) co_return co_await lock.release(decision->result);
    if (decision->next == next_step::ask_ledger) co_return co_await lock.ask_ledger(plan);

    // Step 3: write (DECRBY balance, LPUSH and LTRIM history, SET of the result for an idempotency key), and
    // release the lock. ../scripts/commit_under_lock.lua does all of this or nothing. It checks that
    // - the lock still has our token: if this process was paused, the lock may have expired, and
    // - the balance is as we have read it, and no reservation or stored result has appeared.
    // If all callers use `lock`, the lock alone prevents lost updates, and the second check never fails.
    // That check is for deposits and other strategies, which take no lock.
    const auto commit = co_await lock.commit(plan, *decision);
    if (!commit) co_return commit.error();
    if (const bool is_applied = *commit; is_applied) co_return decision->result;

    // A check has failed. If the lock was lost, the ledger returns `lock_lost`. Otherwise it decides with the
    // present balance.
    co_return co_await lock.ask_ledger(plan);
}

}  // namespace

engine::begins<receipt> withdraw_lock(engine::context& ctx, const settings& settings, const change& change) {
    for (;;) {  // at the latest, the timeout of the call ends this loop
        auto ended = co_await withdraw_under_lock(ctx, settings, change);
        // If the connection breaks during the commit (`in_doubt`), the lock can expire while the client
        // reconnects. With an idempotency key, it is safe to start again: the key allows only one withdrawal.
        const bool is_lock_lost = ended && ended->status == status::lock_lost;
        const bool starts_again = is_lock_lost && ctx.in_doubt && !change.idempotency_key.empty();
        if (!starts_again) co_return ended;
    }
}

}  // namespace redislock::accounts
