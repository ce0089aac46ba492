// The rules that apply to a call before anything is sent, for Python and for C++. The coroutines of this
// layer rely on them. Errors are errc::invalid_argument.
#pragma once

#include "accounts/budgets.hpp"
#include "accounts/strategies/strategies.hpp"

namespace redislock::accounts {

result<done> check_settings(const settings& settings);
result<done> check_buyer(std::string_view buyer);
/// For a key that the caller has passed.
result<done> check_idempotency_key(std::string_view key);
/// `is_order`: it is a withdrawal from a stock.
result<done> check_naive(const client_state& client, const change& change, bool is_order);
result<done> check_tuple(const budget& tuple);

/// What the amounts of a request are.
enum class amounts : std::uint8_t {
    payments,  ///< positive
    changes,   ///< negative for payments
    earlier,   ///< those of an earlier request
};

constexpr range range_of(amounts kind) {
    return kind == amounts::payments ? allowed::payment : allowed::change;
}
/// Checks the amount of a budget. `name` is what messages call it.
result<done> check_amount(const budget& budget, amounts kind, const std::string& name);
/// Something must pay. If an account receives, the changes of accounts and tuples must also sum to zero,
/// unless the move `is_exchange` of different units. Call `check_amount` and `sort_budgets` first: their
/// limits keep the sum from overflowing.
result<done> check_move(const request& request, bool is_exchange);
result<done> check_confirm(const request& request, const charges& charges);

// These functions check a call, and adapt its settings to it.

/// For each change of one balance. A stock has no credit limit.
result<done> prepare_change(settings& settings, const change& change, std::string_view name, range range);
/// Returns the function that implements the strategy.
result<withdraw_function> prepare_withdrawal(settings& settings, const change& change, strategy chosen);
result<done> prepare_add(settings& settings, const change& change);
/// The result is stored for at least `ttl`, the client's `idempotency_ttl`.
result<done> prepare_refund(settings& settings, charges& refunds, std::string_view key, nanos ttl);

}  // namespace redislock::accounts
