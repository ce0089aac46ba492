#include "accounts/request.hpp"

#include <algorithm>
#include <ranges>
#include <utility>

namespace redislock::accounts {
namespace {

// The characters that separate names and fields, and others that Lua treats as spaces.
constexpr std::string_view separators = ",;~ \t\v\f";

std::optional<source> parse_source(const key_scheme& scheme, std::string_view text, amount floor) {
    const auto name = decode_name(take_until('~', text));
    const auto kind = decode_name(take_until('~', text));
    if (!name || !kind) return std::nullopt;
    std::optional<quota_period> period;
    if (!text.empty()) {
        const auto begin = parse_canonical(take_until('~', text));
        const auto end = parse_canonical(text);
        if (!begin || !end) return std::nullopt;
        period = quota_period{*begin / 1000, *end / 1000};
    }
    auto made = make_source(scheme, *name, *kind, period, floor);
    return made ? std::optional(std::move(*made)) : std::nullopt;
}

// Describes the first account, stock or quota that is named twice. Empty if there is none. A request has few
// of them, so comparing all pairs is faster than a set.
std::string find_repetition(const std::vector<budget>& budgets) {
    std::vector<const account_keys*> earlier;
    earlier.reserve(budgets.size());
    for (const auto& budget : budgets) {
        for (const auto& account : budget.sources) {
            const auto& keys = account.keys;
            const auto has_same_name = [&](const account_keys* other) {
                return other->name == keys.name && other->kind == keys.kind;
            };
            if (std::ranges::any_of(earlier, has_same_name))
                return "'" + keys.name + (keys.kind.empty() ? "'" : "' (" + keys.kind + ")");
            // balance_key or stock_key can match a default key.
            if (std::ranges::contains(earlier, keys.balance, &account_keys::balance))
                return "the key '" + keys.balance + "'";
            earlier.push_back(&keys);
        }
    }
    return {};
}

}  // namespace

result<source> make_source(const key_scheme& scheme, std::string_view name, std::string_view kind,
                           std::optional<quota_period> period, amount floor) {
    auto keys = scheme.keys_of(name, kind);
    if (!keys) return std::move(keys.error());
    if (!period) return source{std::move(*keys), {}, floor};
    auto in_period =
        scheme.keys_of(name, kind, std::to_string(period->begin) + "-" + std::to_string(period->end));
    return source{std::move(*in_period), period, floor, std::move(*keys)};
}

request request_of(const account_keys& keys, amount amount, std::string id, redislock::amount floor) {
    request made{{}, std::move(id)};
    made.budgets.emplace_back().amount = amount;
    source& account = made.budgets.back().sources.emplace_back();
    account.keys = keys;
    account.floor = floor;
    return made;
}

std::string identity_of(const account_keys& keys) {
    std::string name = encode_name(keys.name, separators);
    if (!keys.kind.empty()) name.append("~").append(encode_name(keys.kind, separators));
    return name;
}

std::string identity_of(const budget& budget) { return identity_of(budget.sources.back().keys); }

std::string names_of(const std::vector<budget>& budgets) {
    std::string names;
    for (const auto& budget : budgets) {
        if (budget.sources.size() == 1 && budget.is_tuple) names.append(",");
        for (const auto& account : budget.sources) {
            names.append(identity_of(account.keys));
            if (account.period) {
                for (const auto time : {account.period->begin, account.period->end})
                    names.append("~").append(digits(time).view()).append("000");
            }
            names.append(",");
        }
        names.back() = ';';
    }
    names.pop_back();
    return names;
}

std::optional<std::vector<budget>> parse_budgets(const key_scheme& scheme, std::string_view names,
                                                 std::string_view floors) {
    std::vector<budget> budgets;
    while (!names.empty()) {
        std::string_view tuple = take_until(';', names);
        auto& budget = budgets.emplace_back();
        budget.is_tuple = tuple.contains(',');
        if (tuple.starts_with(',')) tuple.remove_prefix(1);
        while (!tuple.empty()) {
            const amount floor = parse_balance(take_until(',', floors)).value_or(0);
            auto source = parse_source(scheme, take_until(',', tuple), floor);
            if (!source) return std::nullopt;
            budget.sources.push_back(std::move(*source));
        }
        if (budget.sources.empty()) return std::nullopt;
    }
    if (budgets.empty()) return std::nullopt;
    return budgets;
}

result<done> check_account_count(std::size_t count) {
    if (count <= max_accounts) return done{};
    return {errc::invalid_argument, "name at most 100 accounts, stocks and quotas"};
}

result<std::vector<std::size_t>> sort_budgets(std::vector<budget>& budgets) {
    std::size_t count = 0;
    for (const auto& named_budget : budgets) count += named_budget.sources.size();
    if (count == 0) return {errc::invalid_argument, "name at least one account"};
    if (auto checked = check_account_count(count); !checked) return checked.error();
    if (const std::string twice = find_repetition(budgets); !twice.empty())
        return {errc::invalid_argument, twice + " is named twice; name each account, stock and quota once"};
    auto order = std::ranges::to<std::vector>(std::views::iota(0UZ, budgets.size()));
    if (budgets.size() == 1) return order;
    std::vector<std::string> names;
    names.reserve(budgets.size());
    for (const auto& named_budget : budgets) names.push_back(identity_of(named_budget));
    std::ranges::sort(order, [&](std::size_t a, std::size_t b) { return names[a] < names[b]; });
    std::vector<budget> sorted;
    sorted.reserve(budgets.size());
    for (const auto position : order) sorted.push_back(std::move(budgets[position]));
    budgets = std::move(sorted);
    return order;
}

}  // namespace redislock::accounts
