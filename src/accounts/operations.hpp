// Operations on one account or stock, except withdrawals (strategies/).
//
// Arguments passed by reference must outlive the task.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "accounts/call.hpp"
#include "accounts/request.hpp"
#include "engine/loop/task.hpp"

namespace redislock::accounts {

using outcome = engine::task<result<receipt>>;

/// Calls a script of the ledger whose result has one balance.
outcome run_script(engine::context& ctx, const settings& settings, request request, call call);

/// Adds `added` to an account or a stock with change.lua. `changing` comes from `change_call`.
outcome change_in_ledger(engine::context& ctx, const settings& settings, const change& change, amount added,
                         call changing);

/// Adds `added` with withdraw_lua.lua. If the case is unusual, asks the ledger in a second request. `action`
/// appears in the history and the change stream.
outcome change_by_script(engine::context& ctx, const settings& settings, const change& change, amount added,
                         std::string_view action);

/// Sets the balance, clears the history and ends all reservations. With `if_missing`, keeps an existing
/// account. `expires_at_ms`: when the account expires; 0: never. Status: ok, or missing if it would have
/// expired already.
engine::begins<receipt> init(engine::context& ctx, const settings& settings, const change& change,
                             bool if_missing, std::int64_t expires_at_ms);

/// The same for one period of a quota, whose amount is minus its usage. Status: ok, or missing if it is not
/// the present period.
engine::begins<receipt> load_quota(engine::context& ctx, const settings& settings, const request& quota,
                                   bool if_missing);

engine::begins<receipt> deposit(engine::context& ctx, const settings& settings, const change& change);

/// Adds to a stock, or subtracts from it, down to `settings.floor`. This is no order.
engine::begins<receipt> add(engine::context& ctx, const settings& settings, const change& change);

/// Changes when an account expires; 0: never. Status: ok or missing.
engine::begins<receipt> expire(engine::context& ctx, const settings& settings, const account_keys& keys,
                               std::int64_t expires_at_ms);

/// When an account expires, in ms since 1970. Empty if it never does, or does not exist.
engine::reads<std::optional<std::int64_t>> expiry(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys);

/// Removes balance, history and open reservations of the request's budgets.
engine::removes<receipt> remove(engine::context& ctx, const settings& settings, const request& request);

/// Returns the money of expired reservations first.
engine::reads<std::optional<amount>> balance(engine::context& ctx, const settings& settings,
                                             const account_keys& keys);

/// Whether the account exists, and no load test has created it.
engine::reads<bool> is_unmarked(engine::context& ctx, const account_keys& keys);

/// At most `settings.history_length()` entries, newest first.
engine::reads<std::vector<history_entry>> history(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys);

}  // namespace redislock::accounts
