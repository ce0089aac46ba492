// Reads the state of a server and warns about settings that can lose money.
// https://redis.io/docs/latest/commands/info/
#include <algorithm>
#include <array>

#include "accounts/operations.hpp"
#include "engine/cluster/masters.hpp"

namespace redislock::accounts {
namespace {

using info_fields = std::map<std::string, std::string>;

info_fields parse_info(std::string_view text) {
    info_fields fields;
    while (!text.empty()) {
        auto line = take_until('\n', text);
        if (!line.empty() && line.back() == '\r') line.remove_suffix(1);
        const auto colon = line.find(':');
        if (colon == std::string_view::npos || line.front() == '#') continue;
        fields.emplace(line.substr(0, colon), line.substr(colon + 1));
    }
    return fields;
}

std::string value_of(const info_fields& info, const std::string& name, const char* fallback = "") {
    const auto found = info.find(name);
    return found == info.end() ? fallback : found->second;
}

void set_server(health_report& report, const info_fields& info) {
    for (const auto& [product, field] :
         {std::pair{"valkey", "valkey_version"}, std::pair{"dragonfly", "dragonfly_version"},
          std::pair{"garnet", "garnet_version"}, std::pair{"kvrocks", "kvrocks_version"},
          std::pair{"redis", "redis_version"}}) {
        if (!info.contains(field)) continue;
        report.server = value_of(info, "server_name", product);
        report.version = value_of(info, field);
        return;
    }
    report.server = "unknown";
}

// Checks a reply to CONFIG GET. False if CONFIG is forbidden.
bool is_set_to(const wire::reply& setting, std::string_view value) {
    return setting.items.size() == 2 && setting.items[1].text == value;
}

// Settings that matter if there are replicas.
void add_failover_warnings(health_report& report, const info_fields& info, const wire::reply& coverage,
                           const wire::reply& replicas) {
    if (value_of(info, "cluster_enabled") == "1" && is_set_to(coverage, "yes")) {
        report.warnings.emplace_back(
            "cluster-require-full-coverage is yes: if one master fails, all others refuse requests, too; use "
            "no");
    }
    if (value_of(info, "connected_slaves", "0") != "0" && is_set_to(replicas, "0")) {
        report.warnings.emplace_back(
            "min-replicas-to-write is 0: a master that has lost its replicas accepts changes that a failover "
            "will undo; use 1");
    }
}

void add_warnings(health_report& report, const info_fields& info, const std::string& save,
                  const wire::reply& load_truncated) {
    if (report.server == "garnet") {
        report.warnings.emplace_back(
            "Garnet does not run scripts atomically by default, so updates can be lost; start it with "
            "--lua-transaction-mode");
    }
    const std::string policy = value_of(info, "maxmemory_policy", "noeviction");
    const std::string memory = value_of(info, "maxmemory", "0");
    if (policy != "noeviction" && memory != "0") {
        report.warnings.push_back("maxmemory-policy is " + policy +
                                  ": balances, records and locks may be evicted; use noeviction");
    }
    if (value_of(info, "aof_enabled", "1") == "0") {
        report.warnings.emplace_back(
            save.empty() ? "no persistence: neither AOF nor snapshots; a restart loses every balance"
                         : "no append-only file: a crash loses what came after the last snapshot; use "
                           "appendonly yes, appendfsync always and aof-load-truncated no");
    } else if (is_set_to(load_truncated, "yes")) {
        // https://github.com/valkey-io/valkey/issues/4342
        report.warnings.emplace_back(
            "aof-load-truncated is yes: after a power failure, a later restart can apply half of a change; "
            "use no");
    }
}

// `nodes` is the reply to CLUSTER NODES. The node's own line ends with "[SLOT->-ID]" for each slot that is
// migrating, and with "[SLOT-<-ID]" for each that it imports.
// https://redis.io/docs/latest/commands/cluster-nodes/
void add_migration_warnings(health_report& report, const wire::reply& nodes) {
    if (nodes.is_failure()) return;  // the command is optional
    for (std::string_view words = nodes.text; !words.empty();) {
        auto word = take_until(' ', words);
        if (!word.starts_with('[')) continue;
        const auto slot = parse_canonical(take_until('-', word).substr(1));
        if (!slot) continue;
        report.warnings.push_back("slot " + std::to_string(*slot) + " is " +
                                  (word.starts_with('>') ? "MIGRATING" : "IMPORTING") +
                                  ": calls for its keys can time out; if no resharding is running, run "
                                  "redis-cli --cluster fix");
    }
}

void add_details(health_report& report, const info_fields& info, const std::string& save) {
    static constexpr std::array<const char*, 7> names{
        "maxmemory", "maxmemory_policy", "aof_enabled", "role", "connected_clients", "os", "redis_mode"};
    for (const char* name : names) {
        if (info.contains(name)) report.details[name] = value_of(info, name);
    }
    report.details["save"] = save;
}

engine::task<health_report> check_server(engine::context& ctx, engine::backend& server,
                                         bool may_be_replica = false) {
    health_report report;
    const nanos sent_at = ctx.loop().now();
    auto pong = co_await ctx.send(server, ctx.make_request(engine::resend::read, "PING"));
    if (!pong || pong->failure() != nullptr) {
        report.error = pong ? pong->failure()->text : pong.error().message;
        co_return report;
    }
    report.latency = ctx.loop().now() - sent_at;
    report.reachable = true;
    auto request = ctx.make_request(engine::resend::read, "INFO");
    for (const auto* setting :
         {"save", "cluster-require-full-coverage", "min-replicas-to-write", "aof-load-truncated"})
        request->batch.commands.add("CONFIG", "GET", setting);
    const bool checks_slots = ctx.server().has_slots() && !may_be_replica;
    if (checks_slots) request->batch.commands.add("CLUSTER", "NODES");
    auto replies = co_await ctx.send(server, std::move(request));
    if (!replies) {
        report.warnings.push_back("INFO got no reply: " + replies.error().message);
        co_return report;
    }
    if (checks_slots) add_migration_warnings(report, (*replies)[5]);
    if ((*replies)[0].is_failure()) {
        report.warnings.push_back("INFO is not allowed, so the settings are unknown: " + (*replies)[0].text);
        co_return report;
    }
    const auto info = parse_info((*replies)[0].text);
    const auto& config = (*replies)[1];
    // If CONFIG is forbidden, as on managed servers, assume that snapshots are enabled.
    const std::string save = config.items.size() == 2 ? config.items[1].text : std::string("unknown");
    set_server(report, info);
    report.role = value_of(info, "role");
    add_warnings(report, info, save, (*replies)[4]);
    add_failover_warnings(report, info, (*replies)[2], (*replies)[3]);
    if (!may_be_replica && report.role != "master" && !report.role.empty()) {
        report.warnings.push_back("this server is a " + report.role +
                                  ": it refuses writes; connect to its master");
    }
    add_details(report, info, save);
    co_return report;
}

// Adds the report of one of several servers.
void merge(health_report& report, const health_report& node, const std::string& name, bool is_replica) {
    auto& nodes = report.details["nodes"];
    nodes.append(nodes.empty() ? "" : ", ").append(name);
    for (const auto& warning : node.warnings) report.warnings.emplace_back(name).append(": ").append(warning);
    if (is_replica) {
        if (!node.reachable) report.warnings.push_back("a replica is unavailable: " + node.error);
        return;
    }
    report.latency = std::max(report.latency, node.latency);
    report.reachable = report.reachable && node.reachable;
    if (!node.error.empty()) report.error.append(report.error.empty() ? "" : "; ").append(node.error);
}

}  // namespace

engine::task<result<health_report>> health(engine::context& ctx) {
    auto masters = co_await engine::find_masters(ctx);
    if (!masters) {
        health_report report;
        report.error = masters.error().message;
        co_return report;
    }
    const auto replicas = ctx.server().replicas();
    if (masters->size() == 1 && replicas.empty()) {
        auto report = co_await check_server(ctx, *masters->front());
        co_return report;
    }
    std::vector<engine::backend*> servers = *masters;
    servers.insert(servers.end(), replicas.begin(), replicas.end());
    // A server that does not answer must leave time for the others.
    const nanos share = (ctx.timeout() - ctx.elapsed()) / static_cast<nanos>(servers.size());
    health_report report;
    for (std::size_t i = 0; i < servers.size(); ++i) {
        const bool is_replica = i >= masters->size();
        ctx.restart_timeout(share);
        const auto found = co_await check_server(ctx, *servers[i], is_replica);
        if (i == 0) {
            report = found;
            report.warnings.clear();
            report.error.clear();
        }
        merge(report, found, servers[i]->name(), is_replica);
    }
    co_return report;
}

}  // namespace redislock::accounts
