#include "accounts/listing.hpp"

#include <string_view>
#include <utility>

#include "accounts/operations.hpp"
#include "types/amount.hpp"
#include "types/hash_slot.hpp"

namespace redislock::accounts {
namespace {

constexpr std::string_view after_stem = ":limit:";  // in the key of a limit

// The limit whose usage is stored in `key`. `rest` is its end: "PER:BUYER" or "PER:BUYER:BEGIN-END".
std::optional<source> find_limit(const key_scheme& scheme, const account_keys& stock, std::string_view key,
                                 std::string_view rest) {
    const std::string per(take_until(':', rest));
    const std::string kind = "limit:" + per + ":" + decode_name(take_until(':', rest)).value_or("");
    const auto begin = parse_canonical(take_until('-', rest));
    const auto end = parse_canonical(rest);
    const auto period = begin && end ? std::optional(quota_period{*begin, *end}) : std::nullopt;
    auto limit = make_source(scheme, stock.name, kind, period, 0);
    return limit && limit->keys.balance == key ? std::optional(std::move(*limit)) : std::nullopt;
}

// The same for any stock of the scan. The name of a stock can also contain `after_stem`.
std::optional<source> find_limit(const key_scheme& scheme, const limit_scan& scan, std::string_view key) {
    for (auto at = key.find(after_stem); at != std::string_view::npos; at = key.find(after_stem, at + 1)) {
        const auto stock = scan.stocks.find(key.substr(0, at));
        if (stock == scan.stocks.end()) continue;
        auto limit = find_limit(scheme, stock->second, key, key.substr(at + after_stem.size()));
        if (limit) return limit;
    }
    return std::nullopt;
}

// Whether this is the change stream, one of its parts, or a key of its relays. A pattern like "{user}"
// matches them.
bool belongs_to_stream(std::string_view key, std::string_view stream) noexcept {
    if (!key.starts_with(stream)) return false;
    const std::string_view rest = key.substr(stream.size());
    if (rest.starts_with(":{") && rest.ends_with('}'))
        return parse_canonical(rest.substr(2, rest.size() - 3)).has_value();
    return rest.empty() || rest == ":status" || rest == ":database";
}

engine::task<result<key_page>> read_page(engine::context& ctx, std::string pattern, scan_ptr scan,
                                         std::optional<std::uint16_t> only_slot = std::nullopt) {
    if (!scan) scan = std::make_shared<engine::key_scan>(std::move(pattern), only_slot);
    auto keys = co_await scan->step(ctx);
    if (!keys) co_return std::move(keys.error());
    if (scan->has_ended()) scan.reset();
    co_return key_page{std::move(*keys), std::move(scan)};
}

}  // namespace

engine::reads<key_page> scan_accounts(engine::context& ctx, const key_scheme& scheme,
                                      const std::string& start, const scan_ptr& scan) {
    auto page = co_await read_page(ctx, scheme.balance_pattern(start), scan);
    if (!page) co_return page;
    const std::string stream = scheme.changes();
    for (const auto& key : std::exchange(page->names, {})) {
        if (belongs_to_stream(key, stream)) continue;
        if (auto name = scheme.account_of(key)) page->names.push_back(std::move(*name));
    }
    co_return page;
}

engine::removes<removal_step> remove_limits(engine::context& ctx, const settings& settings,
                                            const limit_scan_ptr& scan) {
    std::string pattern = "*:stock";
    std::optional<std::uint16_t> only_slot;
    if (scan->stocks.size() == 1) {
        const account_keys& stock = scan->stocks.begin()->second;
        pattern = quote_pattern(stock.stem);
        only_slot = hash_slot(stock.balance);
    }
    pattern.append(after_stem).append("*");
    const auto page = co_await read_page(ctx, std::move(pattern), scan->keys, only_slot);
    if (!page) co_return page.error();
    std::map<std::uint16_t, std::vector<request>> by_slot;
    for (const std::string_view key : page->names) {
        auto limit = find_limit(settings.client->scheme, *scan, key);
        if (!limit) continue;
        auto& requests = by_slot[hash_slot(key)];
        if (requests.empty() || requests.back().budgets.size() == max_accounts) requests.emplace_back();
        requests.back().budgets.emplace_back().sources.push_back(std::move(*limit));
    }
    for (const auto& slot : by_slot) {
        for (const auto& removal : slot.second) {
            const auto removed = co_await remove(ctx, settings, removal);
            if (!removed) co_return removed.error();
        }
    }
    scan->keys = page->scan;
    removal_step step;
    if (scan->keys) step.scan = scan;
    co_return step;
}

}  // namespace redislock::accounts
