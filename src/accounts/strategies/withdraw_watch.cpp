// The strategy `watch`, also called optimistic locking: WATCH and read the balance, decide here in the
// client, and write with MULTI ... EXEC. If somebody else has changed the account since WATCH, EXEC applies
// nothing, and the caller tries again. Each attempt takes two round trips.
// https://redis.io/docs/latest/develop/using-commands/transactions/#optimistic-locking-using-check-and-set
//
// The class `withdrawal` reads, decides and lists the writes, as for `lock`. It leaves unusual cases to the
// scripts of the strategy `lua`: for example reserved money, and refusals that must be stored for an
// idempotency key. A call that can fail returns a result: `!result` is an error, `*result` its value.
#include "accounts/strategies/strategies.hpp"
#include "accounts/strategies/support/watch_connection.hpp"
#include "accounts/strategies/support/withdrawal.hpp"

namespace redislock::accounts {
namespace {

// Steps 1 to 3. Returns a receipt, which has the status and the balance, or none if a script must decide.
attempt_outcome try_once(engine::context& ctx, watch_connection& connection, const withdrawal& plan) {
    // Step 1: watch each key that we read, so that none changes before we write. `unusual_keys` usually do
    // not exist: the account's reservations, and the stored result of the idempotency key.
    auto reading = connection.make_read();  // begins with UNWATCH if the last attempt has sent no EXEC
    reading->batch.commands.add("WATCH", plan.keys().balance, plan.history_key(), plan.unusual_keys());
    // EXISTS unusual keys and GET balance, for the decision. LLEN history and TIME, for the history's entry.
    plan.add_reads(reading->batch.commands);
    const auto replies = co_await connection.read(std::move(reading));
    if (!replies) co_return replies.error();

    // Step 2: decide whether the balance is sufficient.
    const auto decision = plan.decide(*replies);
    if (!decision) co_return decision.error();
    if (decision->next == next_step::refuse) co_return std::optional(decision->result);
    if (decision->next == next_step::ask_ledger) co_return std::optional<receipt>{};

    // Step 3: write (DECRBY balance, LPUSH and LTRIM history, SET of the result for an idempotency key).
    // `resend_policy` says what a lost reply leads to: a new attempt, or an error. See `run` below.
    auto transaction = ctx.make_request(plan.resend_policy(), "MULTI");
    if (plan.has_change_stream()) {  // only a script can also append the change to a Redis stream
        plan.add_script_call(transaction->batch);
    } else {
        plan.add_writes(transaction->batch.commands, *decision);
    }
    transaction->batch.commands.add("EXEC");
    // If an ACL forbids one of the commands, Redis runs none. If one fails while it runs, Redis keeps the
    // others, so `commit` returns the error `partly_applied`.
    const auto exec = co_await connection.commit(std::move(transaction));
    if (!exec) co_return exec.error();
    if (exec->is_conflict) co_return std::optional(receipt{status::conflict, {}});  // EXEC has replied nil
    // The result is that of the decision. With a change stream, it is the script's reply inside EXEC.
    co_return plan.result_of(*decision, exec->first_reply);
}

}  // namespace

engine::begins<receipt> withdraw_watch(engine::context& ctx, const settings& settings, const change& change) {
    const withdrawal plan(ctx, settings, change, "watch");
    watch_connection connection(ctx, change.keys.balance);  // no other caller uses it meanwhile
    for (std::uint32_t attempts = 1;; ++attempts) {
        // After a lost connection, `run` starts again at WATCH. But if EXEC was sent without an idempotency
        // key, it returns the error `outcome_unknown`.
        const auto tried = co_await connection.run([&] { return try_once(ctx, connection, plan); });
        if (!tried) co_return tried.error();
        const std::optional<receipt>& decided = *tried;
        if (!decided.has_value()) {  // a script decides and writes in one atomic step, so it needs no WATCH
            connection.release();
            co_return with_attempts(co_await plan.run_by_script(ctx), attempts);
        }
        const bool tries_again = decided->status == status::conflict && attempts <= settings.max_retries;
        if (!tries_again) co_return with_attempts(*decided, attempts);

        // Step 4: after a conflict, start again after a random pause, which grows with each attempt.
        // If `max_contenders` calls of this client are trying already, wait in line until one has ended.
        const nanos pause =
            ctx.loop().backoff(attempts - 1, defaults::min_conflict_pause, defaults::max_conflict_pause);
        const auto next = co_await connection.wait_to_retry(pause);
        if (!next) co_return next.error();
        if (*next == engine::after_wait::give_up) {
            connection.release();
            co_return with_attempts(co_await plan.give_up(ctx, status::conflict), attempts);
        }
    }
}

}  // namespace redislock::accounts
