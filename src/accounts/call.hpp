// Calls a script of the ledger: writes the KEYS and ARGV that ledger/load.lua reads.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "accounts/request.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::accounts {

// NOLINTBEGIN(readability-redundant-member-init): with these, callers can omit members without a warning
/// What a script needs besides the request.
struct call {
    const engine::script* script = nullptr;
    std::string_view action = {};  ///< for history and change stream
    engine::resend policy = engine::resend::recorded;
    nanos ttl = 0;             ///< of the record
    std::string options = {};  ///< named fields, see the script
    std::string_view lock_token = {};
    bool obeys_backlog = false;  ///< a full change stream refuses it
    bool replaces = false;       ///< it sets or deletes the balance, whatever that is
};
// NOLINTEND(readability-redundant-member-init)

/// Appends the call to a batch, and sets the resend policy.
void add_call(engine::batch& batch, const settings& settings, const request& request, const call& call);

/// Sends the call. The arguments must outlive the task.
engine::task<result<wire::reply>> run_call(engine::context& ctx, const settings& settings,
                                           const request& request, const call& call);

/// The key of a request's record. The ids of the action `add` are separate from those of all other requests.
std::string record_key_of(const account_keys& keys, std::string_view action, std::string_view id);

/// A key that never exists. Each call declares it: see "Slot migration" in protocols.md. This does not depend
/// on `has_slots`, because a client may learn only from the reply that its server belongs to a cluster.
inline std::string absent_key_of(const account_keys& keys) { return keys.stem + ":absent"; }

/// Omits the empty arguments at the end. The scripts treat them as empty.
inline std::span<const std::string_view> without_empty_end(std::span<const std::string_view> arguments) {
    while (arguments.back().empty()) arguments = arguments.first(arguments.size() - 1);
    return arguments;
}

/// Whether the reply of a script is a status that says that nothing was applied.
bool is_refusal(const wire::reply& reply);

/// Only with an idempotency key may a change be sent again after a lost connection.
inline engine::resend policy_of(std::string_view idempotency_key) noexcept {
    return idempotency_key.empty() ? engine::resend::never : engine::resend::recorded;
}

/// The call of change.lua.
call change_call(const settings& settings, std::string_view action, std::string_view idempotency_key);

}  // namespace redislock::accounts
