// The protocol of the watch strategy: WATCH and read, decide in the client, then
// MULTI ... EXEC. If another client wrote in between, EXEC replies with null, and the attempt is repeated
// after a random pause.
// https://redis.io/docs/latest/develop/using-commands/transactions/#optimistic-locking-using-check-and-set
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "engine/context.hpp"
#include "engine/task.hpp"
#include "types/defaults.hpp"
#include "wire/key_slot.hpp"
#include "wire/server_error.hpp"

namespace redislock::protocols {

/// Decodes the replies to MULTI, the commands of the transaction, and EXEC. True: committed. False: a
/// conflict, nothing was applied. An error: nothing was applied, unless it is outcome_unknown.
result<bool> read_exec(const engine::batch_replies& replies);

/// Adds the reason for the last lost connection to a timeout error.
error with_cause(error failure, const std::string& last_loss);

/// Fails if the server refuses WAIT. Call this before a change, so that nothing is applied then.
engine::task<result<done>> check_wait(engine::context& ctx, engine::exclusive_connection& connection);

/// Waits until replicas have received the changes of this connection, see `context::acks`. If the connection
/// is lost, the error is errc::connection_lost if the transaction is `repeatable`, else outcome_unknown.
engine::task<result<done>> wait_for_replicas(engine::context& ctx, engine::exclusive_connection& connection,
                                             std::string_view key, bool repeatable);

/// Reads once and, if there is something to commit, sends one EXEC. Returns nullopt after a conflict.
/// errc::connection_lost: nothing was applied, or the next attempt finds the recorded result.
/// `repeatable`: false if the next attempt would not find it.
template <class Receipt, class Work>
engine::task<result<std::optional<Receipt>>> attempt_transaction(engine::context& ctx,
                                                                 engine::exclusive_connection& connection,
                                                                 Work& work, bool& repeatable) {
    if (ctx.acks() > 0 && !connection.channel().allows_wait) {
        auto allowed = co_await check_wait(ctx, connection);
        if (!allowed) co_return std::move(allowed.error());
    }
    const bool watching = connection.watching;
    auto reading = ctx.make_request();
    reading->batch.policy = engine::resend::read;
    if (watching) reading->batch.commands.add("UNWATCH");
    work.read(reading->batch.commands);
    connection.watching = true;
    auto values = co_await ctx.send(connection, std::move(reading));
    if (!values) co_return std::move(values.error());
    auto decided = work.on_read(*values, watching ? 1 : 0);
    if (!decided || *decided) co_return decided;

    auto commit = ctx.make_request();
    commit->batch.commands.add("MULTI");
    work.commit(commit->batch);
    commit->batch.commands.add("EXEC");
    repeatable = commit->batch.policy != engine::resend::never;
    if (ctx.server().has_slots()) {
        if (auto slot = wire::key_slot(commit->batch.commands); !slot) co_return std::move(slot.error());
    }
    auto committed = co_await ctx.send(connection, std::move(commit));
    // WATCH stays active if the transaction was never sent, or if MULTI was refused.
    if (!committed) co_return std::move(committed.error());
    connection.watching = (*committed)[0].is_failure();
    auto applied = read_exec(*committed);
    if (!applied) co_return std::move(applied.error());
    if (!*applied) co_return std::optional<Receipt>{};
    result<Receipt> receipt = work.on_commit((*committed)[committed->size() - 1].items.front());
    if (!receipt) co_return std::move(receipt.error());
    co_return std::optional<Receipt>(std::move(*receipt));
}

/// Runs `Work` as an optimistic transaction and returns a `Receipt`. `Work` has these members:
///
///     void read(wire::commands& out);
///         Appends WATCH and the commands that read.
///     result<std::optional<Receipt>> on_read(const engine::batch_replies& replies, std::size_t first);
///         Receives the replies to these commands, starting at index `first`. A receipt ends the operation.
///     void commit(engine::batch& out);
///         Sets the resend policy and appends the commands between MULTI and EXEC.
///     bool is_final(const Receipt& receipt);
///         False if the caller will send another request, so that replicas need not acknowledge this result.
///     result<Receipt> on_commit(const wire::reply& first);
///         Receives the reply to the first command. It can be an error only if there is no other command.
///     Receipt conflict();
///         The receipt if every attempt conflicted with another writer.
///
/// Each attempt reads again. Objects that `work` refers to must outlive the task.
template <class Receipt, class Work>
engine::task<result<Receipt>> optimistic(engine::context& ctx, std::string_view key,
                                         std::uint32_t max_retries, Work work) {
    std::uint32_t conflicts = 0;
    std::uint32_t losses = 0;
    std::string last_loss;
    engine::exclusive_connection connection;
    for (;;) {
        if (!connection) {
            // A request on the shared connection finds the server that has the key, and waits until it is
            // available. But a server that accepts few clients may have refused the shared connection, too.
            const bool unavailable = losses > 1 && !wire::is_full(last_loss);
            if (unavailable || ctx.server().server_of(key) == nullptr) {
                auto found = co_await ctx.execute(engine::resend::read, "EXISTS", key);
                if (!found) co_return with_cause(std::move(found.error()), last_loss);
            }
            auto granted = co_await ctx.exclusive(key);
            if (!granted) co_return with_cause(std::move(granted.error()), last_loss);
            connection = std::move(*granted);
        }
        bool repeatable = true;
        auto tried = co_await attempt_transaction<Receipt>(ctx, connection, work, repeatable);
        if (tried && *tried && ctx.acks() > 0 && work.is_final(**tried)) {
            auto replicated = co_await wait_for_replicas(ctx, connection, key, repeatable);
            if (!replicated) tried = std::move(replicated.error());
        }
        if (tried && *tried) {
            (*tried)->attempts = conflicts + 1;
            co_return std::move(**tried);
        }
        nanos pause = 0;
        if (tried) {
            if (++conflicts > max_retries) {
                Receipt ended = work.conflict();
                ended.attempts = conflicts;
                co_return ended;
            }
            pause =
                ctx.loop().backoff(conflicts - 1, defaults::min_conflict_pause, defaults::max_conflict_pause);
        } else if (tried.error().code == errc::connection_lost) {
            // Start again with WATCH on another connection, the first time without a pause.
            connection.release();
            last_loss = tried.error().message;
            if (losses++ > 0) pause = ctx.loop().reconnect_backoff(losses - 2);
        } else {
            co_return with_cause(std::move(tried.error()), last_loss);
        }
        if (pause > 0) {
            auto slept = co_await ctx.sleep(pause);
            if (!slept) co_return with_cause(std::move(slept.error()), last_loss);
        }
    }
}

}  // namespace redislock::protocols
