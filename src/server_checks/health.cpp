// https://redis.io/docs/latest/commands/info/
#include "server_checks/health.hpp"

#include <algorithm>
#include <array>
#include <format>
#include <optional>
#include <set>

#include "accounts/call.hpp"
#include "engine/cluster/masters.hpp"
#include "server_checks/server_bugs.hpp"
#include "wire/info.hpp"
#include "wire/server_error.hpp"

namespace redislock::server_checks {
namespace {

using wire::info_fields;
using wire::value_of;
using skipped_checks = std::set<std::string>;
// The client's `acks`. 0 means that the user accepts the loss of the last changes, or that the service
// prevents it. No value means that the user has not decided.
using given_acks = std::optional<std::uint32_t>;

// A replica reports to its master once per second, and the master counts whole seconds.
constexpr std::int64_t max_lag_seconds = 3;
// The master's pings advance its offset, too, even before the first report of a new replica.
constexpr std::int64_t max_bytes_before_first_report = 1000;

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

// Zero if the field is missing.
std::int64_t number_of(const info_fields& info, const std::string& name) {
    return parse_canonical(value_of(info, name)).value_or(0);
}

// The settings of a server that INFO does not show. Notes each one that a check needs but cannot read.
class server_config {
public:
    static constexpr std::array<const char*, 7> names{
        "save",        "cluster-require-full-coverage", "min-replicas-to-write", "aof-load-truncated",
        "appendfsync", "no-appendfsync-on-rewrite",     "cluster-databases"};

    explicit server_config(skipped_checks& not_checked) : not_checked_(not_checked) {}

    // `reply` answers CONFIG GET.
    void add(const std::string& name, const wire::reply& reply) {
        if (reply.items.size() == 2) values_[name] = reply.items[1].text;
    }
    // Empty if the setting is unknown.
    std::string value_to_check(const std::string& name) {
        if (!values_.contains(name)) not_checked_.insert(name);
        return value_of(values_, name);
    }
    // If CONFIG is forbidden, as on managed servers, assume that snapshots are enabled.
    std::string save() const { return value_of(values_, "save", "unknown"); }

private:
    info_fields values_;
    skipped_checks& not_checked_;
};

// `line` is a master's description of a replica: "ip=10.0.0.2,port=6379,state=online,offset=14,lag=0".
bool is_in_sync(std::string_view line, std::int64_t master_offset) {
    info_fields replica;
    while (!line.empty()) {
        auto field = take_until(',', line);
        const auto name = take_until('=', field);
        replica.emplace(name, field);
    }
    if (!replica.contains("state")) return true;  // Kvrocks, whose lag is not in seconds
    // A replica is already online while it loads its first copy, but has acknowledged nothing.
    const bool is_loading =
        value_of(replica, "offset") == "0" && master_offset > max_bytes_before_first_report;
    return value_of(replica, "state") == "online" && !is_loading &&
           number_of(replica, "lag") <= max_lag_seconds;
}

bool shows_replicas(const info_fields& info) {
    return info.contains("connected_slaves") || info.contains("slave0");
}

// Not `connected_slaves`, which also counts a client that makes a backup with `redis-cli --rdb`.
std::uint32_t count_replicas_in_sync(const info_fields& info) {
    const std::int64_t master_offset = number_of(info, "master_repl_offset");
    std::uint32_t in_sync = 0;
    for (std::size_t i = 0; info.contains("slave" + std::to_string(i)); ++i) {
        if (is_in_sync(value_of(info, "slave" + std::to_string(i)), master_offset)) ++in_sync;
    }
    return in_sync;
}

// Settings that matter if there are replicas.
void add_failover_warnings(health_report& report, const info_fields& info, server_config& config) {
    if (value_of(info, "cluster_enabled") == "1" &&
        config.value_to_check("cluster-require-full-coverage") == "yes") {
        report.warnings.emplace_back(
            "cluster-require-full-coverage is yes: if one master fails, all others refuse requests, too; use "
            "no");
    }
    // With only one replica, this setting would refuse confirmations and releases whenever it is down.
    if (count_replicas_in_sync(info) >= 2 && config.value_to_check("min-replicas-to-write") == "0") {
        report.warnings.emplace_back(
            "min-replicas-to-write is 0: a master that has lost its replicas accepts changes that a failover "
            "will undo; use 1");
        if (has_bug(report, server_bug::drop_imported_keys)) {
            report.warnings.back() +=
                ", but 0 while a cluster migrates slots atomically to this master: if its replicas are down, "
                "this version deletes the moved keys";
        }
    }
}

void add_acks_warning(health_report& report, const info_fields& info, given_acks acks) {
    const std::uint32_t in_sync = count_replicas_in_sync(info);
    if (!acks && in_sync > 0) {
        report.warnings.emplace_back(
            "this master has a replica, but the client has no acks: a failover can undo changes that have "
            "returned ok; set acks=1, or acks=0 to accept this loss");
    }
    if (!acks || in_sync >= *acks) return;
    report.warnings.push_back(
        std::format("acks is {}, but the number of replicas that are online and in sync is {}: changes raise "
                    "NotReplicatedError; check the replicas",
                    *acks, in_sync));
}

void add_memory_warnings(health_report& report, const info_fields& info) {
    if (auto warning = wire::eviction_warning(info); !warning.empty())
        report.warnings.push_back(std::move(warning));
    const std::int64_t limit = number_of(info, "maxmemory");
    const std::int64_t used = number_of(info, "used_memory");
    if (limit > 0 && used >= limit - limit / 10) {
        report.warnings.push_back(
            std::format("at least 90 % of maxmemory are used ({} of {} bytes): a full server refuses changes "
                        "or evicts keys; raise maxmemory",
                        used, limit));
    }
}

void add_persistence_warnings(health_report& report, const info_fields& info, server_config& config,
                              given_acks acks) {
    if (value_of(info, "aof_enabled", "1") == "0") {
        report.warnings.emplace_back(
            config.save().empty()
                ? "no persistence: neither AOF nor snapshots; a restart loses every balance"
                : "no append-only file: a crash loses what came after the last snapshot; use "
                  "appendonly yes, appendfsync always and aof-load-truncated no");
        return;
    }
    const bool truncates_safely =
        report.server == "valkey" && !has_bug(report, server_bug::keep_truncated_change);
    if (!truncates_safely && config.value_to_check("aof-load-truncated") == "yes") {
        report.warnings.emplace_back(
            "aof-load-truncated is yes: after a power failure, a later restart can apply half of a change; "
            "use no");
    }
    // A master that restarts without its last changes also removes them from its replicas.
    const std::string fsync = config.value_to_check("appendfsync");
    if (fsync == "no" || (acks.value_or(0) > 0 && fsync == "everysec")) {
        report.warnings.push_back("appendfsync is " + fsync +
                                  ": a crash can lose acknowledged changes, even with acks; use always");
    } else if (!acks && fsync == "everysec") {
        report.warnings.emplace_back(
            "appendfsync is everysec: a crash can lose the changes of the last two seconds; use always, or "
            "set "
            "acks=0 to accept this loss");
    }
    if (config.value_to_check("no-appendfsync-on-rewrite") == "yes") {
        report.warnings.emplace_back(
            "no-appendfsync-on-rewrite is yes: during a rewrite or a snapshot, it suspends appendfsync, so a "
            "crash can lose acknowledged changes; use no");
    }
}

void add_database_warning(health_report& report, const info_fields& info, server_config& config) {
    if (value_of(info, "cluster_enabled") != "1" || !has_bug(report, server_bug::migrate_to_wrong_database))
        return;
    const std::string databases = config.value_to_check("cluster-databases");
    if (parse_canonical(databases).value_or(1) <= 1) return;
    report.warnings.push_back(
        "cluster-databases is " + databases +
        ": on this version, changes during an atomic slot migration can land in another "
        "database, and are then lost; use 1, or upgrade the server");
}

void add_warnings(health_report& report, const info_fields& info, server_config& config, given_acks acks) {
    if (report.server == "garnet") {
        report.warnings.emplace_back(
            "Garnet does not run scripts atomically by default, so updates can be lost; start it with "
            "--lua-transaction-mode");
    }
    if (report.server == "redis" && is_before(report.version, {6, 2, 6})) {
        report.warnings.push_back("Redis " + report.version +
                                  " is too old: withdraw_watch can revive an account that has expired; use "
                                  "6.2.6 or newer");
    }
    add_memory_warnings(report, info);
    add_persistence_warnings(report, info, config, acks);
    add_failover_warnings(report, info, config);
    add_database_warning(report, info, config);
    if (report.role == "master" && shows_replicas(info)) add_acks_warning(report, info, acks);
}

// Hosted services omit fields of INFO. Without its field, a check finds nothing, which must not look like a
// good result.
void note_missing_fields(const health_report& report, const info_fields& info, skipped_checks& not_checked) {
    const bool is_unlimited = value_of(info, "maxmemory") == "0";
    const bool is_standalone =
        value_of(info, "redis_mode") == "standalone" || value_of(info, "server_mode") == "standalone";
    const bool shows_memory = info.contains("maxmemory") && info.contains("used_memory");
    if (report.version.empty()) not_checked.insert("version");
    if (!info.contains("maxmemory_policy")) not_checked.insert("eviction");
    if (!is_unlimited && !shows_memory) not_checked.insert("used memory");
    if (!info.contains("aof_enabled")) not_checked.insert("persistence");
    if (!info.contains("role")) not_checked.insert("role");
    if (!info.contains("role") || !shows_replicas(info)) not_checked.insert("replicas");
    if (!is_standalone && !info.contains("cluster_enabled"))
        not_checked.insert("cluster-require-full-coverage");
}

// `nodes` is the reply to CLUSTER NODES. The node's own line ends with "[SLOT->-ID]" for each slot that is
// migrating, and with "[SLOT-<-ID]" for each that it imports.
// https://redis.io/docs/latest/commands/cluster-nodes/
void add_migration_warnings(health_report& report, const wire::reply& nodes, skipped_checks& not_checked) {
    if (nodes.is_failure()) {  // the command is optional
        not_checked.insert("migrating slots");
        return;
    }
    for (std::string_view words = nodes.text; !words.empty();) {
        auto word = take_until(' ', words);
        if (!word.starts_with('[')) continue;
        const auto slot = parse_canonical(take_until('-', word).substr(1));
        if (!slot) continue;
        report.warnings.push_back(
            std::format("slot {} is {}: calls for its keys can time out; if no resharding is running, follow "
                        "'If the rebalancing is interrupted' in docs/how-to/move-to-a-cluster.md",
                        *slot, word.starts_with('>') ? "MIGRATING" : "IMPORTING"));
    }
}

void add_details(health_report& report, const info_fields& info, const std::string& save) {
    static constexpr std::array<const char*, 7> names{
        "maxmemory", "maxmemory_policy", "aof_enabled", "role", "connected_clients", "os", "redis_mode"};
    for (const char* name : names) {
        if (info.contains(name)) report.details[name] = value_of(info, name);
    }
    // Valkey has renamed this field. The report uses one name for all servers.
    if (info.contains("server_mode")) report.details["redis_mode"] = value_of(info, "server_mode");
    report.details["save"] = save;
}

engine::task<health_report> check_server(engine::context& ctx, engine::backend& server,
                                         const accounts::client_state& client, skipped_checks& not_checked,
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
    for (const auto* setting : server_config::names) request->batch.commands.add("CONFIG", "GET", setting);
    const bool checks_slots = ctx.server().has_slots() && !may_be_replica;
    if (checks_slots) request->batch.commands.add("CLUSTER", "NODES");
    auto replies = co_await ctx.send(server, std::move(request));
    if (!replies) {
        report.warnings.push_back("INFO got no reply: " + replies.error().message);
        co_return report;
    }
    if (checks_slots) add_migration_warnings(report, (*replies)[replies->size() - 1], not_checked);
    if (const auto& refusal = (*replies)[0]; refusal.is_failure()) {
        if (wire::is_forbidden(refusal))
            not_checked.insert("all that need INFO (memory, persistence, replicas)");
        else report.warnings.push_back("INFO failed, so the settings are unknown: " + refusal.text);
        co_return report;
    }
    const auto info = wire::parse_info((*replies)[0].text);
    server_config config(not_checked);
    std::size_t next_reply = 1;
    for (const auto* setting : server_config::names) config.add(setting, (*replies)[next_reply++]);
    set_server(report, info);
    report.role = value_of(info, "role");
    add_warnings(report, info, config, ctx.server().default_acks());
    if (value_of(info, "aof_enabled") == "1" && has_bug(report, server_bug::replay_as_default_user)) {
        const auto warning = co_await check_default_user(ctx, server, client, report.version, info);
        if (!warning) not_checked.insert("permissions of the default user");
        else if (!warning->empty()) report.warnings.push_back(*warning);
    }
    note_missing_fields(report, info, not_checked);
    if (!may_be_replica && report.role != "master" && !report.role.empty()) {
        report.warnings.push_back("this server is a " + report.role +
                                  ": it refuses writes; connect to its master");
    }
    add_details(report, info, config.save());
    co_return report;
}

void add_not_checked(health_report& report, const skipped_checks& not_checked) {
    for (const auto& name : not_checked) {
        auto& names = report.details["not_checked"];
        names.append(names.empty() ? "" : ", ").append(name);
    }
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

// There must be a master.
engine::task<health_report> check_servers(engine::context& ctx, const std::vector<engine::backend*>& masters,
                                          const accounts::client_state& client, skipped_checks& not_checked) {
    const auto replicas = ctx.server().replicas();
    if (masters.size() == 1 && replicas.empty())
        co_return co_await check_server(ctx, *masters.front(), client, not_checked);
    std::vector<engine::backend*> servers = masters;
    servers.insert(servers.end(), replicas.begin(), replicas.end());
    // A server that does not answer must leave time for the others.
    const nanos share = (ctx.timeout() - ctx.elapsed()) / static_cast<nanos>(servers.size());
    health_report report;
    for (std::size_t i = 0; i < servers.size(); ++i) {
        const bool is_replica = i >= masters.size();
        ctx.restart_timeout(share);
        const auto found = co_await check_server(ctx, *servers[i], client, not_checked, is_replica);
        if (i == 0) {
            report = found;
            report.warnings.clear();
            report.error.clear();
        }
        merge(report, found, servers[i]->name(), is_replica);
    }
    co_return report;
}

}  // namespace

engine::reads<health_report> health(engine::context& ctx, const accounts::settings& settings) {
    const auto found = co_await engine::find_masters(ctx);
    const std::vector<engine::backend*> masters = engine::known_masters(ctx.server());
    const std::string unserved = engine::describe_unserved_slots(ctx.server());
    health_report report;
    if (!found || masters.empty()) {
        report.error = found ? unserved : found.error().message;
        co_return report;
    }
    skipped_checks not_checked;
    report = co_await check_servers(ctx, masters, *settings.client, not_checked);
    if (!unserved.empty()) {
        report.warnings.push_back(unserved +
                                  ": calls for their keys time out, and so do lists of accounts and locks; "
                                  "let a replica take over, or check CLUSTER NODES on each node");
    }
    add_not_checked(report, not_checked);
    co_return report;
}

}  // namespace redislock::server_checks
