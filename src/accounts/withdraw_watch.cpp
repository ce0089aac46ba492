// The watch strategy for withdrawals. protocols/optimistic.hpp runs it.
#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/withdraw.hpp"
#include "protocols/optimistic.hpp"
#include "wire/numbers.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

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

    static bool is_final(const receipt& receipt) noexcept {
        return receipt.status != status::insufficient || receipt.balance.has_value();
    }
    static receipt conflict() { return receipt{status::conflict, {}}; }

private:
    static receipt undecided() { return receipt{status::insufficient, {}}; }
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

}  // namespace

outcome withdraw_watch(engine::context& ctx, const settings& settings, const change& change) {
    auto tried = co_await protocols::optimistic<receipt>(ctx, change.keys.balance, settings.max_retries,
                                                         optimistic_withdrawal(ctx, settings, change));
    if (!tried || optimistic_withdrawal::is_final(*tried)) co_return tried;
    auto completed = co_await change_by_script(ctx, settings, change, -change.amount, "watch");
    if (completed) completed->attempts = tried->attempts;
    co_return completed;
}

}  // namespace redislock::accounts
