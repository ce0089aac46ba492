#include "accounts/listing.hpp"

#include <string_view>

#include "protocols/masters.hpp"
#include "types/amount.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

constexpr std::int64_t keys_per_scan = 1000;

}  // namespace

engine::task<result<key_page>> scan(engine::context& ctx, const key_scheme& scheme, const std::string& start,
                                    const std::string& cursor) {
    auto masters = co_await protocols::find_masters(ctx);
    if (!masters) co_return std::move(masters.error());
    std::string_view rest =
        cursor.empty() ? "0 0" : std::string_view(cursor);  // number of the master, cursor
    const auto number = static_cast<std::size_t>(parse_canonical(take_until(' ', rest)).value_or(0));
    key_page page;
    if (number >= masters->size()) co_return page;
    auto replies = co_await ctx.send(*(*masters)[number],
                                     ctx.make_request(engine::resend::read, "SCAN", rest, "MATCH",
                                                      scheme.balance_pattern(start), "COUNT", keys_per_scan));
    if (!replies) co_return std::move(replies.error());
    const auto& reply = (*replies)[0];
    if (reply.is_failure()) co_return wire::to_error(reply);
    if (reply.items.size() != 2) co_return error{errc::protocol, "the reply to SCAN contains no cursor"};
    for (const auto& key : reply.items[1].items) {
        auto found = scheme.identify(key.text);
        if (found && !found->is_quota && found->suffix == "balance")
            page.users.push_back(std::move(found->user));
    }
    const auto& next = reply.items[0].text;
    if (next != "0") page.cursor = std::to_string(number) + " " + next;
    else if (number + 1 < masters->size()) page.cursor = std::to_string(number + 1) + " 0";
    co_return page;
}

}  // namespace redislock::accounts
