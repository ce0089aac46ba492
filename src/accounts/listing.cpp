#include "accounts/listing.hpp"

#include <string_view>
#include <utility>

#include "accounts/operations.hpp"
#include "types/amount.hpp"
#include "types/hash_slot.hpp"

namespace redislock::accounts {
namespace {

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
                                            const account_keys& stock, const scan_ptr& scan) {
    const std::string start = stock.stem + ":limit:";
    const auto page = co_await read_page(ctx, quote_pattern(start) + "*", scan, hash_slot(stock.balance));
    if (!page) co_return page.error();
    std::vector<request> requests;
    for (const std::string_view key : page->names) {
        auto limit = key.starts_with(start)
                         ? find_limit(settings.client->scheme, stock, key, key.substr(start.size()))
                         : std::nullopt;
        if (!limit) continue;
        if (requests.empty() || requests.back().budgets.size() == max_accounts) requests.emplace_back();
        requests.back().budgets.emplace_back().sources.push_back(std::move(*limit));
    }
    removal_step step;
    step.scan = page->scan;
    for (const auto& removal : requests) {
        const auto removed = co_await remove(ctx, settings, removal);
        if (!removed) co_return removed.error();
    }
    co_return step;
}

}  // namespace redislock::accounts
