// The watch strategy for withdrawals: WATCH and read, decide in the client, then MULTI ... EXEC. If another
// client wrote in between, EXEC replies with null, and the attempt is repeated after a random pause.
// https://redis.io/docs/latest/develop/using-commands/transactions/#optimistic-locking-using-check-and-set
#include <algorithm>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/strategies/strategies.hpp"
#include "engine/acks.hpp"
#include "wire/handshake.hpp"
#include "wire/key_slot.hpp"
#include "wire/numbers.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

error partly_applied(const std::string& reason) {
    return {errc::outcome_unknown, "the server did not execute the transaction atomically (" + reason +
                                       "): it may be partly applied; check the balance and the history"};
}

// Decodes the replies to MULTI, the commands of the transaction, and EXEC. True: committed. False: a
// conflict, nothing was applied. An error: nothing was applied, unless it is outcome_unknown.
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

// Fails if the server refuses WAIT. Call this before a change, so that nothing is applied then.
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

// Waits until replicas have received the changes of this connection, see `context::acks`. If the connection
// is lost, the error is errc::connection_lost if the transaction is `repeatable`, else outcome_unknown.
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

// The result if the script must decide. Replicas need not acknowledge it.
receipt undecided() { return receipt{status::insufficient, {}}; }
bool is_decided(const receipt& receipt) noexcept {
    return receipt.status != status::insufficient || receipt.balance.has_value();
}

// The client decides only the usual case. It leaves all others to the ledger: reservations, refusals,
// repeated requests, and accounts that need recovery.
class optimistic_withdrawal {
public:
    optimistic_withdrawal(const engine::context& ctx, const settings& settings, const change& change) noexcept
        : ctx_(ctx), settings_(settings), change_(change) {}

    void read(wire::commands& out) const {
        const auto& keys = change_.keys;
        const auto foreign = foreign_keys(ctx_, settings_, keys);
        // The record must be watched, too. Otherwise several callers with the same idempotency key would all
        // find no record, and all would withdraw.
        std::vector<std::string> record;
        if (has_key()) record.push_back(keys.record(change_.idempotency_key));
        out.add("WATCH", keys.balance, keys.history(), record, foreign);
        out.add("GET", keys.balance);
        out.add("LLEN", keys.history());
        out.add("TIME");
        out.add("EXISTS", keys.reservations(), record, foreign);
    }

    // The replies to `read` begin at index `first`. Empty if there is something to commit.
    result<std::optional<receipt>> on_read(const engine::batch_replies& replies, std::size_t first) {
        const auto& balance_reply = replies[first + 1];
        const auto& length_reply = replies[first + 2];
        for (std::size_t i = 0; i < replies.size(); ++i) {
            const bool checked_below = &replies[i] == &balance_reply || &replies[i] == &length_reply;
            if (replies[i].is_failure() && !checked_below) return wire::to_error(replies[i]);
        }
        const auto other_keys = wire::to_count(replies[first + 4]);
        if (!other_keys) return other_keys.error();
        if (*other_keys > 0) return std::optional(undecided());
        const auto balance = decode_balance(balance_reply, change_.keys);
        if (!balance) return balance.error();
        if (!*balance) return std::optional(has_stream() ? undecided() : receipt{status::missing, {}});
        if (settings_.history_limit > 0) {
            if (length_reply.failed_with("WRONGTYPE")) return wrong_type_error(change_.keys.history());
            const auto length = wire::to_count(length_reply);
            if (!length) return length.error();
            history_full_ = *length >= settings_.history_limit;
        }
        const auto time_ms = wire::to_time_ms(replies[first + 3]);
        if (!time_ms) return time_ms.error();
        time_ms_ = *time_ms;
        new_balance_ = **balance - change_.amount;
        return new_balance_ < settings_.floor ? std::optional(undecided()) : std::nullopt;
    }

    // Only the ledger writes entries of the change stream. Then its script is the only command after MULTI.
    void commit(engine::batch& batch) const {
        const auto& keys = change_.keys;
        const auto& id = change_.idempotency_key;
        call committing = change_call(settings_, "watch", id);
        committing.is_in_transaction = true;
        batch.policy = committing.policy;
        if (has_stream()) {
            add_call(ctx_, batch, settings_, request_of(keys, -change_.amount, id, settings_.floor),
                     committing);
            return;
        }
        auto& out = batch.commands;
        out.add("DECRBY", keys.balance, change_.amount);
        if (settings_.history_limit > 0) {
            out.add("LPUSH", keys.history(),
                    encode_entry({-change_.amount, new_balance_, time_ms_, "watch", id, settings_.memo}));
            if (history_full_) out.add("LTRIM", keys.history(), 0, settings_.history_limit - 1);
        }
        if (has_key()) {
            out.add("SET", keys.record(id),
                    encode_record(keys, -change_.amount, new_balance_, settings_.memo), "PX",
                    settings_.idempotency_ttl / millisecond);
        }
    }

    // EXEC also succeeds if the script has applied nothing, for example after NOSCRIPT or `recovering`.
    result<receipt> on_commit(const wire::reply& first) const {
        if (!has_stream() && first.is_failure()) return wire::to_error(first);
        if (!has_stream()) return receipt{.balance = new_balance_, .amount = -change_.amount};
        if (first.is_failure() || first.type == wire::reply::kind::status) return undecided();
        return decode_outcome(first, change_.idempotency_key);
    }

private:
    bool has_key() const noexcept { return !change_.idempotency_key.empty(); }
    bool has_stream() const noexcept { return !settings_.client->stream.empty(); }

    const engine::context& ctx_;
    const settings& settings_;
    const change& change_;
    // Computed from the last read; valid if the commit succeeds.
    amount new_balance_ = 0;
    std::int64_t time_ms_ = 0;
    bool history_full_ = false;
};

// Reads once and, if there is something to commit, sends one EXEC. Returns nullopt after a conflict.
// errc::connection_lost: nothing was applied, or the next attempt finds the recorded result.
// `repeatable`: false if the next attempt would not find it.
engine::task<result<std::optional<receipt>>> attempt_transaction(engine::context& ctx,
                                                                 engine::exclusive_connection& connection,
                                                                 optimistic_withdrawal& work,
                                                                 bool& repeatable) {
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
    if (!*applied) co_return std::optional<receipt>{};
    auto ended = work.on_commit((*committed)[committed->size() - 1].items.front());
    if (!ended) co_return std::move(ended.error());
    co_return std::optional<receipt>(std::move(*ended));
}

// Repeats the transaction after conflicts and lost connections.
outcome transact(engine::context& ctx, const settings& settings, const change& change) {
    const std::string& key = change.keys.balance;
    optimistic_withdrawal work(ctx, settings, change);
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
        auto tried = co_await attempt_transaction(ctx, connection, work, repeatable);
        if (tried && *tried && ctx.acks() > 0 && is_decided(**tried)) {
            auto replicated = co_await wait_for_replicas(ctx, connection, key, repeatable);
            if (!replicated) tried = std::move(replicated.error());
        }
        if (tried && *tried) {
            (*tried)->attempts = conflicts + 1;
            co_return std::move(**tried);
        }
        nanos pause = 0;
        if (tried) {
            if (++conflicts > settings.max_retries) co_return receipt{status::conflict, {}, conflicts};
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

}  // namespace

outcome withdraw_watch(engine::context& ctx, const settings& settings, const change& change) {
    auto tried = co_await transact(ctx, settings, change);
    if (!tried || is_decided(*tried)) co_return tried;
    auto completed = co_await change_by_script(ctx, settings, change, -change.amount, "watch");
    if (completed) completed->attempts = tried->attempts;
    co_return completed;
}

}  // namespace redislock::accounts
