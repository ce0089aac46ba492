#include "accounts/codec.hpp"

#include <array>
#include <format>
#include <utility>

#include "accounts/fields.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

error other_keys_error(std::string_view key, std::string_view id, const std::string& pattern) {
    const std::string budget = pattern == "stock" ? "stock" : "account";
    return {
        errc::configuration,
        std::format(
            "'{0}' is stored for another of its budgets, but not for the key '{1}'; nothing was changed; "
            "pass the same {2}_key and prefix as the application (for commands: --{2}-key and --prefix). If "
            "they are the same, somebody has deleted this {3}'s keys with Redis, or the server has evicted "
            "them: create the {3} if it is missing, and repeat the call with allow_eviction=yes in the URL",
            id, key, pattern, budget)};
}

constexpr std::string_view other_redis_type = "another Redis type than a string, such as a hash";

bool has_only_digits(std::string_view text) noexcept {
    return !text.empty() && text.find_first_not_of("0123456789") == std::string_view::npos;
}

// The kind of a string that is no balance. Errors must not repeat the string, which could be a secret.
std::string_view describe_value(std::string_view value) noexcept {
    if (value.empty()) return "an empty string";
    if (value.size() > 64) return "a string of more than 64 bytes";
    if (value.find_first_of(" \t\r\n") != std::string_view::npos) return "a string with white space";
    const bool has_plus = value.starts_with('+');
    if (has_plus || value.starts_with('-')) value.remove_prefix(1);
    if (has_only_digits(value)) {
        if (has_plus || value == "0") return "an integer with a needless sign";
        return value.starts_with('0') ? "an integer with leading zeros" : "an integer outside the range";
    }
    const bool is_decimal = has_only_digits(value.substr(0, value.find_first_of(".,eE"))) &&
                            value.find_first_not_of("0123456789.,eE+-") == std::string_view::npos;
    return is_decimal ? "a decimal number" : "a string that is no number";
}

error corrupt(std::string_view key, std::string_view found) {
    return {errc::corrupt_balance,
            std::format("key '{}' does not hold a balance, but {}; a balance must be an integer from "
                        "-(2^53-1) to 2^53-1 without leading zeros; nothing was changed",
                        key, found)};
}

// Parses "4,-,7". False if an item is no number, or if the list is neither empty nor has `size` items.
template <class Number>
bool parse_list(std::string_view text, std::size_t size, std::vector<Number>& numbers) {
    while (!text.empty()) {
        const auto item = take_until(',', text);
        const auto number = parse_balance(item);
        if (number) numbers.emplace_back(*number);
        else if (item == "-" && !std::is_same_v<Number, amount>) numbers.emplace_back();
        else return false;
    }
    return numbers.empty() || numbers.size() == size;
}

// The fields that all results have. False if status or state are not valid.
bool read_common_fields(std::string_view text, receipt& receipt) {
    const auto status = parse_status(field(text, "status"));
    receipt.status = status.value_or(status::ok);
    receipt.replayed = !field(text, "replayed").empty();
    receipt.is_unstored_refusal = !field(text, "unstored").empty();
    const auto state = parse_enum<request_state>(request_state_names, field(text, "state"));
    receipt.state = state.value_or(request_state::none);
    return status && state;
}

bool read_lists(std::string_view text, const std::vector<budget>& budgets, budget_receipt& receipt) {
    std::size_t sources = 0;
    for (const auto& named_budget : budgets) sources += named_budget.sources.size();
    if (const auto number = parse_canonical(field(text, "refused_by")))
        receipt.refused_by = static_cast<std::size_t>(*number) - 1;
    return receipt.refused_by.value_or(0) < budgets.size() &&
           parse_list(field(text, "balances"), budgets.size(), receipt.balances) &&
           parse_list(field(text, "shortfalls"), budgets.size(), receipt.shortfalls) &&
           parse_list(field(text, "amounts"), sources, receipt.amounts) &&
           parse_list(field(text, "paid"), sources, receipt.paid) &&
           parse_list(field(text, "refunded"), sources, receipt.refunded);
}

// A status with which a script refuses a request that is wrong.
struct refusal {
    std::string_view status;
    errc code;
    const char* message;
};

constexpr std::array<refusal, 10> refusals{{
    {"different_amounts", errc::invalid_argument,
     "the amounts of the budgets differ, so amount must be a dict with one for each, e.g. {tokens: 900}"},
    {"more_than_reserved", errc::invalid_argument,
     "amount is more than this order has reserved; charge the difference with another request"},
    {"other_amounts", errc::invalid_argument,
     "budget is a dict, but not that of the request; pass one budget, and what to charge or refund as "
     "amount; cancel always ends the whole request"},
    {"several_stocks", errc::invalid_argument,
     "this order has several stocks, so amount must be a dict, e.g. {caps: 1}; omit it to confirm or refund "
     "everything. If the order has added to an account, a dict works only if the order's changes sum to "
     "zero"},
    {"floor_for_order", errc::invalid_argument, no_floor_for_orders},
    {"different_sizes", errc::invalid_argument,
     "amount can be a number only if all budgets have changed by the same size; omit it to refund "
     "everything, or pass a dict if the changes sum to zero, e.g. {buyer: 500, seller: 450, fees: 50}"},
    {"unbalanced_request", errc::invalid_argument,
     "this request has added to an account, and its changes do not sum to zero, so amount must not be a "
     "dict; omit it to refund everything, or pass a number if all budgets have changed by the same size, and "
     "at most one is a stock"},
    {"unbalanced_refund", errc::invalid_argument,
     "in amount, the payers must get what the receivers return, e.g. {buyer: 500, seller: 450, fees: 50}; "
     "stocks, and quotas outside tuples, do not count"},
    {"too_many_refunds", errc::invalid_argument,
     "this charge has 100 partial refunds, which is the limit; omit amount to refund the whole rest"},
    {"added_to_stock", errc::idempotency_mismatch,
     "the request with this id has added to a stock, so it cannot be refunded; correct the level with "
     "Stock.add and a negative qty"},
}};

}  // namespace

error wrong_type_error(std::string_view key) {
    return {errc::wrong_type, "key '" + std::string(key) +
                                  "' holds another type or format than it should, perhaps from another "
                                  "program or a later version of redislock; nothing was changed"};
}

error mismatch_error(std::string_view id) {
    return {errc::idempotency_mismatch, "'" + std::string(id) +
                                            "' was used for another request; nothing was changed; use a new "
                                            "idempotency key or request id"};
}

error with_accounts(error failure, const request& request) {
    if (failure.code != errc::partly_applied) return failure;
    std::string names;
    for (const auto& named_budget : request.budgets) {
        for (const auto& account : named_budget.sources)
            names.append(names.empty() ? "'" : ", '").append(account.keys.name).append("'");
    }
    failure.message +=
        "; do not repeat the call, but check the balance, the reservations and the history of " + names;
    return failure;
}

error script_error(const wire::reply& reply, std::string_view id) {
    if (reply.is_failure()) return wire::to_error(reply);
    const auto status = field(reply.text, "status");
    const std::string key = decode_name(field(reply.text, "key")).value_or("");
    if (status == "no_string") return corrupt(key, other_redis_type);
    if (status == "corrupt")
        return corrupt(key, describe_value(decode_name(field(reply.text, "value")).value_or("")));
    if (status == "wrong_type") return wrong_type_error(key);
    if (status == "other_balance_key") return other_keys_error(key, id, "balance");
    if (status == "other_stock_key") return other_keys_error(key, id, "stock");
    if (status == "mismatch") return mismatch_error(key.empty() ? id : key);
    for (const auto& known_refusal : refusals) {
        if (status == known_refusal.status)
            return {known_refusal.code, std::string(known_refusal.message) + "; nothing was changed"};
    }
    return wire::unexpected_reply(reply);
}

result<budget_receipt> decode_budgets(const wire::reply& reply, const settings& settings,
                                      const request& request) {
    if (!reply.is_text()) return script_error(reply);
    const std::string_view text = reply.text;
    budget_receipt receipt;
    receipt.has_other_period = field(text, "status") == "other_period";
    receipt.server_ms = parse_canonical(field(text, "now")).value_or(0);
    const bool has_status = read_common_fields(text, receipt);
    const bool names_period = receipt.has_other_period && receipt.server_ms > 0;
    if (!has_status && !names_period) return script_error(reply, request.id);
    const auto stored = field(text, "budgets");
    if (receipt.replayed && !stored.empty() && stored != names_of(request.budgets)) {
        auto budgets = parse_budgets(settings.client->scheme, stored);
        if (!budgets) return wire::unexpected_reply(reply);
        receipt.budgets = std::move(*budgets);
    }
    const auto expires_in = parse_canonical(field(text, "expires_in")).value_or(0);
    if (expires_in > never / millisecond ||
        !read_lists(text, receipt.budgets.empty() ? request.budgets : receipt.budgets, receipt))
        return wire::unexpected_reply(reply);
    receipt.used = parse_canonical(field(text, "used")).value_or(0);
    receipt.expires_in = expires_in * millisecond;
    return receipt;
}

result<receipt> decode_outcome(const wire::reply& reply, std::string_view id) {
    receipt receipt;
    if (!reply.is_text() || !read_common_fields(reply.text, receipt)) return script_error(reply, id);
    const auto balance = field(reply.text, "balances");
    receipt.balance = parse_balance(balance);
    if (!receipt.balance && !balance.empty() && balance != "-") return wire::unexpected_reply(reply);
    receipt.amount = parse_balance(field(reply.text, "amounts"));
    receipt.created = !field(reply.text, "created").empty();
    return receipt;
}

std::string encode_record(const account_keys& keys, amount change, amount balance, const settings& settings) {
    std::string text;
    add_field(text, "status", "ok");
    add_field(text, "operation", "change");
    add_field(text, "budgets", identity_of(keys));
    add_field(text, "requested", digits(change).view());
    add_field(text, "balances", digits(balance).view());
    add_field(text, "amounts", digits(change).view());
    if (!settings.memo.empty()) add_field(text, "memo", encode_memo(settings.memo));
    if (settings.has_buyer()) add_field(text, "buyer", encode_memo(*settings.buyer));
    return text;
}

std::string encode_entry(const history_entry& entry) {
    std::string text(digits(entry.amount).view());
    text.append(" ").append(digits(entry.balance).view());
    text.append(" ").append(digits(entry.time_ms).view());
    text.append(" ").append(entry.action);
    if (!entry.memo.empty()) text.append(":").append(encode_memo(entry.memo));
    if (!entry.idempotency_key.empty()) text.append(" ").append(entry.idempotency_key);
    return text;
}

std::optional<history_entry> decode_entry(std::string_view text) {
    const auto value = parse_integer(take_until(' ', text));
    const auto balance = parse_integer(take_until(' ', text));
    const auto time = parse_integer(take_until(' ', text));
    std::string_view action_and_memo = take_until(' ', text);
    const std::string action(take_until(':', action_and_memo));
    const auto memo = decode_name(action_and_memo);
    if (!value || !balance || !time || !memo) return std::nullopt;
    return history_entry{*value, *balance, *time, action, std::string(text), *memo};
}

result<std::optional<amount>> decode_balance(const wire::reply& reply, const account_keys& keys) {
    if (reply.is_nil()) return std::optional<amount>{};
    if (wire::is_wrong_type(reply)) return corrupt(keys.balance, other_redis_type);
    if (reply.is_failure()) return wire::to_error(reply);
    const auto value = parse_balance(reply.text);
    if (!value) return corrupt(keys.balance, describe_value(reply.text));
    return value;
}

}  // namespace redislock::accounts
