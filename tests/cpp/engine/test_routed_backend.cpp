// Clients of a cluster with two nodes, and of two Sentinels. The key "b" is in slot 3300 on the first node of
// the cluster, "a" in slot 15495 on the second.
#include "engine/cluster/routed_backend.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <memory>
#include <string>
#include <vector>

#include "change.hpp"
#include "scripted_cluster.hpp"
#include "wire/url.hpp"

namespace redislock::engine {
namespace {

constexpr std::uint64_t seed_for_first_node = 0xFFFFFFFF00000000;  // with it, the client asks the first node

struct cluster_of_two : testing::Test {
    cluster_of_two() {
        fake_time = 1000 * second;
        const auto settings = wire::parse_url("redis+cluster://" + address(0))->server;
        core = std::move(
            *reactor::make([&](loop& loop) { return routed_backend::make(loop, settings); }, fake_now));
        core->loop().random() = random_source(1);
    }

    std::string address(std::size_t node) const {
        return peers.at(node).url().substr(std::string("redis://").size());
    }
    void settle() const {
        for (int round = 0; round < 8; ++round) {
            core->pump(0);
            core->take_finished();
        }
    }
    void pass(nanos duration) const {
        fake_time += duration;
        settle();
    }
    std::shared_ptr<change> set(const std::string& key, resend policy = resend::recorded) const {
        auto operation = std::make_shared<change>(key, policy);
        core->submit(operation);
        settle();
        return operation;
    }
    /// The next connection to a node, after the handshake.
    std::unique_ptr<server_connection> accept(std::size_t node) const {
        settle();
        auto connection = peers.at(node).accept_now();
        if (!connection) throw std::runtime_error("no connection was made");
        settle();
        connection->reply(connected_reactor::handshake_replies(connection->commands(), 1));
        settle();
        return connection;
    }
    /// The answer to `node_question` of a server without epochs. A replica is only listed for the second half
    /// of the slots.
    std::string slots(std::size_t first_half, std::size_t second_half, int replica = -1) const {
        const auto node = [this](std::size_t at) {
            const auto text = address(at);
            return "*2\r\n$9\r\n127.0.0.1\r\n:" + text.substr(text.find(':') + 1) + "\r\n";
        };
        return "*2\r\n*3\r\n:0\r\n:8191\r\n" + node(first_half) + (replica < 0 ? "*3" : "*4") +
               "\r\n:8192\r\n:16383\r\n" + node(second_half) +
               (replica < 0 ? "" : node(static_cast<std::size_t>(replica))) + rest_of_answer;
    }
    /// Connects to both nodes. `first` is answered by the first one.
    void connect() {
        auto operation = set("b");
        connections[0] = accept(0);
        EXPECT_EQ(connections[0]->commands(), node_question);
        connections[0]->reply(slots(0, 1));
        settle();
        EXPECT_EQ(connections[0]->commands(), "SET b 1");
        connections[0]->reply("+OK\r\n");
        settle();
        EXPECT_EQ(outcome_of(*operation), "+OK");
        operation = set("a");
        connections[1] = accept(1);
        EXPECT_EQ(connections[1]->commands(), "SET a 1");
        connections[1]->reply("+OK\r\n");
        settle();
        EXPECT_EQ(outcome_of(*operation), "+OK");
    }

    std::array<scripted_peer, 2> peers{scripted_peer(scripted_peer::over::tcp),
                                       scripted_peer(scripted_peer::over::tcp)};
    std::unique_ptr<reactor> core;
    std::array<std::unique_ptr<server_connection>, 2> connections;
};

TEST_F(cluster_of_two, moved_request_is_sent_to_the_new_node_and_so_are_later_ones) {
    connect();
    auto operation = set("a", resend::never);
    EXPECT_EQ(connections[1]->commands(), "SET a 1");
    connections[1]->reply("-MOVED 15495 " + address(0) + "\r\n");
    settle();
    EXPECT_EQ(connections[0]->commands(), "SET a 1");
    connections[0]->reply("+1\r\n");
    settle();
    EXPECT_EQ(outcome_of(*operation), "+1");
    set("a");
    EXPECT_EQ(connections[0]->commands(), "SET a 1");
}

// Otherwise, an idle client would use a master that was paused and does not know yet that it was replaced.
TEST_F(cluster_of_two, failover_that_another_event_loop_has_noticed_is_applied) {
    connect();
    add_failover({*wire::parse_address(address(1)), *wire::parse_address(address(0)), fake_time},
                 last_failover());
    set("a");
    EXPECT_EQ(connections[1]->commands(), "");
    EXPECT_EQ(connections[0]->commands(), "SET a 1");
}

TEST_F(cluster_of_two, change_abandoned_on_a_dead_master_does_not_delay_requests_to_the_new_one) {
    connect();
    const auto abandoned = set("a", resend::never);
    const auto waiting = set("a");  // keeps the old connection open
    core->cancel(*abandoned);
    add_failover({*wire::parse_address(address(1)), *wire::parse_address(address(0)), fake_time},
                 last_failover());
    set("a");
    EXPECT_EQ(connections[0]->commands(), "SET a 1");
    EXPECT_FALSE(connections[1]->closed());
}

TEST_F(cluster_of_two, outage_of_one_node_is_logged_once) {
    connect();
    core->loop().take_log();
    connections[1].reset();
    set("a");
    for (int attempt = 0; attempt < 3; ++attempt) {
        const auto other = set("b");
        const bool asked = connections[0]->commands().starts_with("CLUSTER SLOTS");
        connections[0]->reply((asked ? slots(0, 1) : "") + "+OK\r\n");
        pass(second);
        EXPECT_EQ(outcome_of(*other), "+OK");
        peers.at(1).accept_now();  // and close the connection
        settle();
    }
    std::string warnings;
    for (const auto& each : core->loop().take_log()) {
        if (each.level == log_level::warning) warnings += each.text + "\n";
    }
    EXPECT_NE(warnings.find(address(1)), std::string::npos);
    EXPECT_EQ(std::ranges::count(warnings, '\n'), 1) << warnings;
}

TEST_F(cluster_of_two, asked_request_is_sent_once_to_the_importing_node) {
    connect();
    auto operation = set("a", resend::never);
    connections[1]->received();
    connections[1]->reply("-ASK 15495 " + address(0) + "\r\n");
    settle();
    EXPECT_EQ(connections[0]->commands(), "ASKING | SET a 1");
    connections[0]->reply("+OK\r\n+1\r\n");
    settle();
    EXPECT_EQ(outcome_of(*operation), "+1");
    set("a");
    EXPECT_EQ(connections[1]->commands(), "SET a 1");
}

TEST_F(cluster_of_two, unavailable_slot_is_tried_again_after_a_pause) {
    connect();
    auto operation = set("a", resend::never);
    connections[1]->received();
    connections[1]->reply("-TRYAGAIN Multiple keys request during rehashing of slot\r\n");
    settle();
    EXPECT_EQ(connections[1]->commands(), "");
    pass(300 * millisecond);
    EXPECT_NE(connections[1]->commands().find("SET a 1"), std::string::npos);
}

// The second node is demoted while requests are in flight. It confirms them, but will discard the changes.
TEST_F(cluster_of_two, success_of_a_demoted_master_does_not_count) {
    connect();
    auto redirected = set("a");
    auto keyed = set("a", resend::recorded);
    auto once = set("a", resend::never);
    connections[1]->received();
    connections[1]->reply("-MOVED 15495 " + address(0) + "\r\n");
    settle();
    EXPECT_EQ(connections[0]->commands(), "SET a 1");
    connections[0]->reply("+OK\r\n");
    core->loop().random() = random_source(seed_for_first_node);
    pass(200 * millisecond);  // until the client asks for the topology
    ASSERT_EQ(connections[0]->commands(), node_question);
    connections[0]->reply(slots(0, 0, 1));
    settle();
    pass(3 * millisecond);  // so that replies that arrived earlier would count
    EXPECT_EQ(outcome_of(*redirected), "+OK");
    connections[1]->try_reply("+stale\r\n+stale\r\n");
    settle();
    EXPECT_EQ(code_of(outcome_of(*once)), "outcome_unknown");
    EXPECT_EQ(connections[0]->commands(), "SET a 1") << "the request with an idempotency key";
    connections[0]->reply("+OK\r\n");
    settle();
    EXPECT_EQ(outcome_of(*keyed), "+OK");
}

// ---- Sentinels

/// A server that replies to everything.
struct server {
    /// Sends the replies to the commands that have arrived.
    void serve() {
        while (auto connection = peer.accept_now()) connections.push_back(std::move(connection));
        for (const auto& each : connections) {
            const auto commands = each->commands();
            if (commands.empty() || (hangs && commands.starts_with("SENTINEL"))) continue;
            if (commands.starts_with("SENTINEL")) {
                each->reply(service);
            } else if (commands.starts_with("SUBSCRIBE")) {
                each->reply(">3\r\n+subscribe\r\n++selected-slave\r\n:1\r\n");
                subscriber = each.get();
            } else if (!commands.starts_with("SET")) {
                each->reply(connected_reactor::handshake_replies(commands, 1));
            } else {
                each->reply(is_replica ? "-READONLY\r\n" : "+OK\r\n");
                changes += is_replica ? 0 : 1;
            }
        }
    }
    std::string address() const { return peer.url().substr(std::string("redis://").size()); }
    std::string port() const { return address().substr(address().find(':') + 1); }

    scripted_peer peer{scripted_peer::over::tcp};
    std::vector<std::unique_ptr<server_connection>> connections;
    server_connection* subscriber = nullptr;  // the last one
    std::string service;                      // a Sentinel's replies
    bool hangs = false;
    bool is_replica = false;
    int changes = 0;
};

struct two_sentinels : testing::Test {
    two_sentinels() {
        fake_time = 1000 * second;
        add_client();
    }

    void add_client() {
        const auto settings = wire::parse_url("redis+sentinel://" + sentinels[0].address() + "," +
                                              sentinels[1].address() + "/shop")
                                  ->server;
        clients.push_back(std::move(
            *reactor::make([=](loop& loop) { return routed_backend::make(loop, settings); }, fake_now)));
    }
    /// A Sentinel's replies to the questions about its service.
    static std::string service(const server& master, char epoch, const server* promoted = nullptr) {
        const std::string ip = bulk_bytes("127.0.0.1");
        const std::string replica = promoted == nullptr
                                        ? "*0\r\n"
                                        : "*1\r\n*6\r\n+ip\r\n" + ip + "+port\r\n" +
                                              bulk_bytes(promoted->port()) + "+flags\r\n+slave,promoted\r\n";
        return "*2\r\n" + ip + bulk_bytes(master.port()) + replica + "*0\r\n*2\r\n+config-epoch\r\n$1\r\n" +
               epoch + "\r\n";
    }
    /// Sends a change from the client with this number.
    std::shared_ptr<change> set(std::size_t client = 0) {
        auto operation = std::make_shared<change>("key", resend::recorded);
        clients.at(client)->submit(operation);
        pass(0);
        return operation;
    }
    void pass(nanos duration) {
        fake_time += duration;
        for (int round = 0; round < 40; ++round) {
            for (const auto& each : clients) {
                each->pump(0);
                each->take_finished();
            }
            for (auto& each : sentinels) each.serve();
            master.serve();
            replica.serve();
        }
    }

    std::array<server, 2> sentinels;
    server master;
    server replica;
    std::vector<std::unique_ptr<reactor>> clients;
};

TEST_F(two_sentinels, highest_epoch_counts) {
    sentinels[0].service = service(replica, '1');
    sentinels[1].service = service(master, '2');
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(master.changes, 1);
}

// The old master would confirm the change and discard it later.
TEST_F(two_sentinels, new_client_waits_for_the_replica_that_a_failover_has_selected) {
    replica.is_replica = true;
    sentinels[0].service = service(master, '1');
    sentinels[1].service = service(master, '1', &replica);
    const auto operation = set();
    EXPECT_EQ(master.changes, 0);
    replica.is_replica = false;
    pass(second);
    EXPECT_EQ(outcome_of(*operation), "+OK");
    EXPECT_EQ(replica.changes, 1);
}

TEST_F(two_sentinels, old_master_is_used_again_if_the_replica_does_not_replace_it) {
    replica.is_replica = true;
    sentinels[0].service = sentinels[1].service = service(master, '1');
    EXPECT_EQ(outcome_of(*set()), "+OK");
    sentinels[0].service = sentinels[1].service = service(master, '1', &replica);
    add_client();
    const auto operation = set(1);
    EXPECT_EQ(outcome_of(*set()), "+OK");  // a client that already uses the old master does not have to wait
    EXPECT_EQ(master.changes, 2);
    for (int i = 0; i < 8; ++i) pass(second);
    EXPECT_EQ(outcome_of(*operation), "+OK");
    EXPECT_EQ(master.changes, 3);
}

TEST_F(two_sentinels, announcement_is_newer_than_the_answers) {
    replica.is_replica = true;
    sentinels[0].service = sentinels[1].service = service(master, '1');
    sentinels[1].hangs = true;
    set();
    sentinels[0].subscriber->reply(
        ">3\r\n+message\r\n++selected-slave\r\n" +
        bulk_bytes("slave x 127.0.0.1 " + replica.port() + " @ shop 127.0.0.1 " + master.port()));
    pass(0);
    for (int i = 0; i < 10; ++i) pass(100 * millisecond);
    EXPECT_EQ(master.changes, 0);
}

struct idle_client : two_sentinels {
    idle_client() {
        sentinels[0].service = sentinels[1].service = service(master, '1');
        set();
        pass(500 * millisecond);
    }
    void announce(const server& old_master, const server& successor) {
        sentinels[0].subscriber->reply(
            ">3\r\n+message\r\n++switch-master\r\n" +
            bulk_bytes("shop 127.0.0.1 " + old_master.port() + " 127.0.0.1 " + successor.port()));
    }
};

TEST_F(idle_client, asks_no_sentinel_without_an_announcement) {
    sentinels[0].hangs = sentinels[1].hangs = true;
    fake_time += 2 * second;
    EXPECT_EQ(outcome_of(*set()), "+OK");
}

TEST_F(idle_client, neither_obeys_nor_passes_on_an_old_announcement) {
    const failover* const before = last_failover();
    announce(master, replica);
    fake_time += 2 * second;
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(master.changes, 2);
    EXPECT_EQ(last_failover(), before);
}

TEST_F(idle_client, asks_the_sentinels_before_it_sends_and_follows_a_selected_successor) {
    sentinels[1].service = service(master, '1', &replica);
    announce(master, replica);
    fake_time += 2 * second;
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(master.changes, 1);
    EXPECT_EQ(replica.changes, 1);
}

TEST_F(idle_client, follows_a_failback_soon_after_its_last_check) {
    sentinels[0].service = sentinels[1].service = service(replica, '2');
    announce(master, replica);
    fake_time += 2 * second;
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(replica.changes, 1);
    sentinels[0].service = service(master, '3');
    announce(replica, master);
    fake_time += 1500 * millisecond;
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(master.changes, 2);
}

TEST_F(idle_client, knows_that_an_announcement_is_old_if_the_process_was_stopped_after_a_wait) {
    clients[0]->wait(0);
    announce(master, replica);
    fake_time += 2 * second;
    clients[0]->turn();
    pass(0);
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(master.changes, 2);
}

TEST_F(idle_client, keeps_its_master_if_no_sentinel_answers) {
    sentinels[0].hangs = sentinels[1].hangs = true;
    announce(master, replica);
    fake_time += 2 * second;
    const auto operation = set();
    pass(499 * millisecond);
    EXPECT_EQ(master.changes, 1);
    pass(millisecond);
    EXPECT_EQ(outcome_of(*operation), "+OK");
    EXPECT_EQ(master.changes, 2);
}

TEST_F(idle_client, obeys_a_fresh_announcement_at_once) {
    sentinels[0].hangs = sentinels[1].hangs = true;
    announce(master, replica);
    pass(second);
    EXPECT_EQ(outcome_of(*set()), "+OK");
    EXPECT_EQ(replica.changes, 1);
}

TEST_F(two_sentinels, sentinel_that_hangs_delays_the_first_request_only_briefly) {
    sentinels[0].service = service(master, '1');
    sentinels[1].hangs = true;
    const auto operation = set();
    EXPECT_EQ(master.changes, 0);
    pass(50 * millisecond);
    EXPECT_EQ(outcome_of(*operation), "+OK");
}

}  // namespace
}  // namespace redislock::engine
