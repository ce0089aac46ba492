// Operations on one account, except withdrawals (withdraw.hpp).
//
// Arguments passed by reference must outlive the task.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "accounts/request.hpp"
#include "accounts/withdraw.hpp"

namespace redislock::accounts {

/// Sets the balance, clears the history and ends all reservations. With `if_missing`, keeps an existing
/// account. `expires_at_ms`: when the account expires; 0: never. Status: ok, or missing if it would have
/// expired already.
outcome init(engine::context& ctx, const settings& settings, const change& change, bool if_missing,
             std::int64_t expires_at_ms);

outcome deposit(engine::context& ctx, const settings& settings, const change& change);

/// Removes balance, history and open reservations of the request's only account or quota.
outcome remove(engine::context& ctx, const settings& settings, const request& request);

/// Returns the money of expired reservations first.
engine::task<result<std::optional<amount>>> balance(engine::context& ctx, const settings& settings,
                                                    const account_keys& keys);

/// At most `settings.history_limit` entries, newest first.
engine::task<result<std::vector<history_entry>>> history(engine::context& ctx, const settings& settings,
                                                         const account_keys& keys);

/// The stored result of the request with this idempotency key. It is `replayed` if there is one. If the
/// operation has `acks`, replicas must acknowledge it, so that no failover can undo what the caller relies
/// on.
outcome recorded(engine::context& ctx, const settings& settings, const change& change);

/// Never fails: the report also describes a server that is not reachable.
engine::task<result<health_report>> health(engine::context& ctx);

}  // namespace redislock::accounts
