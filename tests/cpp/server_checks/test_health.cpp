// Health reports: decoding INFO, and warnings about settings that can lose money.
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "accounts/call.hpp"
#include "fake_engine.hpp"
#include "server_checks/health.hpp"

namespace redislock::server_checks {
namespace {

using wire::bulk;
using wire::error_reply;
using wire::list;
using wire::simple;

class health_call final : public engine::operation_of<health_report> {
public:
    health_call() : operation_of(5 * second, engine::intent::begin) {}

private:
    engine::task<result<health_report>> body(engine::context& ctx) override { return health(ctx, settings_); }

    accounts::settings settings_;
};

struct health_test : testing::Test {
    engine::fake_reactor reactor;
    std::uint32_t acks = 0;
    std::string cluster_databases = "1";
    std::string load_truncated = "no";
    wire::reply last_dry_run = simple("OK");

    health_report report(const std::string& info, const std::string& save = "",
                         const std::string& full_coverage = "yes",
                         const std::string& min_replicas = "0") const {
        reactor.server->acks = acks;
        auto call = reactor.submit<health_call>();
        for (int ping = 0; ping < 2; ++ping) {
            EXPECT_EQ(reactor.shared().oldest(), "PING");
            reactor.pass((ping + 1) * millisecond);
            reactor.shared().answer(simple("PONG"));
            reactor.settle();
        }
        EXPECT_EQ(
            reactor.shared().oldest(),
            "INFO | CONFIG GET save | CONFIG GET cluster-require-full-coverage | "
            "CONFIG GET min-replicas-to-write | CONFIG GET aof-load-truncated | CONFIG GET appendfsync | "
            "CONFIG GET no-appendfsync-on-rewrite | CONFIG GET cluster-databases");
        reactor.shared().answer({bulk(info), list({bulk("save"), bulk(save)}),
                                 list({bulk("cluster-require-full-coverage"), bulk(full_coverage)}),
                                 list({bulk("min-replicas-to-write"), bulk(min_replicas)}),
                                 list({bulk("aof-load-truncated"), bulk(load_truncated)}),
                                 list({bulk("appendfsync"), bulk("always")}),
                                 list({bulk("no-appendfsync-on-rewrite"), bulk("no")}),
                                 list({bulk("cluster-databases"), bulk(cluster_databases)})});
        reactor.settle();
        if (!call->finished()) answer_dry_runs();
        EXPECT_TRUE(call->finished() && call->outcome().has_value());
        return *call->outcome();
    }
    void answer_dry_runs() const {
        const std::string sent = reactor.shared().oldest();
        EXPECT_TRUE(sent.starts_with("ACL DRYRUN default ")) << sent;
        std::vector<wire::reply> replies(static_cast<std::size_t>(std::ranges::count(sent, '|')),
                                         simple("OK"));
        replies.push_back(last_dry_run);
        reactor.shared().answer(std::move(replies));
        reactor.settle();
    }
    static std::vector<std::string> warnings_of(const health_report& report) {
        std::vector<std::string> found;
        for (const auto& each : report.warnings) {
            for (const auto* word :
                 {"evicted", "no persistence", "append-only", "refuses writes", "full-coverage",
                  "min-replicas", "in sync", "90 %", "cluster-databases"}) {
                if (each.contains(word)) found.emplace_back(word);
            }
        }
        return found;
    }
};

using strings = std::vector<std::string>;

constexpr const char* healthy =
    "# Server\r\nredis_version:7.0.15\r\nos:Linux\r\n\r\n"
    "# Memory\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction\r\n"
    "# Persistence\r\naof_enabled:1\r\n# Replication\r\nrole:master\r\nconnected_slaves:0\r\n"
    "# Cluster\r\ncluster_enabled:0\r\n";

std::string replace(std::string text, const std::string& before, const std::string& after) {
    return text.replace(text.find(before), before.size(), after);
}

// The INFO of a release such as "redis 8.4.3" or "valkey 9.1.0".
std::string info_of(const std::string& release) {
    const std::string version = release.substr(release.find(' ') + 1);
    if (release.starts_with("redis")) return replace(healthy, "7.0.15", version);
    return healthy + replace(release, " ", "_version:") + "\r\n";
}

std::string as_cluster(const std::string& info) {
    return replace(info, "cluster_enabled:0", "cluster_enabled:1");
}

TEST_F(health_test, reports_server_and_latency_of_the_second_ping) {
    const auto result = report(healthy);
    EXPECT_TRUE(result.reachable);
    EXPECT_EQ(result.server, "redis");
    EXPECT_EQ(result.version, "7.0.15");
    EXPECT_EQ(result.role, "master");
    EXPECT_EQ(result.latency, 2 * millisecond) << "the first may include connecting";
    EXPECT_TRUE(result.warnings.empty());
    EXPECT_TRUE(result.error.empty());
    EXPECT_EQ(result.details.at("maxmemory_policy"), "noeviction");
}

TEST_F(health_test, recognizes_valkey_and_dragonfly) {
    EXPECT_EQ(report(std::string(healthy) + "server_name:valkey\r\nvalkey_version:9.0.1\r\n").server,
              "valkey");
    EXPECT_EQ(report(std::string(healthy) + "server_name:valkey\r\nvalkey_version:9.0.1\r\n").version,
              "9.0.1");
    EXPECT_EQ(report(std::string(healthy) + "dragonfly_version:df-v1.2\r\n").server, "dragonfly");
    EXPECT_EQ(report("something:else\n").server, "unknown");
    EXPECT_EQ(report("").server, "unknown");
}

TEST_F(health_test, warns_that_scripts_of_garnet_are_not_atomic) {
    const auto result = report(std::string(healthy) + "garnet_version:1.0.90\r\nserver_name:garnet\r\n");
    EXPECT_EQ(result.version, "1.0.90");
    ASSERT_EQ(result.warnings.size(), 1U);
    EXPECT_NE(result.warnings[0].find("--lua-transaction-mode"), std::string::npos);
}

TEST_F(health_test, warns_about_redis_before_6_2_6) {
    for (const auto* version : {"6.2.5", "6.2.4", "6.0.20", "5.9.9"}) {
        const auto result = report(replace(healthy, "7.0.15", version));
        ASSERT_EQ(result.warnings.size(), 1U) << version;
        EXPECT_TRUE(result.warnings[0].ends_with("use 6.2.6 or newer"));
    }
    for (const auto* version : {"6.2.6", "6.2.14", "6.10.0", "7.0.0", "10.0.0", "6.2", "unknown", ""})
        EXPECT_EQ(report(replace(healthy, "7.0.15", version)).warnings, strings{}) << version;
    const auto other_product = replace(healthy, "7.0.15", "4.0.0") + "kvrocks_version:2.9.0\r\n";
    EXPECT_EQ(report(other_product).warnings, strings{});
}

TEST_F(health_test, warns_about_the_default_user_on_affected_releases) {
    last_dry_run = bulk("no permissions to run the 'zrem' command");
    for (const auto* release :
         {"redis 7.0.0", "redis 7.4.11", "redis 8.2.9", "redis 8.4.3", "valkey 7.2.5", "valkey 7.2.14",
          "valkey 8.0.0", "valkey 8.0.10", "valkey 8.1.0", "valkey 8.1.9", "valkey 9.0.0", "valkey 9.0.5",
          "valkey 9.1.0", "valkey 9.1.1"}) {
        const auto warnings = report(info_of(release)).warnings;
        ASSERT_EQ(warnings.size(), 1U) << release;
        EXPECT_TRUE(warnings[0].contains(last_dry_run.text) && warnings[0].contains("user default off"));
    }
    for (const auto* release : {"redis 6.2.20", "redis 8.4.4", "redis 8.6.0", "redis 8.10.0", "redis unknown",
                                "valkey 7.2.15", "valkey 8.0.11", "valkey 8.1.10", "valkey 9.0.6",
                                "valkey 9.1.2", "valkey 9.2.0", "valkey 10.0.0", "kvrocks 7.2.0"}) {
        const auto result = report(info_of(release));
        EXPECT_EQ(result.warnings, strings{}) << release;
        EXPECT_FALSE(result.details.contains("not_checked")) << release;
    }
}

TEST_F(health_test, names_the_default_user_if_a_dry_run_fails) {
    for (const auto* failure : {"NOPERM no acl for you", "ERR unknown command 'ACL'"}) {
        last_dry_run = error_reply(failure);
        auto result = report(healthy);
        EXPECT_EQ(result.details["not_checked"], "permissions of the default user");
        EXPECT_EQ(result.warnings, strings{});
    }
}

TEST_F(health_test, warns_about_cluster_databases_on_affected_releases) {
    const auto on_cluster = [&](const char* release) {
        return warnings_of(report(as_cluster(info_of(release)), "", "no"));
    };
    EXPECT_EQ(on_cluster("valkey 9.1.0"), strings{}) << "one database";
    cluster_databases = "2";
    for (const auto* release : {"valkey 9.0.0", "valkey 9.0.6", "valkey 9.1.0", "valkey 9.1.2"})
        EXPECT_EQ(on_cluster(release), strings{"cluster-databases"}) << release;
    for (const auto* release :
         {"valkey 8.1.9", "valkey 9.0.7", "valkey 9.1.3", "valkey 9.2.0", "redis 9.0.0"})
        EXPECT_EQ(on_cluster(release), strings{}) << release;
    EXPECT_EQ(report(info_of("valkey 9.1.0")).warnings, strings{}) << "not a cluster";
}

TEST_F(health_test, warns_about_aof_load_truncated_unless_the_release_has_the_fix) {
    load_truncated = "yes";
    for (const auto* release :
         {"redis 6.2.6", "redis 8.12.2", "redis 9.2.0", "redis unknown", "kvrocks 9.2.0", "valkey 7.2.5",
          "valkey 7.2.14", "valkey 8.0.0", "valkey 8.0.10", "valkey 8.1.0", "valkey 8.1.9", "valkey 9.0.0",
          "valkey 9.0.5", "valkey 9.1.0", "valkey 9.1.1"}) {
        const auto warnings = report(info_of(release)).warnings;
        ASSERT_EQ(warnings.size(), 1U) << release;
        EXPECT_TRUE(warnings[0].starts_with("aof-load-truncated")) << release;
    }
    for (const auto* release : {"valkey 7.2.15", "valkey 8.0.11", "valkey 8.1.10", "valkey 9.0.6",
                                "valkey 9.1.2", "valkey 9.1.5", "valkey 9.2.2", "valkey 10.0.0"})
        EXPECT_EQ(report(info_of(release)).warnings, strings{}) << release;
}

TEST_F(health_test, names_the_exception_from_min_replicas_on_affected_releases) {
    acks = 1;
    const auto names_exception = [&](const char* release) {
        const auto* replicas = "slave0:state=online,offset=14\r\nslave1:state=online,offset=14\r\n";
        const auto result = report(as_cluster(info_of(release)) + replicas, "", "no");
        EXPECT_EQ(warnings_of(result), strings{"min-replicas"}) << release;
        return result.warnings.at(0).contains("migrates");
    };
    for (const auto* release : {"redis 8.4.0", "redis 8.8.0", "redis 8.10.9"})
        EXPECT_TRUE(names_exception(release)) << release;
    for (const auto* release : {"redis 8.2.9", "redis 8.12.0", "redis 9.0.0", "valkey 9.1.0"})
        EXPECT_FALSE(names_exception(release)) << release;
}

TEST_F(health_test, warns_about_eviction_only_if_memory_is_limited) {
    const auto policy = replace(healthy, "noeviction", "allkeys-lru");
    EXPECT_EQ(warnings_of(report(policy)), strings{}) << "no limit, no eviction";
    EXPECT_EQ(warnings_of(report(replace(policy, "maxmemory:0", "maxmemory:100"))), strings{"evicted"});
    EXPECT_EQ(warnings_of(report(replace(healthy, "maxmemory:0", "maxmemory:100"))), strings{});
}

TEST_F(health_test, warns_about_missing_persistence) {
    const auto no_log = replace(healthy, "aof_enabled:1", "aof_enabled:0");
    EXPECT_EQ(warnings_of(report(no_log, "")), strings{"no persistence"});
    EXPECT_EQ(warnings_of(report(no_log, "3600 1")), strings{"append-only"});
    EXPECT_EQ(warnings_of(report(healthy, "3600 1")), strings{});
}

TEST_F(health_test, warns_about_a_replica) {
    const auto result = report(replace(healthy, "role:master", "role:slave"));
    EXPECT_EQ(result.role, "slave");
    EXPECT_EQ(warnings_of(result), strings{"refuses writes"});
}

TEST_F(health_test, warns_about_settings_for_failovers) {
    const std::string with_replica = std::string(healthy) + "slave0:state=online,offset=14,lag=0\r\n";
    const std::string node = replace(with_replica, "cluster_enabled:0", "cluster_enabled:1") +
                             "slave1:state=online,offset=14,lag=0\r\n";
    EXPECT_EQ(warnings_of(report(node)), (strings{"full-coverage", "min-replicas"}));
    EXPECT_EQ(warnings_of(report(node, "", "no", "1")), strings{});
    EXPECT_EQ(warnings_of(report(with_replica)), strings{});
}

TEST_F(health_test, counts_only_replicas_that_are_in_sync) {
    acks = 1;
    const auto with_replica = [&](const std::string& state) {
        return warnings_of(
            report(std::string(healthy) + "master_repl_offset:5000\r\nslave0:ip=::1,port=1," + state));
    };
    EXPECT_EQ(with_replica("state=online,offset=14,lag=3"), strings{});
    EXPECT_EQ(with_replica("offset=14,lag=36"), strings{}) << "Kvrocks";
    EXPECT_EQ(with_replica("state=online,offset=14,lag=4"), strings{"in sync"});
    EXPECT_EQ(with_replica("state=online,offset=0,lag=0"), strings{"in sync"}) << "it loads its first copy";
    EXPECT_EQ(with_replica("state=send_bulk,offset=14,lag=0"), strings{"in sync"});
}

TEST_F(health_test, warns_from_90_percent_of_the_memory) {
    const auto limited = replace(healthy, "maxmemory:0", "maxmemory:1000");
    EXPECT_EQ(warnings_of(report(limited + "used_memory:899")), strings{});
    EXPECT_EQ(warnings_of(report(limited + "used_memory:900")), strings{"90 %"});
    EXPECT_EQ(warnings_of(report(std::string(healthy) + "used_memory:900")), strings{});
}

TEST_F(health_test, names_each_check_whose_field_is_missing) {
    acks = 1;
    const auto complete = replace(healthy, "maxmemory:0", "maxmemory:1000\r\nused_memory:1") +
                          "slave0:state=online,offset=14\r\n";
    EXPECT_FALSE(report(complete).details.contains("not_checked"));
    EXPECT_FALSE(report(healthy).details.contains("not_checked")) << "without a limit, the usage is no risk";
    for (const auto& [field, checks] :
         {std::pair{"redis_version:", "version"}, std::pair{"maxmemory_policy:", "eviction"},
          std::pair{"maxmemory:", "used memory"}, std::pair{"used_memory:", "used memory"},
          std::pair{"aof_enabled:", "persistence"}, std::pair{"role:", "replicas, role"},
          std::pair{"cluster_enabled:", "cluster-require-full-coverage"}}) {
        auto result = report(replace(complete, field, "other:"));
        EXPECT_EQ(result.details["not_checked"], checks);
        EXPECT_EQ(result.warnings, strings{}) << field;
    }
    auto result = report(replace(healthy, "connected_slaves:", "other:"));
    EXPECT_EQ(result.details["not_checked"], "replicas");
    EXPECT_EQ(result.warnings, strings{}) << "the server may have enough replicas";
}

TEST_F(health_test, accepts_different_line_endings) {
    EXPECT_EQ(report("redis_version:7\nrole:master").version, "7");
    EXPECT_EQ(report("no colon here\r\n:\r\nredis_version:7:2\r\n").version, "7:2");
}

TEST_F(health_test, without_config_permission_assumes_snapshots) {
    auto call = reactor.submit<health_call>();
    for (int ping = 0; ping < 2; ++ping) {
        reactor.shared().answer(simple("PONG"));
        reactor.settle();
    }
    reactor.shared().answer({bulk(replace(healthy, "aof_enabled:1", "aof_enabled:0")),
                             error_reply("NOPERM no config for you"), error_reply("NOPERM"),
                             error_reply("NOPERM"), error_reply("NOPERM"), error_reply("NOPERM"),
                             error_reply("NOPERM"), error_reply("NOPERM")});
    reactor.settle();
    EXPECT_EQ(warnings_of(*call->outcome()), strings{"append-only"});
}

TEST_F(health_test, unreachable_server_is_a_report_not_an_error) {
    auto unreachable = reactor.submit<health_call>();
    reactor.shared().fail(errc::connection_failed, "cannot connect to nowhere");
    reactor.settle();
    ASSERT_TRUE(unreachable->outcome().has_value());
    EXPECT_FALSE(unreachable->outcome()->reachable);
    EXPECT_EQ(unreachable->outcome()->error, "cannot connect to nowhere");
    auto forbidden = reactor.submit<health_call>();
    reactor.shared().answer(error_reply("NOPERM no ping for you"));
    reactor.settle();
    EXPECT_FALSE(forbidden->outcome()->reachable);
    EXPECT_EQ(forbidden->outcome()->error,
              "the server's ACL forbids a required command: NOPERM no ping for you");
    auto silent = reactor.submit<health_call>();
    for (int ping = 0; ping < 2; ++ping) {
        reactor.shared().answer(simple("PONG"));
        reactor.settle();
    }
    reactor.pass(5 * second);
    ASSERT_TRUE(silent->finished());
    EXPECT_TRUE(silent->outcome()->reachable) << "it did answer PING";
    EXPECT_EQ(silent->outcome()->warnings.size(), 1U);
}

}  // namespace
}  // namespace redislock::server_checks
