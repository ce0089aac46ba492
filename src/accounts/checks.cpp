#include "accounts/checks.hpp"

#include <algorithm>
#include <format>

#include "accounts/codec.hpp"

namespace redislock::accounts {
namespace {

error invalid(std::string message) { return {errc::invalid_argument, std::move(message)}; }

// Stocks, and quotas outside tuples, count other units. refund.lua makes the same distinction.
bool is_money(const budget& budget) {
    const account_keys& keys = budget.sources.back().keys;
    return budget.is_tuple || (!keys.is_stock() && !keys.is_quota());
}

amount sum_of_money(const request& request) {
    static_assert(max_exact_amount <= max_amount / static_cast<amount>(max_accounts),
                  "the sum could overflow");
    amount sum = 0;
    for (const auto& moved_budget : request.budgets) {
        if (is_money(moved_budget)) sum += moved_budget.amount.value_or(0);
    }
    return sum;
}

}  // namespace

result<done> check_settings(const settings& settings) {
    if (settings.idempotency_ttl < second) return invalid("idempotency_ttl must be at least 1 second");
    if (settings.memo.size() > 256) return invalid("memo must be at most 256 bytes long");
    auto checked = check_range(settings.history_length(), "history_limit", allowed::history_limit);
    return checked ? check_range(settings.floor, "floor", allowed::floor) : checked;
}

result<done> check_buyer(std::string_view buyer) {
    if (buyer.size() > 256) return invalid("user must be at most 256 bytes long");
    return done{};
}

result<done> check_idempotency_key(std::string_view key) {
    if (key.empty())
        return invalid(
            "idempotency_key must not be empty; pass a unique name, or omit it where it is optional");
    return check_name_length(key, "idempotency_key");
}

result<done> check_naive(const client_state& client, const change& change, bool is_order) {
    if (is_order) return done{};  // its id only appears in history and change stream
    if (!change.idempotency_key.empty())
        return invalid("the naive strategy does not support idempotency_key");
    if (!client.stream) return done{};
    return invalid("the naive strategy does not support the client's option change_stream");
}

result<done> check_tuple(const budget& tuple) {
    if (tuple.sources.empty()) return invalid("a tuple of accounts must not be empty");
    for (const auto& member : tuple.sources) {
        if (member.keys.is_stock())
            return invalid("a tuple cannot contain a stock; make the stock a budget of its own in a dict");
        if (member.keys.is_loaded_quota())
            return invalid("a tuple cannot contain a quota with create=False; make it a budget of its own");
    }
    return done{};
}

result<done> check_amount(const budget& budget, amounts kind, const std::string& name) {
    if (kind != amounts::payments && budget.amount == 0)
        return invalid(name + " must not be 0; leave this account out");
    const bool only_pays = budget.is_tuple || budget.sources.back().keys.is_quota();
    if (kind == amounts::changes && budget.amount > 0 && only_pays)
        return invalid(name + " must be negative, because quotas and tuples can only pay");
    if (kind == amounts::changes && budget.amount > 0 && budget.sources.back().keys.is_stock())
        return invalid(name +
                       " must be negative, because move never adds to a stock; use Stock.add or refund");
    return check_range(budget.amount.value_or(0), name, range_of(kind));
}

result<done> prepare_change(settings& settings, const change& change, std::string_view name, range range) {
    auto checked = check_settings(settings);
    if (change.keys.is_stock()) settings.floor = 0;
    return checked ? check_range(change.amount, name, range) : checked;
}

result<withdraw_function> prepare_withdrawal(settings& settings, const change& change, strategy chosen) {
    auto checked = prepare_change(settings, change, "amount", allowed::payment);
    if (checked && chosen == strategy::naive)
        checked = check_naive(*settings.client, change, change.keys.is_stock());
    if (!checked) return checked.error();
    return function_of(chosen);
}

result<done> prepare_add(settings& settings, const change& change) {
    if (change.amount == 0) return invalid("qty must not be 0");
    auto checked = prepare_change(settings, change, "qty", allowed::change);
    settings.floor = -max_balance;  // a correction may leave a negative level
    return checked;
}

result<done> check_move(const request& request, bool is_exchange) {
    const auto pays = [](const budget& moved_budget) { return moved_budget.amount.value_or(0) < 0; };
    const auto receives = [](const budget& moved_budget) { return moved_budget.amount.value_or(0) > 0; };
    if (std::ranges::none_of(request.budgets, pays))
        return invalid(
            "nothing pays, because changes has no negative amount; a dict keeps only the last of equal keys, "
            "so check that the payer is not also a receiver; to add money, use deposit");
    if (is_exchange || std::ranges::none_of(request.budgets, receives)) return done{};
    const amount sum = sum_of_money(request);
    if (sum == 0) return done{};
    return invalid(std::format(
        "changes must sum to zero if an account receives, but its accounts and tuples sum to {}; check for "
        "equal keys (a dict keeps only the last, e.g. if the buyer is the seller), and for a fee without its "
        "account; only for different units, such as gold and gems, pass exchange=True",
        sum));
}

result<done> check_confirm(const request& request, const charges& charges) {
    const auto is_stock = [](const budget& reserved_budget) {
        return reserved_budget.sources.back().keys.is_stock();
    };
    if (charges.floor && std::ranges::any_of(request.budgets, is_stock)) return invalid(no_floor_for_orders);
    const bool is_dict = request.budgets.front().amount.has_value();  // then it names all budgets
    return is_dict ? check_names(request.budgets, charges) : done{};
}

result<done> prepare_refund(settings& settings, charges& refunds, std::string_view key, nanos ttl) {
    if (key.empty())
        return invalid("refund needs an idempotency_key that names this refund, e.g. the id of the return");
    if (refunds.others == 0 && refunds.by_budget.empty())
        return invalid("amount must name a budget; omit it to refund all that is left");
    settings.idempotency_ttl = std::max(settings.idempotency_ttl, ttl);
    if (settings.floor != 0) refunds.floor = settings.floor;
    return done{};
}

}  // namespace redislock::accounts
