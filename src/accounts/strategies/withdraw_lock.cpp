// The strategy `lock`: acquire the account's lock, read the balance, decide here in the client, write, and
// release the lock. Other callers of this strategy wait meanwhile. A free lock takes two round trips.
//
// The class `withdrawal` reads, decides and lists the writes, as for `watch`. It leaves unusual cases to the
// ledger, our general Lua code for balances: for example reserved money, and refusals that must be stored
// for an idempotency key. A call that can fail returns a result: `!result` is an error, `*result` its value.
#include <algorithm>

#include "accounts/account_lock.hpp"
#include "accounts/strategies/strategies.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_lock_pause = 1 * millisecond;
constexpr nanos max_lock_pause = 32 * millisecond;

outcome decide_and_write(account_lock& lock, const withdrawal& plan, const engine::batch_replies& read);

outcome withdraw_under_lock(engine::context& ctx, const settings& settings, const change& change) {
    const withdrawal plan(ctx, settings, change, "lock");
    account_lock lock(ctx, settings, change);  // its destructor releases the lock after an error
    for (std::uint32_t attempts = 1;; ++attempts) {
        // Step 1: acquire the lock. It expires after its lease, in case this process crashes.
        // `send_with_reads` appends these commands to the same round trip:
        // - GET lock: is it ours? If SET is sent again after a lost connection, it fails on our own lock.
        // - EXISTS stored result of the idempotency key, EXISTS reservations, GET balance: for the decision.
        // - LLEN history and TIME: must the history be trimmed, and which time does its new entry get?
        auto acquire = ctx.make_request(engine::resend::idempotent, "SET", lock.key, lock.token, "NX", "PX",
                                        settings.lock_lease / millisecond);
        const auto attempt = co_await lock.send_with_reads(std::move(acquire), plan);
        if (!attempt) co_return attempt.error();

        // A repeated request needs no lock: the ledger returns the stored result of its idempotency key.
        if (attempt->is_repetition) co_return with_attempts(co_await lock.ask_ledger(plan), attempts);
        if (lock.is_acquired())
            co_return with_attempts(co_await decide_and_write(lock, plan, attempt->replies), attempts);

        // Somebody else holds the lock. Try again after a random pause, which grows with each attempt.
        const nanos time_left = settings.lock_wait - ctx.elapsed();
        if (time_left <= 0) co_return with_attempts(receipt{status::lock_busy, {}}, attempts);
        const nanos pause = ctx.loop().backoff(attempts - 1, min_lock_pause, max_lock_pause);
        const auto slept = co_await ctx.sleep(std::min(pause, time_left));
        if (!slept) co_return slept.error();
    }
}

// The caller holds the lock. `release`, `ask_ledger` and a successful `commit` each release it.
outcome decide_and_write(account_lock& lock, const withdrawal& plan, const engine::batch_replies& read) {
    // If the client also appends each change to a Redis stream, only the ledger can write.
    if (plan.has_change_stream()) co_return co_await lock.ask_ledger(plan);

    // Step 2: decide whether the balance is sufficient.
    const auto decision = plan.decide(read);
    if (!decision) co_return decision.error();
    if (decision->next == next_step::refuse) co_return co_await lock.release(decision->result);
    if (decision->next == next_step::ask_ledger) co_return co_await lock.ask_ledger(plan);

    // Step 3: write (DECRBY balance, LPUSH and LTRIM history, SET of the result for an idempotency key), and
    // release the lock. A short script does all of this or nothing, in one atomic step. It checks that
    // - the lock still has our token: if this process was paused, the lock may have expired, and
    // - the balance is as we have read it, and no reservation or stored result has appeared.
    // Among callers of `lock`, the second check never fails. But deposits and other strategies take no lock.
    const auto commit = co_await lock.commit(plan, *decision);
    if (!commit) co_return commit.error();
    if (const bool is_applied = *commit; is_applied) co_return decision->result;

    // A check has failed, or Redis has refused a write. If the lock was lost, the ledger returns `lock_lost`.
    // Otherwise it decides with the present balance, or returns the error of Redis.
    co_return co_await lock.ask_ledger(plan);
}

}  // namespace

outcome withdraw_lock(engine::context& ctx, const settings& settings, const change& change) {
    for (;;) {  // at the latest, the timeout of the call ends this loop
        auto ended = co_await withdraw_under_lock(ctx, settings, change);
        // After a lost connection (`in_doubt`), a commit that is sent again can report `lock_lost`, although
        // the first one has succeeded. Only a commit with an idempotency key is sent again, so it is safe to
        // start anew: this returns the stored result, or withdraws now.
        const bool is_lost = ended && ended->status == status::lock_lost;
        if (!is_lost || !ctx.in_doubt || change.idempotency_key.empty()) co_return ended;
    }
}

}  // namespace redislock::accounts
