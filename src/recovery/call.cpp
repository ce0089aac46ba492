#include "recovery/call.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "engine/cluster/routed_backend.hpp"
#include "recovery/scripts.hpp"
#include "wire/sentinel.hpp"
#include "wire/server_error.hpp"

namespace redislock::recovery {
namespace {

constexpr nanos time_to_answer = 500 * millisecond;  // for each Sentinel or node

engine::task<result<bool>> ask_sentinels(engine::context& ctx, engine::routed_backend& servers,
                                         const engine::backend* master) {
    std::size_t votes = 0;
    std::size_t voters = 1;
    std::optional<wire::monitored_service> newest;
    bool newest_agrees = false;
    for (engine::server_backend* sentinel : servers.sentinels()) {
        auto request = ctx.make_request();
        request->batch.policy = engine::resend::read;
        wire::add_service_query(request->batch.commands, servers.service());
        ctx.restart_timeout(time_to_answer);
        auto replies = co_await ctx.send(*sentinel, request);
        if (!replies) continue;
        auto answer = wire::parse_service(request->replies);
        if (!answer || !*answer) continue;
        const wire::monitored_service& service = **answer;
        const bool agrees = !service.successor && servers.named_by(*sentinel, service.master) == master;
        if (agrees) ++votes;
        voters = std::max(voters, service.listed_sentinels.size() + 1);
        if (newest && !service.is_newer_than(*newest)) continue;
        newest = service;
        newest_agrees = agrees;
    }
    co_return newest_agrees && 2 * votes > voters;
}

engine::task<result<bool>> ask_cluster(engine::context& ctx, engine::routed_backend& servers,
                                       const engine::backend* master, std::uint16_t slot) {
    const auto voters = servers.masters();
    std::size_t votes = 0;
    for (engine::backend* voter : voters) {
        ctx.restart_timeout(time_to_answer);
        auto replies = co_await ctx.send(*voter, ctx.make_request(engine::resend::read, "CLUSTER", "SLOTS"));
        if (!replies) continue;
        const auto ranges = wire::parse_slots((*replies)[0]);
        if (!ranges) continue;
        auto& node = dynamic_cast<engine::server_backend&>(*voter);
        const bool agrees = std::any_of(ranges->begin(), ranges->end(), [&](const wire::slot_range& range) {
            return range.first <= slot && slot <= range.last &&
                   servers.named_by(node, range.master) == master;
        });
        if (agrees) ++votes;
    }
    co_return 2 * votes > voters.size();
}

}  // namespace

engine::task<result<std::string>> call(engine::context& ctx, const std::vector<std::string>& keys,
                                       const std::string& request) {
    auto reply = co_await ctx.execute_script(engine::resend::idempotent, scripts::relay, keys, request);
    if (!reply) co_return std::move(reply.error());
    if (!reply->is_text()) co_return wire::unexpected_reply(*reply);
    co_return std::move(reply->text);
}

engine::task<result<bool>> is_master(engine::context& ctx, const std::string& key) {
    auto* const servers = dynamic_cast<engine::routed_backend*>(&ctx.server());
    if (servers == nullptr || !servers->can_fail_over()) co_return true;
    if (servers->server_of(key) == nullptr) {
        auto found = co_await ctx.execute(engine::resend::read, "EXISTS", key);  // finds the server
        if (!found) co_return std::move(found.error());
    }
    const engine::backend* const master = servers->server_of(key);
    if (servers->has_slots()) co_return co_await ask_cluster(ctx, *servers, master, hash_slot(key));
    co_return co_await ask_sentinels(ctx, *servers, master);
}

}  // namespace redislock::recovery
