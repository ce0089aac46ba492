#include "engine/cluster/masters.hpp"

#include <functional>
#include <string>
#include <utility>

#include "engine/cluster/cluster_locator.hpp"
#include "engine/cluster/routed_backend.hpp"

namespace redislock::engine {
namespace {

constexpr nanos pause_between_readings = 200 * millisecond;

cluster_locator* as_cluster(backend& servers) {
    auto* const routed = dynamic_cast<routed_backend*>(&servers);
    return routed == nullptr ? nullptr : routed->cluster();
}

// Tries again while the nodes may still answer. `activity` is for the message of a timeout.
task<result<done>> read_topology(context& ctx, cluster_locator& cluster, std::string activity) {
    std::string condition = activity;
    while (true) {
        const auto reading = cluster.read_topology();
        const auto ended = co_await ctx.receive(reading->ended);
        if (!ended) co_return ctx.interruption_error(ended.error().code, condition);
        if (!reading->failure) co_return done{};
        const error& reason = *reading->failure;
        if (reason.code != errc::timed_out && reason.code != errc::connection_failed)
            co_return error{reason.code,
                            "cannot read the topology of " + ctx.server().name() + ": " + reason.message};
        condition = activity + " (" + reason.message + ")";
        const auto slept = co_await ctx.sleep(pause_between_readings);
        if (!slept) co_return ctx.interruption_error(slept.error().code, condition);
    }
}

}  // namespace

std::vector<backend*> known_masters(backend& servers) {
    cluster_locator* const cluster = as_cluster(servers);
    if (cluster == nullptr) return servers.masters();
    const std::vector<backend*> nodes = cluster->sources();
    std::vector<backend*> found;
    for (const node_number master : cluster->masters()) {
        if (!cluster->view().nodes[master].has_lost_address) found.push_back(nodes[master]);
    }
    return found;
}

task<result<done>> connect_to_any_master(context& ctx) {
    // The reply to any request means that the client has found its servers, also those of a cluster.
    auto pong = co_await ctx.execute(resend::read, "PING");
    if (!pong) co_return std::move(pong.error());
    co_return done{};
}

task<result<done>> find_masters(context& ctx) {
    auto connected = co_await connect_to_any_master(ctx);
    cluster_locator* const cluster = as_cluster(ctx.server());
    if (!connected || cluster == nullptr) co_return connected;
    co_return co_await read_topology(ctx, *cluster, "reading the topology of " + ctx.server().name());
}

task<result<done>> wait_for_masters(context& ctx, std::optional<std::uint16_t> needed_slot) {
    auto found = co_await find_masters(ctx);
    cluster_locator* const cluster = as_cluster(ctx.server());
    while (found && cluster != nullptr) {
        const unserved_slots& unserved = cluster->view().unserved;
        if (needed_slot ? !unserved.contains(*needed_slot) : unserved.empty()) break;
        const std::string activity =
            "waiting for the masters of " + ctx.server().name() + " (" + unserved.describe() + ")";
        const auto slept = co_await ctx.sleep(pause_between_readings);
        if (!slept) co_return ctx.interruption_error(slept.error().code, activity);
        found = co_await read_topology(ctx, *cluster, activity);
    }
    co_return found;
}

std::string describe_unserved_slots(backend& servers) {
    const cluster_locator* const cluster = as_cluster(servers);
    return cluster == nullptr || cluster->view().unserved.empty() ? "" : cluster->view().unserved.describe();
}

std::size_t hash_of_slots(backend& servers) {
    cluster_locator* const cluster = as_cluster(servers);
    if (cluster == nullptr) return 0;
    std::string ranges;
    for (std::uint16_t slot = 0; slot < slot_count; ++slot) {
        const node_number master = cluster->master_of(slot);
        if (slot > 0 && master == cluster->master_of(static_cast<std::uint16_t>(slot - 1))) continue;
        ranges +=
            std::to_string(slot) + " " + (master == no_node ? "" : cluster->sources()[master]->name()) + " ";
    }
    return std::hash<std::string>{}(ranges);
}

void refresh_topology(backend& servers) {
    if (cluster_locator* const cluster = as_cluster(servers)) cluster->read_topology();
}

}  // namespace redislock::engine
