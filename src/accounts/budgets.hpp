// Reservations, moves and quotas.
//
// Arguments passed by reference must outlive the task.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "accounts/request.hpp"
#include "engine/context.hpp"
#include "engine/task.hpp"
#include "types/result.hpp"

namespace redislock::accounts {

using budget_outcome = engine::task<result<budget_receipt>>;

/// Reserves the amounts of all budgets, or none. Status: ok, insufficient, missing or retry_later. If the
/// caller gives up before it has the result, the reservation is cancelled.
budget_outcome reserve(engine::context& ctx, const settings& settings, const request& request);

/// What a confirmation charges. Budgets that are not named are charged what was reserved.
struct charges {
    std::optional<redislock::amount> all;                              ///< the same for all budgets
    std::vector<std::pair<std::string, redislock::amount>> by_budget;  ///< by `identity_of`
};

/// Sets the amount of each budget. An error if a charge is for another budget.
result<done> set_charges(std::vector<budget>& budgets, const charges& charges);

/// Charges all budgets, also if the reservation has expired. Status: ok, partial, missing or overflow. Like
/// the functions below, it needs only one of the request's budgets: it finds the others in the stored
/// request.
budget_outcome confirm(engine::context& ctx, const settings& settings, const request& request,
                       const charges& charges);

/// Returns what is reserved; with a token, only what this call has reserved. Status: ok, missing or overflow.
budget_outcome cancel(engine::context& ctx, const settings& settings, const request& request);

/// Lets a reservation last for at least `request.hold` from now. Status: ok or missing.
budget_outcome extend(engine::context& ctx, const settings& settings, const request& request);

/// The state of a reservation, also after its end. Status: ok or missing. Changes nothing.
budget_outcome find(engine::context& ctx, const settings& settings, const request& request);

/// Changes all budgets, or none. Amounts are negative for payments. Status: ok, insufficient, overflow,
/// missing or retry_later.
budget_outcome move(engine::context& ctx, const settings& settings, const request& request);

/// The reservations of an account that have not expired, the first to expire first.
engine::task<result<std::vector<open_reservation>>> open_reservations(engine::context& ctx,
                                                                      const settings& settings,
                                                                      const account_keys& keys);

/// Uses the only quota of the request, or corrects its usage; `mode` is described in quota.lua. The request
/// needs an id, which is remembered for `settings.idempotency_ttl`. Status: ok or insufficient.
budget_outcome change_quota(engine::context& ctx, const settings& settings, const request& request,
                            const std::string& mode);

/// The period in which a request has charged its only quota; empty if the request is not known, or has
/// charged nothing. Its id is a reservation id, or the idempotency key of a move.
engine::task<result<std::optional<quota_period>>> charged_period(engine::context& ctx,
                                                                 const settings& settings,
                                                                 const request& request);

}  // namespace redislock::accounts
