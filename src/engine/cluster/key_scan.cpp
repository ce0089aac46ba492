#include "engine/cluster/key_scan.hpp"

#include <algorithm>

#include "engine/cluster/masters.hpp"
#include "wire/server_error.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {
namespace {

constexpr std::int64_t keys_per_page = 1000;
constexpr int max_beginnings_without_news = 5;
constexpr nanos pause_for_untrusted_master = 100 * millisecond;

// In an order that is the same in each event loop.
std::vector<backend*> sorted_masters(backend& servers) {
    std::vector<backend*> masters = known_masters(servers);
    std::ranges::sort(masters, {}, &backend::name);
    return masters;
}

std::vector<std::string> names_of_masters(backend& servers) {
    std::vector<std::string> names;
    for (const backend* master : sorted_masters(servers)) names.push_back(master->name());
    return names;
}

// A master that has restarted without its files has no keys, and can still be listed for some seconds. At an
// address of the URL, rule 4 does not refuse it.
task<result<done>> check_knows_slots(context& ctx, backend& master) {
    const auto replies = co_await ctx.send(master, ctx.make_request(resend::read, "CLUSTER", "SLOTS"));
    if (!replies) co_return replies.error();
    const wire::reply& slots = (*replies)[0];
    if (slots.is_failure() || !slots.items.empty()) co_return done{};
    refresh_topology(ctx.server());
    co_return error{errc::connection_lost, master.name() + " is a cluster node without slots"};
}

}  // namespace

// Tries again while the client does not trust a master, which is usually soon confirmed or replaced.
task<result<std::vector<std::string>>> key_scan::step(context& ctx) {
    for (;;) {
        auto keys = co_await try_step(ctx);
        if (keys || keys.error().code != errc::connection_lost) co_return keys;
        const auto slept = co_await ctx.sleep(pause_for_untrusted_master);
        if (!slept)
            co_return ctx.interruption_error(slept.error().code,
                                             "listing keys (" + keys.error().message + ")");
    }
}

task<result<std::vector<std::string>>> key_scan::try_step(context& ctx) {
    const auto masters = co_await prepare_step(ctx);
    if (!masters) co_return masters.error();
    std::vector<std::string> new_keys;
    if (position_ < masters->size()) {
        backend* const master = (*masters)[position_];
        const auto request =
            ctx.make_request(resend::read, "SCAN", cursor_, "MATCH", pattern_, "COUNT", keys_per_page);
        const auto replies = co_await ctx.send(*master, request);
        if (!replies) co_return replies.error();
        const auto earlier_connection = std::exchange(connection_, {master, request->delivery.sent_on});
        const wire::reply& page = (*replies)[0];
        const bool is_unavailable = wire::read_refusal(page).has_value();
        if (is_unavailable || (cursor_ != "0" && connection_ != earlier_connection)) {
            cursor_ = "0";
            const auto begun = begin_again(
                is_unavailable ? page.text : "the connection to " + master->name() + " keeps breaking");
            if (!begun) co_return begun.error();
            co_return new_keys;
        }
        if (page.is_failure()) co_return wire::to_error(page);
        if (page.items.size() != 2 || page.items[0].text.find_first_not_of("0123456789") != std::string::npos)
            co_return error{errc::protocol, "the reply to SCAN contains no cursor"};
        const bool seems_empty = cursor_ == "0" && page.items[0].text == "0" && page.items[1].items.empty();
        if (seems_empty && ctx.server().has_slots()) {
            const auto checked = co_await check_knows_slots(ctx, *master);
            if (!checked) co_return checked.error();
        }
        for (const auto& key : page.items[1].items) {
            if (found_.insert(key.text).second) new_keys.push_back(key.text);
        }
        if (!new_keys.empty()) beginnings_without_news_ = 0;
        cursor_ = page.items[0].text;
        if (cursor_ == "0") ++position_;
    }
    if (position_ < masters->size()) co_return new_keys;
    const auto ended = co_await end_pass(ctx);
    if (!ended) co_return ended.error();
    co_return new_keys;
}

// Returns the masters of the pass. If the masters have changed, a new pass begins, because the next master of
// the old pass may be gone.
task<result<std::vector<backend*>>> key_scan::prepare_step(context& ctx) {
    const bool has_begun = !masters_.empty();
    if (has_begun) {
        const auto known = co_await connect_to_any_master(ctx);
        if (!known) co_return known.error();
        if (names_of_masters(ctx.server()) == masters_) co_return sorted_masters(ctx.server());
        if (auto begun = begin_again("the masters keep changing"); !begun) co_return std::move(begun.error());
    }
    const auto found = co_await wait_for_masters(ctx, only_slot_);
    if (!found) co_return found.error();
    begin_pass(ctx.server());
    co_return sorted_masters(ctx.server());
}

task<result<done>> key_scan::end_pass(context& ctx) {
    if (ctx.server().has_slots()) {
        const auto found = co_await wait_for_masters(ctx, only_slot_);
        if (!found) co_return found.error();
    }
    has_ended_ = hash_of_slots(ctx.server()) == slots_;
    if (has_ended_) co_return done{};
    begin_pass(ctx.server());
    co_return begin_again("slots keep moving");
}

void key_scan::begin_pass(backend& servers) {
    masters_ = names_of_masters(servers);
    slots_ = hash_of_slots(servers);
    position_ = 0;
    cursor_ = "0";
}

result<done> key_scan::begin_again(const std::string& reason) {
    if (++beginnings_without_news_ <= max_beginnings_without_news) return done{};
    return {errc::connection_failed, "the list of keys may be incomplete (" + reason + "); try again later"};
}

}  // namespace redislock::engine
