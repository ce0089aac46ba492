#include "accounts/listing.hpp"

#include <algorithm>
#include <functional>
#include <string_view>
#include <utility>

#include "accounts/operations.hpp"
#include "engine/cluster/masters.hpp"
#include "types/amount.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

constexpr std::int64_t keys_per_scan = 1000;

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

// The masters in an order that is the same in each event loop, and a text that changes if they change.
struct scan_order {
    std::vector<engine::backend*> masters;
    std::string fingerprint;
};

engine::task<result<scan_order>> find_order(engine::context& ctx, bool is_first_step) {
    auto finding = is_first_step ? engine::find_masters(ctx) : engine::known_masters(ctx);
    auto masters = co_await std::move(finding);
    if (!masters) co_return std::move(masters.error());
    std::sort(masters->begin(), masters->end(), [](const engine::backend* one, const engine::backend* two) {
        return one->name() < two->name();
    });
    std::string names;
    for (const engine::backend* master : *masters) names.append(master->name()).append(" ");
    co_return scan_order{std::move(*masters), std::to_string(std::hash<std::string>{}(names))};
}

}  // namespace

engine::task<result<key_page>> scan_keys(engine::context& ctx, std::string pattern,
                                         const std::string& cursor) {
    auto order = co_await find_order(ctx, cursor.empty());
    std::string_view rest = cursor;  // fingerprint, number of the master, cursor of SCAN
    // With other masters, the cursor would skip keys. So the scan begins again.
    const bool begins_again = order && !cursor.empty() && take_until(' ', rest) != order->fingerprint;
    if (begins_again) order = co_await find_order(ctx, true);
    if (!order) co_return std::move(order.error());
    if (cursor.empty() || begins_again) rest = "0 0";
    const auto& masters = order->masters;
    const auto number = static_cast<std::size_t>(parse_canonical(take_until(' ', rest)).value_or(0));
    key_page page;
    if (number >= masters.size()) co_return page;
    auto replies = co_await ctx.send(
        *masters[number],
        ctx.make_request(engine::resend::read, "SCAN", rest, "MATCH", pattern, "COUNT", keys_per_scan));
    if (!replies) co_return std::move(replies.error());
    const auto& reply = (*replies)[0];
    if (reply.is_failure()) co_return wire::to_error(reply);
    if (reply.items.size() != 2 || reply.items[0].text.find_first_not_of("0123456789") != std::string::npos)
        co_return error{errc::protocol, "the reply to SCAN contains no cursor"};
    for (const auto& key : reply.items[1].items) page.names.push_back(key.text);
    const auto& next = reply.items[0].text;
    if (next != "0") page.cursor = order->fingerprint + " " + std::to_string(number) + " " + next;
    else if (number + 1 < masters.size())
        page.cursor = order->fingerprint + " " + std::to_string(number + 1) + " 0";
    co_return page;
}

engine::task<result<key_page>> scan(engine::context& ctx, const key_scheme& scheme, const std::string& start,
                                    const std::string& cursor) {
    auto page = co_await scan_keys(ctx, scheme.balance_pattern(start), cursor);
    if (!page) co_return page;
    for (const auto& key : std::exchange(page->names, {})) {
        if (auto name = scheme.account_of(key)) page->names.push_back(std::move(*name));
    }
    co_return page;
}

engine::task<result<removal_step>> remove_limits(engine::context& ctx, const settings& settings,
                                                 const account_keys& stock, const std::string& cursor) {
    ctx.declare(engine::intent::remove);
    const std::string start = stock.stem + ":limit:";
    const auto page = co_await scan_keys(ctx, quote_pattern(start) + "*", cursor);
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
    step.cursor = page->cursor;
    for (const auto& removal : requests) {
        const auto removed = co_await remove(ctx, settings, removal);
        if (!removed) co_return removed.error();
    }
    co_return step;
}

}  // namespace redislock::accounts
