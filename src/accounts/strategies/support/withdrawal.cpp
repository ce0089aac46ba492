#include "accounts/strategies/support/withdrawal.hpp"

#include <utility>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/history.hpp"
#include "accounts/short_path.hpp"
#include "wire/numbers.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// The replies to the commands of `add_reads`.
struct account_replies {
    explicit account_replies(const engine::batch_replies& replies)
        : unusual_keys(replies[replies.size() - 4]),
          balance(replies[replies.size() - 3]),
          history_length(replies[replies.size() - 2]),
          time(replies[replies.size() - 1]) {}

    const wire::reply& unusual_keys;
    const wire::reply& balance;
    const wire::reply& history_length;
    const wire::reply& time;
};

result<std::uint64_t> to_history_length(const wire::reply& reply, const account_keys& keys) {
    if (wire::is_wrong_type(reply)) return wrong_type_error(keys.history());
    return wire::to_count(reply);
}

}  // namespace

withdrawal::withdrawal(const engine::context& ctx, const settings& settings, const change& change,
                       std::string_view strategy)
    : settings_(settings),
      change_(change),
      strategy_(strategy),
      has_acks_(ctx.acks() > 0),
      history_key_(change.keys.history()) {
    unusual_keys_.reserve(2);
    unusual_keys_.push_back(keys().reservations());
    if (has_idempotency_key()) unusual_keys_.push_back(keys().record(change.idempotency_key));
}

engine::resend withdrawal::resend_policy() const noexcept { return policy_of(change_.idempotency_key); }

// EXISTS comes first. Otherwise, the money of an expired reservation could return between GET and EXISTS, and
// the withdrawal would be refused because of a balance that lacks this money.
void withdrawal::add_reads(wire::commands& out) const {
    out.add("EXISTS", unusual_keys_);
    out.add("GET", keys().balance);
    out.add("LLEN", history_key_);
    out.add("TIME");
}

result<decision> withdrawal::decide(const engine::batch_replies& replies) const {
    const account_replies read(replies);
    const auto unusual_keys = wire::to_count(read.unusual_keys);
    if (!unusual_keys) return unusual_keys.error();
    if (*unusual_keys > 0) return decision{next_step::ask_ledger};

    const auto balance = decode_balance(read.balance, keys());
    if (!balance) return balance.error();
    if (!*balance) return refuse({status::missing, {}});
    if (**balance - change_.amount < settings_.floor) return refuse({status::insufficient, *balance});

    const auto length = settings_.history_length() > 0 ? to_history_length(read.history_length, keys())
                                                       : result<std::uint64_t>(0);
    if (!length) return length.error();
    const auto time_ms = wire::to_time_ms(read.time);
    if (!time_ms) return time_ms.error();
    return accept(**balance, *time_ms, *length);
}

// The ledger has more to do for other refusals: it stores them, and marks those of orders. With `acks`, its
// reply also waits until the replicas have the balance that it has read.
decision withdrawal::refuse(receipt refusal) const {
    if (has_idempotency_key() || has_acks_ || keys().is_stock()) return {next_step::ask_ledger};
    return {next_step::refuse, refusal};
}

// The same data as the ledger writes.
decision withdrawal::accept(amount balance, std::int64_t time_ms, std::uint64_t history_length) const {
    const amount new_balance = balance - change_.amount;
    decision accepted{.next = next_step::write,
                      .result = {.balance = new_balance, .amount = -change_.amount},
                      .balance_read = balance};
    if (settings_.history_length() > 0) {
        accepted.history_entry = encode_entry({-change_.amount, new_balance, time_ms, std::string(strategy_),
                                               change_.idempotency_key, settings_.memo});
        accepted.last_kept_entry = last_kept_entry(settings_, history_length);
    }
    if (has_idempotency_key())
        accepted.record = encode_record(keys(), -change_.amount, new_balance, settings_);
    return accepted;
}

outcome withdrawal::ask_ledger(engine::context& ctx, std::string_view lock_token) const {
    call changing = change_call(settings_, strategy_, change_.idempotency_key);
    changing.lock_token = lock_token;
    return change_in_ledger(ctx, settings_, change_, -change_.amount, std::move(changing));
}

outcome withdrawal::give_up(engine::context& ctx, status refusal) const {
    if (!has_idempotency_key()) co_return receipt{refusal, {}};
    const std::string record = keys().record(change_.idempotency_key);
    const auto stored_results = co_await ctx.execute(engine::resend::read, "EXISTS", record);
    if (!stored_results) co_return stored_results.error();
    if (stored_results->integer == 0) co_return receipt{refusal, {}};
    co_return co_await ask_ledger(ctx, {});
}

outcome withdrawal::run_by_script(engine::context& ctx) const {
    return change_by_script(ctx, settings_, change_, -change_.amount, strategy_);
}

void withdrawal::add_script_call(engine::batch& transaction) const {
    add_short_path(transaction, settings_, change_, -change_.amount, strategy_);
}

result<std::optional<receipt>> withdrawal::result_of(const decision& decision,
                                                     const wire::reply& reply) const {
    if (!has_change_stream()) {
        if (reply.is_failure()) return wire::to_error(reply);
        return std::optional(decision.result);
    }
    if (reply.failed_with(wire::partly_applied_code))
        return with_accounts(wire::to_error(reply), request_of(keys()));
    if (reply.is_failure() || asks_ledger(reply)) return std::optional<receipt>{};
    auto decided = decode_outcome(reply, change_.idempotency_key);
    if (!decided) return std::move(decided.error());
    return std::optional(*decided);
}

}  // namespace redislock::accounts
