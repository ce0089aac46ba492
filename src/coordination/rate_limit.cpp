#include "coordination/rate_limit.hpp"

#include <algorithm>
#include <array>
#include <numeric>

#include "coordination/scripts.hpp"
#include "wire/server_error.hpp"

namespace redislock::coordination {
namespace {

constexpr auto max_exact = static_cast<double>(std::int64_t{1} << 53U);  // numbers in Lua are doubles
constexpr double max_us = 1e15;                                          // 31 years
constexpr nanos give_back_timeout = 30 * second;

// Reads the reply of rate_limit.lua, whose numbers are never negative.
result<rate_result> decode_rate(const wire::reply& reply, std::int64_t max_wait_us) {
    const auto& items = reply.items;
    const bool valid = std::ranges::all_of(items, [](const wire::reply& item) {
        return item.type == wire::reply::kind::integer && item.integer >= 0;
    });
    if (items.size() != 8 || !valid || items[4].integer > max_wait_us) return wire::unexpected_reply(reply);
    return rate_result{items[0].integer == 1, items[1].integer, items[2].integer, items[3].integer,
                       items[4].integer,      items[5].integer, items[6].integer, items[7].integer};
}

std::string state_key(const std::string& key) { return side_key(key, "rate"); }

// Lets other callers have the start time of a caller that has stopped waiting. The request is never sent
// again, because the start time may have been given to another caller by then.
engine::request_ptr give_back(engine::loop& loop, const rate_request& call, const rate_result& counted) {
    const std::array<std::string, 1> keys{call.space.key_of(state_key(call.key))};
    const auto& limit = call.limit;
    auto request = loop.requests().take();
    request->batch.policy = engine::resend::never;
    request->batch.evalsha(scripts::rate_limit, keys, limit.whole_us(), limit.numerator(),
                           limit.denominator(), limit.burst(), call.cost, 0, 0, counted.id, counted.number);
    return request;
}

// The same for a caller that was interrupted before it had the reply.
void give_back_later(engine::context& ctx, engine::pending_request& request, const rate_request& call) {
    auto& loop = ctx.loop();
    auto& server = ctx.server();
    ctx.handle_late_replies(request, [&loop, &server, call](const engine::pending_request& answered) {
        if (!answered.complete()) return;
        const auto counted = decode_rate(answered.replies[0], call.max_wait_us);
        if (!counted || counted->wait_us == 0) return;
        auto returned = give_back(loop, call, *counted);
        loop.requests().begin_cleanup(*returned, loop.now() + give_back_timeout);
        server.shared().send(std::move(returned));
    });
}

}  // namespace

result<rate> rate::make(std::int64_t count, nanos per, std::int64_t burst) {
    const std::int64_t per_us = per / microsecond;
    const std::int64_t common = std::gcd(count, per_us);
    rate made;
    made.denominator_ = count / common;
    made.whole_us_ = per_us / common / made.denominator_;
    made.numerator_ = per_us / common % made.denominator_;
    made.burst_ = burst;
    const double capacity = static_cast<double>(burst) + 1;
    if (capacity * static_cast<double>(made.numerator_ + made.denominator_) > max_exact ||
        capacity * static_cast<double>(made.whole_us_ + 1) > max_us) {
        return {errc::invalid_argument,
                "rate, per and burst are too large together to be computed exactly; use rounder numbers"};
    }
    return made;
}

engine::begins<rate_result> check_rate(engine::context& ctx, const rate_request& call) {
    const std::array<std::string, 1> keys{call.space.key_of(state_key(call.key))};
    const auto& limit = call.limit;
    const auto policy = call.read_only ? engine::resend::read : engine::resend::harmless;
    auto request = ctx.make_request();
    request->batch.policy = policy;
    request->batch.evalsha(scripts::rate_limit, keys, limit.whole_us(), limit.numerator(),
                           limit.denominator(), limit.burst(), call.cost, call.max_wait_us, !call.read_only);
    auto reply = co_await ctx.execute(request);
    if (!reply) {
        if (!call.read_only) give_back_later(ctx, *request, call);
        co_return std::move(reply.error());
    }
    if (reply->text == "wrongtype") {
        co_return error{errc::wrong_type, "key '" + state_key(call.key) +
                                              "' should hold the state of a rate limit and holds something "
                                              "else; nothing was changed"};
    }
    co_return decode_rate(*reply, call.max_wait_us);
}

engine::reads<rate_result> peek_rate(engine::context& ctx, const rate_request& call) {
    return check_rate(ctx, call);
}

engine::begins<rate_result> acquire_rate(engine::context& ctx, const rate_request& call) {
    auto checked = co_await check_rate(ctx, call);
    if (!checked || checked->wait_us == 0) co_return checked;
    ctx.set_timeout(never);
    auto slept = co_await ctx.sleep(checked->wait_us * microsecond);
    if (slept) co_return checked;
    ctx.detach(give_back(ctx.loop(), call, *checked), give_back_timeout);
    co_return std::move(slept.error());
}

engine::removes<done> reset_rate(engine::context& ctx, const key_space& space, const std::string& key) {
    const std::string state = space.key_of(state_key(key));
    auto reply = co_await ctx.execute(engine::resend::harmless, "DEL", state);
    if (!reply) co_return std::move(reply.error());
    co_return done{};
}

}  // namespace redislock::coordination
