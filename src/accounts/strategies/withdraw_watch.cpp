// The strategy `watch`, also called optimistic locking: WATCH and read the balance, decide here in the
// client, and write with MULTI ... EXEC. If somebody else has changed the account since WATCH, EXEC applies
// nothing, and the caller tries again. Each attempt takes two round trips.
// https://redis.io/docs/latest/develop/using-commands/transactions/#optimistic-locking-using-check-and-set
//
// `withdrawal` reads, decides and lists the writes, as for the strategy `lock`. It handles the usual case.
// The ledger, our general Lua code for balances, handles all others, such as money that is reserved.
#include "accounts/strategies/strategies.hpp"
#include "accounts/watch_connection.hpp"
#include "accounts/withdrawal.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// Steps 1 to 3. Returns no receipt if the ledger must decide.
attempt_outcome try_once(engine::context& ctx, watch_connection& connection, const withdrawal& withdrawal) {
    // Step 1: watch the account, and read it in the same round trip. `unusual_keys` includes the stored
    // result of the idempotency key. So if several callers use the same key, only one of them withdraws.
    auto reading = connection.make_read();
    reading->batch.commands.add("WATCH", withdrawal.keys().balance, withdrawal.keys().history(),
                                withdrawal.unusual_keys());
    withdrawal.add_reads(reading->batch.commands);
    const auto replies = co_await connection.read(std::move(reading));
    if (!replies) co_return replies.error();

    // Step 2: decide whether the balance is sufficient.
    const auto decision = withdrawal.decide(*replies);
    if (!decision) co_return decision.error();
    if (decision->next == next_step::refuse) co_return std::optional(decision->result);
    if (decision->next == next_step::ask_ledger) co_return std::optional<receipt>{};

    // Step 3: write the new balance and the history, in a transaction.
    auto transaction = ctx.make_request(withdrawal.policy(), "MULTI");
    if (withdrawal.has_change_stream()) {  // only the ledger can also append the change to a Redis stream
        withdrawal.add_ledger_call(ctx, transaction->batch);
    } else {
        for (const command& each : decision->writes) transaction->batch.commands.add(each);
    }
    transaction->batch.commands.add("EXEC");
    const auto committed = co_await connection.commit(std::move(transaction));
    if (!committed) co_return committed.error();

    const std::optional<wire::reply>& first_reply = *committed;
    if (!first_reply) co_return std::optional(receipt{status::conflict, {}});  // EXEC has replied nil
    if (withdrawal.has_change_stream()) co_return withdrawal.read_ledger_reply(*first_reply);
    if (first_reply->is_failure()) co_return wire::to_error(*first_reply);
    co_return std::optional(decision->result);
}

}  // namespace

outcome withdraw_watch(engine::context& ctx, const settings& settings, const change& change) {
    const withdrawal withdrawal(ctx, settings, change, "watch");
    watch_connection connection(ctx, change.keys.balance);  // no other caller uses it meanwhile
    for (std::uint32_t attempts = 1;; ++attempts) {
        // `run` repeats the attempt by itself if the connection is lost.
        const auto tried = co_await connection.run([&] { return try_once(ctx, connection, withdrawal); });
        if (!tried) co_return tried.error();
        const std::optional<receipt>& result = *tried;
        if (!result) {  // the ledger decides and writes in one atomic step, so it needs no WATCH
            connection.release();
            co_return with_attempts(co_await withdrawal.ask_ledger(ctx), attempts);
        }
        const bool tries_again = result->status == status::conflict && attempts <= settings.max_retries;
        if (!tries_again) co_return with_attempts(*result, attempts);

        // Step 4: after a conflict, start again after a random pause, which grows with each attempt.
        const nanos pause =
            ctx.loop().backoff(attempts - 1, defaults::min_conflict_pause, defaults::max_conflict_pause);
        const auto slept = co_await ctx.sleep(pause);
        if (!slept) co_return slept.error();
    }
}

}  // namespace redislock::accounts
