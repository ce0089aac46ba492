// The strategy `lock`: acquire the account's lock, read the balance, decide here in the client, write, and
// release the lock. Other callers of this strategy wait meanwhile. With a free lock, it takes two round
// trips.
//
// `withdrawal` reads, decides and lists the writes, as for the strategy `watch`. It handles the usual case.
// The ledger, our general Lua code for balances, handles all others, such as money that is reserved.
#include <algorithm>

#include "accounts/account_lock.hpp"
#include "accounts/strategies/strategies.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_lock_pause = 1 * millisecond;
constexpr nanos max_lock_pause = 32 * millisecond;

outcome decide_and_write(account_lock& lock, const withdrawal& withdrawal, const engine::batch_replies& read);

outcome withdraw_under_lock(engine::context& ctx, const settings& settings, const change& change) {
    const withdrawal withdrawal(ctx, settings, change, "lock");
    account_lock lock(ctx, settings, change);  // its destructor releases the lock after an error
    for (std::uint32_t attempts = 1;; ++attempts) {
        // Step 1: acquire the lock, and read the account in the same round trip.
        // The lock expires after its lease, in case this process crashes.
        auto acquire = ctx.make_request(engine::resend::idempotent, "SET", lock.key, lock.token, "NX", "PX",
                                        settings.lock_lease / millisecond);
        const auto attempt = co_await lock.send_with_reads(std::move(acquire), withdrawal);
        if (!attempt) co_return attempt.error();

        // If the idempotency key was used before, the ledger returns its stored result. This needs no lock.
        if (attempt->is_repetition) co_return with_attempts(co_await lock.ask_ledger(withdrawal), attempts);
        if (attempt->is_acquired)
            co_return with_attempts(co_await decide_and_write(lock, withdrawal, attempt->replies), attempts);

        // Somebody else holds the lock. Try again after a random pause, which grows with each attempt.
        const nanos time_left = settings.lock_wait - ctx.elapsed();
        if (time_left <= 0) co_return with_attempts(receipt{status::lock_busy, {}}, attempts);
        const nanos pause = ctx.loop().backoff(attempts - 1, min_lock_pause, max_lock_pause);
        const auto slept = co_await ctx.sleep(std::min(pause, time_left));
        if (!slept) co_return slept.error();
    }
}

// The caller holds the lock. `release`, `ask_ledger` and a successful `commit` each release it.
outcome decide_and_write(account_lock& lock, const withdrawal& withdrawal,
                         const engine::batch_replies& read) {
    // If the client also appends each change to a Redis stream, only the ledger can write.
    if (withdrawal.has_change_stream()) co_return co_await lock.ask_ledger(withdrawal);

    // Step 2: decide whether the balance is sufficient.
    const auto decision = withdrawal.decide(read);
    if (!decision) co_return decision.error();
    if (decision->next == next_step::refuse) co_return co_await lock.release(decision->result);
    if (decision->next == next_step::ask_ledger) co_return co_await lock.ask_ledger(withdrawal);

    // Step 3: write the new balance and the history, and release the lock. A short script does this in one
    // atomic step, but only if
    // - the lock still has our token: if this process was paused, the lock may have expired, and
    // - the account is as we have read it: deposits and other strategies do not use the lock.
    const auto committed = co_await lock.commit(withdrawal, *decision);
    if (!committed) co_return committed.error();
    if (*committed) co_return decision->result;

    // The script has written nothing. If the lock was lost, the ledger returns `lock_lost`. Otherwise it
    // decides with the present balance.
    co_return co_await lock.ask_ledger(withdrawal);
}

}  // namespace

outcome withdraw_lock(engine::context& ctx, const settings& settings, const change& change) {
    for (;;) {
        auto ended = co_await withdraw_under_lock(ctx, settings, change);
        // A lost connection can delay step 3 until the lock has expired. With an idempotency key, it is safe
        // to start again, because the server applies each key only once.
        const bool is_lost = ended && ended->status == status::lock_lost;
        if (!is_lost || !ctx.in_doubt || change.idempotency_key.empty()) co_return ended;
    }
}

}  // namespace redislock::accounts
