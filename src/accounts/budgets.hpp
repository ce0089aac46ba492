// Reservations, moves, refunds and quotas.
//
// Arguments passed by reference must outlive the task.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "accounts/request.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "types/result.hpp"

namespace redislock::accounts {

using budget_outcome = engine::task<result<budget_receipt>>;

/// Reserves the amounts of all budgets, or none. Status: ok, insufficient, missing or retry_later; for a
/// repetition also partial or refunded. If the caller gives up before it has the result, the reservation is
/// cancelled.
engine::begins<budget_receipt> reserve(engine::context& ctx, const settings& settings,
                                       const request& request);

/// What a confirmation charges, or a refund gives back.
struct charges {
    std::optional<redislock::amount> others;  ///< for the budgets that are not named; see `budget::amount`
    bool is_one_number = false;               ///< then the budgets must have reserved or paid the same
    std::vector<std::pair<std::string, redislock::amount>> by_budget;  ///< by `identity_of`
    /// Of accounts that pay. Empty: that of `reserve`, or else 0.
    // NOLINTNEXTLINE(readability-redundant-member-init): callers can omit this member without a warning
    std::optional<redislock::amount> floor = {};
};

/// An error if a charge is for another budget.
result<done> check_names(const std::vector<budget>& budgets, const charges& charges);
/// Sets the amount of each budget, after `check_names`. That of a stock also applies to the buyer's limits,
/// unless they are named.
result<done> set_charges(std::vector<budget>& budgets, const charges& charges);

/// Charges all budgets, also if the reservation has expired. Status: ok, partial, missing, overflow,
/// refunded, or for an order insufficient. Like the functions below, it needs only one of the request's
/// budgets: it finds the others in the stored request.
engine::finishes<budget_receipt> confirm(engine::context& ctx, const settings& settings,
                                         const request& request, const charges& charges);

/// Gives back what the request has charged, and takes back what it has added. `key` is the idempotency key of
/// the refund, and not empty. Status: ok, partial, insufficient, missing or overflow.
engine::removes<budget_receipt> refund(engine::context& ctx, const settings& settings, const request& request,
                                       const charges& refunds, const std::string& key);

/// Returns what is reserved; with a token, only what this call has reserved. Status: ok, missing or overflow.
/// `own_token` is empty, or protects only the reservations of other calls; see cancel.lua.
engine::finishes<budget_receipt> cancel(engine::context& ctx, const settings& settings,
                                        const request& request, const std::string& own_token);

/// Lets a reservation last for at least `request.hold` from now. Status: ok or missing.
engine::finishes<budget_receipt> extend(engine::context& ctx, const settings& settings,
                                        const request& request);

/// The present state of any request; `replayed` if it is known. Changes nothing. If the operation has `acks`,
/// replicas must acknowledge the record, so that no failover can undo what the caller relies on.
engine::reads<budget_receipt> find(engine::context& ctx, const settings& settings, const request& request);

/// Changes all budgets, or none. Amounts are negative for payments. Status: ok, insufficient, overflow,
/// missing or retry_later.
engine::begins<budget_receipt> move(engine::context& ctx, const settings& settings, const request& request);

struct reservation_list {
    std::vector<open_reservation> reservations;  ///< the first to expire first
    std::optional<amount> balance;               ///< at the time of the first page; empty without an account
};

/// The reservations of an account that have not expired, and its balance. Reads them in pages.
engine::reads<reservation_list> open_reservations(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys);

/// Uses the only quota of the request. The request needs a random id, which is remembered for
/// `settings.idempotency_ttl`. Status: ok, insufficient, missing or retry_later.
engine::begins<budget_receipt> use_quota(engine::context& ctx, const settings& settings,
                                         const request& request);

/// The result that `use_quota` would have. Changes nothing.
engine::reads<budget_receipt> peek_quota(engine::context& ctx, const settings& settings,
                                         const request& request);

}  // namespace redislock::accounts
