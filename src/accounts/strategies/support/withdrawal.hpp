// What the strategies `lock` and `watch` share: the reads of a withdrawal, the decision, and the writes. It
// sends nothing. The strategies differ only in how they keep others from changing the account in between.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "accounts/operations.hpp"

namespace redislock::accounts {

enum class next_step : std::uint8_t {
    write,       ///< the balance is sufficient
    refuse,      ///< the account is missing, or its balance is too low
    ask_ledger,  ///< an unusual case, which only the ledger can handle
};

// NOLINTBEGIN(readability-redundant-member-init): with these, callers can omit members without a warning
struct decision {
    next_step next = next_step::ask_ledger;
    receipt result = {};  ///< of the refusal, or of the withdrawal if its writes are applied
    amount balance_read = 0;
    std::string history_entry = {};                    ///< empty if the client keeps no history
    std::optional<std::int64_t> last_kept_entry = {};  ///< empty if the history is not trimmed
    std::string record = {};  ///< the result to store; empty without an idempotency key
};
// NOLINTEND(readability-redundant-member-init)

/// The arguments of the constructor must outlive this object.
class withdrawal {
public:
    /// `strategy` appears in the history.
    withdrawal(const engine::context& ctx, const settings& settings, const change& change,
               std::string_view strategy);

    const account_keys& keys() const noexcept { return change_.keys; }
    const std::string& history_key() const noexcept { return history_key_; }
    bool has_idempotency_key() const noexcept { return !change_.idempotency_key.empty(); }
    /// Only scripts write the entries of the change stream.
    bool has_change_stream() const noexcept { return settings_.client->stream.has_value(); }
    /// Keys that do not exist in the usual case: the reservations, and the idempotency key's stored result.
    const std::vector<std::string>& unusual_keys() const noexcept { return unusual_keys_; }
    /// Whether the writes may be sent again after a lost connection: only with an idempotency key.
    engine::resend resend_policy() const noexcept;

    /// Appends the reads. They must be the last commands of their request.
    void add_reads(wire::commands& out) const;
    /// Decides with the replies to this request.
    result<decision> decide(const engine::batch_replies& replies) const;
    /// Appends the writes of a decision, with `out.add`.
    void add_writes(auto& out, const decision& decision) const {
        out.add("DECRBY", keys().balance, change_.amount);
        if (!decision.history_entry.empty()) out.add("LPUSH", history_key_, decision.history_entry);
        if (decision.last_kept_entry) out.add("LTRIM", history_key_, 0, *decision.last_kept_entry);
        if (has_idempotency_key()) {
            out.add("SET", keys().record(change_.idempotency_key), decision.record, "PX",
                    settings_.idempotency_ttl / millisecond);
        }
    }

    /// Lets the ledger decide and withdraw, in one atomic step. With a `lock_token`, it does so only if this
    /// token holds the account's lock, and then releases the lock.
    outcome ask_ledger(engine::context& ctx, std::string_view lock_token) const;
    /// Returns `refusal` for a call that has waited too long behind other calls, unless one of these or
    /// another client has used its idempotency key meanwhile. Then it returns the stored result.
    outcome give_up(engine::context& ctx, status refusal) const;
    /// Withdraws as the strategy `lua` does. This also loads its script if the server does not know it.
    outcome run_by_script(engine::context& ctx) const;
    /// Appends the call of withdraw_lua.lua to a transaction.
    void add_script_call(engine::batch& transaction) const;
    /// The result of a transaction, from the reply to its first write or to this call. Empty if the script
    /// has not decided, for example after NOSCRIPT.
    result<std::optional<receipt>> result_of(const decision& decision, const wire::reply& reply) const;

private:
    decision refuse(receipt refusal) const;
    decision accept(amount balance, std::int64_t time_ms, std::uint64_t history_length) const;

    const settings& settings_;
    const change& change_;
    std::string_view strategy_;
    bool has_acks_;
    std::string history_key_;
    std::vector<std::string> unusual_keys_;
};

}  // namespace redislock::accounts
