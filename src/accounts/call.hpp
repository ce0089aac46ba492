// Calls a script of the ledger: writes the KEYS and ARGV that ledger/load.lua reads.
#pragma once

#include <string>
#include <string_view>

#include "accounts/request.hpp"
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
    bool has_trials = false;     ///< it first tries commands that it cannot undo, on a key that never exists
};
// NOLINTEND(readability-redundant-member-init)

/// Appends the call to a batch, and sets the resend policy.
void add_call(engine::batch& batch, const settings& settings, const request& request, const call& call);

/// Sends the call. The arguments need not outlive this function.
engine::execute_wait run_call(engine::context& ctx, const settings& settings, const request& request,
                              const call& call);

/// Only with an idempotency key may a change be sent again after a lost connection.
inline engine::resend policy_of(std::string_view idempotency_key) noexcept {
    return idempotency_key.empty() ? engine::resend::never : engine::resend::recorded;
}

/// The call of change.lua.
call change_call(const settings& settings, std::string_view action, std::string_view idempotency_key);

}  // namespace redislock::accounts
