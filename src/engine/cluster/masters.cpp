#include "engine/cluster/masters.hpp"

#include <string>
#include <utility>

#include "engine/cluster/routed_backend.hpp"

namespace redislock::engine {
namespace {

constexpr nanos pause_between_readings = 200 * millisecond;

routed_backend* as_cluster(backend& servers) {
    return servers.has_slots() ? dynamic_cast<routed_backend*>(&servers) : nullptr;
}

// Tries again while the nodes may still answer.
task<result<done>> read_topology(context& ctx, routed_backend& cluster) {
    const std::string subject = "the topology of " + cluster.name();
    std::string condition = "reading " + subject;
    while (true) {
        const auto reading = cluster.read_topology();
        const auto ended = co_await ctx.receive(reading->ended);
        if (!ended) co_return ctx.interruption_error(ended.error().code, condition);
        if (!reading->failure) co_return done{};
        const error& reason = *reading->failure;
        if (reason.code != errc::timed_out && reason.code != errc::connection_failed)
            co_return error{reason.code, "cannot read " + subject + ": " + reason.message};
        condition = "reading " + subject + " (" + reason.message + ")";
        const auto slept = co_await ctx.sleep(pause_between_readings);
        if (!slept) co_return ctx.interruption_error(slept.error().code, condition);
    }
}

}  // namespace

task<result<std::vector<backend*>>> find_masters(context& ctx) {
    auto known = co_await known_masters(ctx);
    routed_backend* const cluster = as_cluster(ctx.server());
    if (!known || cluster == nullptr) co_return known;
    auto read = co_await read_topology(ctx, *cluster);
    if (!read) co_return std::move(read.error());
    co_return cluster->masters();
}

task<result<std::vector<backend*>>> known_masters(context& ctx) {
    // A client finds the nodes of a cluster before its first reply.
    auto pong = co_await ctx.execute(resend::read, "PING");
    if (!pong) co_return std::move(pong.error());
    co_return ctx.server().masters();
}

void refresh_topology(backend& servers) {
    if (routed_backend* const cluster = as_cluster(servers)) cluster->read_topology();
}

}  // namespace redislock::engine
