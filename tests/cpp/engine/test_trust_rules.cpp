// Each condition of the four rules, and of the reports of other event loops, on a `cluster_map` with one
// slot. A node's address is a letter: "a" stands for 10.0.0.97. The URL has the name "url".
#include "engine/cluster/trust_rules.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "engine/cluster/cluster_map.hpp"

namespace redislock::engine {
namespace {

wire::server_address address_at(const std::string& place) {
    return {place.size() == 1 ? "10.0.0." + std::to_string(place[0]) : place, 6379};
}

/// A node in an answer. The first one is the master of the slot.
struct told_node {
    std::string id;
    std::string place;  // empty: CLUSTER SLOTS omits it
    std::int64_t epoch = 0;
    bool is_replica = true;  // of the first one
};

struct trust_rules : testing::Test {
    trust_rules() { EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 1}, {"bob", "b"}})); }

    static address_book make_book() {
        address_book made;
        made.add_from_url(address_at("url"));
        return made;
    }
    node_number node_at(const std::string& place) {
        // A redirection with ASK adds an address, and the next accepted answer ends its exemption.
        if (book.find(address_at(place)) == no_node)
            map.on_refusal(0, {wire::refusal::kind::ask, 0, address_at(place), ""}, now);
        const node_number node = book.find(address_at(place));
        if (place.size() == 1) book.store_lookup(node, {address_at(place).host});
        return node;
    }
    node_answer answer_of(const std::string& id, const std::string& place,
                          const std::vector<told_node>& nodes) {
        node_answer answer{node_at(place), id, now, {{0, 0, {}, {}}}, {}, uptime, connected_replicas};
        for (const told_node& node : nodes) {
            const bool is_master = &node == &nodes.front();
            const bool is_replica = !is_master && node.is_replica;
            answer.members.push_back(
                {node.id, is_replica ? nodes.front().id : "", node.epoch, node.id == id, false});
            if (is_master) answer.ranges[0].master = {address_at(node.place), node.id};
            else if (!node.place.empty())
                answer.ranges[0].replicas.push_back({address_at(node.place), node.id});
        }
        return answer;
    }
    /// Like `answer_of`, for `two_slots`. `second_master` has slot 1.
    node_answer answer_with(const std::string& id, const std::vector<told_node>& nodes,
                            const told_node& second_master) {
        node_answer answer = answer_of(id, "url", nodes);
        answer.ranges.push_back({1, 1, {address_at(second_master.place), second_master.id}, {}});
        if (answer.find(second_master.id) == nullptr)
            answer.members.push_back({second_master.id, "", second_master.epoch, false, false});
        return answer;
    }
    /// Whether the map accepts the answer of the node `id` at `place`.
    bool hears(const std::string& id, const std::string& place, const std::vector<told_node>& nodes) {
        judged = map.on_answer(answer_of(id, place, nodes), now);
        EXPECT_EQ(map.view().find_broken_invariant(), "");
        return judged.refusal.empty();
    }
    /// Whether a payment would go to the node `id` at `place`.
    bool pays(const std::string& id, const std::string& place) {
        return map.view().slots[0] == node_at(place) && map.on_connection(node_at(place), id);
    }
    void fail_over_to_bob() { EXPECT_TRUE(hears("bob", "b", {{"bob", "b", 2}, {"ann", "a", 2}})); }
    void redirect(const std::string& from, const std::string& to) {
        map.on_refusal(node_at(from), {wire::refusal::kind::moved, 0, address_at(to), ""}, now);
    }
    void lose_master() {
        map.begin_round(random, now);
        map.on_no_answer(map.view().slots[0], now);
    }
    route_change report(const std::string& from, const std::string& to, const failover_nodes& nodes) {
        return map.on_reported_failover({address_at(from), address_at(to), now, nodes}, now);
    }

    nanos now = 1000 * second;
    std::optional<nanos> uptime = 500 * second;  // of the next answers
    std::size_t connected_replicas = 0;
    random_source random{1};
    address_book book = make_book();
    cluster_map map{book, 1};
    cluster_map two_slots{book, 2};
    judgement judged;
};

// ---- Rule 1

TEST_F(trust_rules, slots_do_not_go_back_to_a_lower_epoch) {
    fail_over_to_bob();
    now += 1000 * second;
    EXPECT_FALSE(hears("ann", "a", {{"ann", "a", 1}, {"bob", "b", 1}}));
    EXPECT_TRUE(pays("bob", "b"));
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 3}, {"bob", "b", 3}}));
    EXPECT_TRUE(pays("ann", "a"));
}

TEST_F(trust_rules, redirection_to_a_replica_counts_as_a_greater_epoch) {
    map.on_refusal(node_at("a"), {wire::refusal::kind::moved, 0, address_at("b"), ""}, now);
    map.begin_round(random, now);
    EXPECT_FALSE(hears("ann", "a", {{"ann", "a", 1}, {"bob", "b", 1}}));
}

TEST_F(trust_rules, node_that_knows_the_newer_epoch_may_assign_slots_to_a_lower_one) {
    fail_over_to_bob();
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 1}, {"bob", "", 2, false}}));
}

TEST_F(trust_rules, own_word_lowers_an_epoch) {
    fail_over_to_bob();
    EXPECT_TRUE(hears("bob", "b", {{"ann", "a", 1}, {"bob", "b", 1}}));
    EXPECT_TRUE(pays("ann", "a"));
}

TEST_F(trust_rules, own_word_from_before_the_failover_does_not) {
    const node_answer early = answer_of("bob", "b", {{"ann", "a", 1}, {"bob", "b", 1}});
    now += second;
    report("a", "b", {"ann", 1, "bob", 2});
    EXPECT_NE(map.on_answer(early, now).refusal, "");
    EXPECT_TRUE(pays("bob", "b"));
}

TEST_F(trust_rules, only_a_listed_node_can_have_forgotten_the_newer_master) {
    EXPECT_TRUE(hears("cyd", "c", {{"cyd", "c", 2}, {"bob", "b", 2}, {"ann", "", 1, false}}));
    lose_master();
    now += 10 * second;
    lose_master();
    EXPECT_FALSE(hears("ann", "url", {{"dan", "d", 1}, {"ann", ""}, {"bob", ""}})) << "Ann has never met Cyd";
    EXPECT_TRUE(hears("bob", "url", {{"dan", "d", 1}, {"bob", "b"}}));
}

// Bob was cut off before Cyd joined the cluster.
TEST_F(trust_rules, node_that_omits_the_successor_cannot_bring_back_the_former_master) {
    EXPECT_TRUE(hears("cyd", "c", {{"cyd", "c", 2}, {"bob", "b", 2}, {"ann", "", 1, false}}));
    lose_master();
    now += 10 * second;
    lose_master();
    EXPECT_FALSE(hears("bob", "url", {{"ann", "a", 1}, {"bob", "b"}}));
    EXPECT_TRUE(pays("cyd", "c"));
}

TEST_F(trust_rules, only_the_successor_can_redirect_to_the_former_master) {
    EXPECT_TRUE(hears("bob", "b", {{"bob", "b", 2}, {"cyd", "c", 2}, {"ann", "", 1, false}}));
    redirect("c", "a");
    EXPECT_TRUE(pays("bob", "b"));
    redirect("b", "a");
    EXPECT_EQ(map.view().slots[0], node_at("a"));
}

TEST_F(trust_rules, redirection_of_a_node_that_has_missed_a_failover_does_not_outweigh_an_answer) {
    map.begin_round(random, now);
    redirect("a", "b");
    EXPECT_TRUE(hears("cyd", "c", {{"cyd", "c", 3}, {"ann", "", 1, false}, {"bob", "", 2, false}}));
    EXPECT_TRUE(pays("cyd", "c"));
}

// A blocking client continues a round only in its next call. Meanwhile, Ann has taken over again.
TEST_F(trust_rules, redirection_from_before_the_question_does_not_outweigh_a_greater_epoch) {
    map.begin_round(random, now);
    redirect("a", "b");
    now += 60 * second;
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 3}, {"bob", "", 2, false}}));
    EXPECT_TRUE(pays("ann", "a"));
}

TEST_F(trust_rules, newer_answer_that_looked_foreign_wins_over_an_older_one) {
    map.begin_round(random, now);
    EXPECT_FALSE(hears("bob", "b", {{"bob", "b", 3}, {"cyd", "", 2, false}})) << "Ann is forgotten";
    map.on_no_answer(node_at("a"), now);
    EXPECT_TRUE(hears("cyd", "url", {{"cyd", "c", 2}, {"bob", "b", 2}}));
    EXPECT_TRUE(pays("bob", "b"));
}

// Bob has taken over and stopped. Then Eve, the master of slot 1, has restarted at his address.
TEST_F(trust_rules, epoch_of_a_master_counts_although_another_master_has_its_address) {
    const node_answer old = answer_with("ann", {{"ann", "a", 1}, {"bob", "b", 1}}, {"eve", "e", 2});
    EXPECT_EQ(two_slots.on_answer(old, now).refusal, "");
    judged = two_slots.on_answer(
        answer_with("ann", {{"bob", "b", 3}, {"ann", "", 1, false}}, {"eve", "b", 2}), now);
    ASSERT_EQ(judged.change.failovers.size(), 1U);
    EXPECT_EQ(judged.change.failovers[0].nodes.successor_id, "bob");
    node_answer outdated = old;
    outdated.source_id = "eve";
    EXPECT_NE(two_slots.on_answer(outdated, now).refusal, "");
}

// Bob has taken over, and Ann has taken over again. Cyd has missed both. Eve has restarted at Ann's address.
TEST_F(trust_rules, another_node_cannot_lower_the_epoch_of_a_master_that_shares_its_address) {
    const auto refusal_of = [&](const node_answer& answer) {
        return two_slots.on_answer(answer, now).refusal;
    };
    EXPECT_EQ(refusal_of(answer_with("ann", {{"ann", "a", 4}, {"bob", "b"}, {"cyd", "c"}}, {"eve", "e", 2})),
              "");
    const node_answer outdated =
        answer_with("cyd", {{"ann", "a", 1}, {"bob", "b"}, {"cyd", "c"}}, {"eve", "a", 2});
    EXPECT_EQ(refusal_of(outdated), "");
    EXPECT_EQ(refusal_of(outdated), "");
    EXPECT_NE(refusal_of(answer_with("bob", {{"bob", "b", 3}, {"ann", "", 1, false}}, {"eve", "a", 2})), "");
}

// Bob was removed. Nat has started at his address as a new master, and has imported slot 1.
TEST_F(trust_rules, migration_to_the_address_of_a_former_replica_does_not_stop_the_client) {
    EXPECT_EQ(
        two_slots.on_answer(answer_with("ann", {{"ann", "a", 1}, {"bob", "b"}}, {"ann", "a"}), now).refusal,
        "");
    two_slots.on_refusal(node_at("a"), {wire::refusal::kind::moved, 1, address_at("b"), ""}, now);
    two_slots.begin_round(random, now);
    EXPECT_EQ(two_slots.on_answer(answer_with("ann", {{"ann", "a", 1}}, {"nat", "b", 2}), now).refusal, "");
    EXPECT_EQ(two_slots.view().slots, (std::vector{node_at("a"), node_at("b")}));
}

TEST_F(trust_rules, redirection_vouches_only_for_the_first_node_at_an_address) {
    map.on_refusal(node_at("a"), {wire::refusal::kind::ask, 0, address_at("n"), ""}, now);
    EXPECT_TRUE(map.on_connection(node_at("n"), "nat"));
    EXPECT_FALSE(map.on_connection(node_at("n"), "eve"));
    EXPECT_TRUE(map.on_connection(node_at("n"), "nat"));
}

TEST_F(trust_rules, redirection_vouches_for_the_node_of_an_open_connection) {
    const wire::refusal ask{wire::refusal::kind::ask, 0, address_at("n"), ""};
    const route_change change = map.on_refusal(node_at("a"), ask, now);
    EXPECT_EQ(change.rechecked, std::vector{node_at("n")});
    EXPECT_TRUE(map.on_refusal(node_at("a"), ask, now).rechecked.empty());
}

TEST_F(trust_rules, replicas_of_a_former_master_are_asked) {
    fail_over_to_bob();
    EXPECT_FALSE(hears("ann", "a", {{"ann", "a", 1}, {"bob", "n", 1}}));
    EXPECT_NE(book.find(address_at("n")), no_node);
}

TEST_F(trust_rules, without_epochs_the_old_master_is_refused_for_a_short_time) {
    node_answer old = answer_of("ann", "a", {{"ann", "a"}, {"bob", "b"}});
    old.members.clear();
    map.on_answer(old, now);
    map.on_refusal(node_at("a"), {wire::refusal::kind::moved, 0, address_at("b"), ""}, now);
    map.begin_round(random, now);
    EXPECT_NE(map.on_answer(old, now).refusal, "");
    EXPECT_EQ(map.on_answer(old, now + outdated_for).refusal, "");
}

TEST_F(trust_rules, without_epochs_a_failover_that_a_round_has_shown_is_protected_too) {
    node_answer old = answer_of("ann", "a", {{"ann", "a"}, {"bob", "b"}});
    node_answer newer = answer_of("bob", "b", {{"bob", "b"}, {"ann", "a"}});
    old.members.clear();
    newer.members.clear();
    map.on_answer(old, now);
    EXPECT_EQ(map.on_answer(newer, now).refusal, "");
    EXPECT_NE(map.on_answer(old, now + outdated_for - 1).refusal, "");
    EXPECT_EQ(map.on_answer(old, now + outdated_for).refusal, "");
}

TEST_F(trust_rules, epochs_that_are_all_0_count_as_no_epochs) {
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 0}, {"bob", "b", 0}}));
    EXPECT_TRUE(hears("bob", "b", {{"bob", "b", 0}, {"ann", "a", 0}}));
    now += outdated_for - 1;
    EXPECT_FALSE(hears("ann", "a", {{"ann", "a", 0}, {"bob", "b", 0}}));
    EXPECT_TRUE(pays("bob", "b"));
    now += 1;
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 0}, {"bob", "b", 0}}));
}

// ---- Rule 2

TEST_F(trust_rules, master_at_a_new_address_needs_all_replicas_that_it_lists) {
    uptime = 119 * second;
    connected_replicas = 1;
    EXPECT_TRUE(hears("ann", "n", {{"ann", "n", 1}, {"bob", ""}, {"cyd", "c"}}));
    EXPECT_FALSE(pays("ann", "n"));
    EXPECT_TRUE(hears("ann", "n", {{"ann", "n", 1}, {"bob", ""}, {"cyd", "c"}}));
    EXPECT_FALSE(pays("ann", "n")) << "although its address is known by now";
    connected_replicas = 2;
    EXPECT_TRUE(hears("ann", "n", {{"ann", "n", 1}, {"bob", "b"}, {"cyd", "c"}}));
    EXPECT_TRUE(pays("ann", "n"));
}

TEST_F(trust_rules, another_node_confirms_only_after_two_minutes) {
    uptime = 119 * second;
    connected_replicas = 1;
    EXPECT_TRUE(hears("bob", "b", {{"ann", "n", 1}, {"bob", "b"}}));
    EXPECT_FALSE(pays("ann", "n"));
    uptime = 120 * second;
    EXPECT_TRUE(hears("bob", "b", {{"ann", "n", 1}, {"bob", "b"}}));
    EXPECT_TRUE(pays("ann", "n"));
}

TEST_F(trust_rules, master_needs_no_confirmation_at_its_known_address_or_without_info) {
    uptime = 0;
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 1}, {"bob", ""}}));
    EXPECT_TRUE(pays("ann", "a"));
    uptime.reset();
    EXPECT_TRUE(hears("ann", "n", {{"ann", "n", 1}, {"bob", ""}}));
    EXPECT_TRUE(pays("ann", "n"));
}

TEST_F(trust_rules, previous_master_is_no_missing_replica_in_a_rolling_restart) {
    now += 100 * second;
    map.on_reply(node_at("a"), now - 5 * second);
    uptime = 6 * second;
    EXPECT_TRUE(hears("bob", "n", {{"bob", "n", 2}, {"ann", ""}}));
    EXPECT_TRUE(pays("bob", "n"));
}

// Ann may have taken over again before all nodes restarted.
TEST_F(trust_rules, previous_master_is_missing_if_its_last_reply_is_older_than_the_new_master) {
    now += 100 * second;
    map.on_reply(node_at("a"), now - 5 * second);
    for (nanos since_start = 5 * second; since_start < 8 * second; since_start += second, now += second) {
        uptime = since_start;
        EXPECT_TRUE(hears("bob", "n", {{"bob", "n", 2}, {"ann", ""}}));
        EXPECT_FALSE(pays("bob", "n"));
    }
    EXPECT_NE(map.why_untrusted(node_at("n")).find("its replica ann is missing"), std::string::npos);
}

TEST_F(trust_rules, other_loops_are_told_of_a_successor_once_it_is_confirmed) {
    uptime = 0;
    EXPECT_TRUE(hears("bob", "n", {{"bob", "n", 2}, {"cyd", ""}, {"ann", "", 1, false}}));
    ASSERT_EQ(judged.change.failovers.size(), 1U);
    EXPECT_FALSE(judged.change.failovers[0].tells_other_loops);
    connected_replicas = 1;
    EXPECT_TRUE(hears("bob", "n", {{"bob", "n", 2}, {"cyd", "c"}, {"ann", "", 1, false}}));
    ASSERT_EQ(judged.change.failovers.size(), 1U);
    EXPECT_TRUE(judged.change.failovers[0].tells_other_loops);
    EXPECT_FALSE(judged.change.failovers[0].is_new);
    EXPECT_TRUE(hears("bob", "n", {{"bob", "n", 2}, {"cyd", "c"}, {"ann", "", 1, false}}));
    EXPECT_TRUE(judged.change.failovers.empty());
}

// ---- Rule 3

TEST_F(trust_rules, another_cluster_does_not_count_while_a_master_may_run) {
    map.begin_round(random, now);
    now += 1000 * second;
    EXPECT_FALSE(hears("eve", "url", {{"eve", "e", 9}}));
    EXPECT_TRUE(pays("ann", "a"));
}

TEST_F(trust_rules, another_cluster_counts_after_ten_seconds_and_only_at_the_users_address) {
    lose_master();
    now += 9 * second;
    EXPECT_FALSE(hears("eve", "url", {{"eve", "e", 1}}));
    now += second;
    EXPECT_FALSE(hears("eve", "e", {{"eve", "e", 9}}));
    EXPECT_TRUE(hears("eve", "url", {{"eve", "e", 1}}));
    EXPECT_TRUE(pays("eve", "e"));
}

TEST_F(trust_rules, successor_that_has_forgotten_the_master_counts_at_once) {
    lose_master();
    EXPECT_FALSE(hears("bob", "b", {{"bob", "b", 0}}));
    EXPECT_TRUE(hears("bob", "b", {{"bob", "b", 1}})) << "some services report equal epochs";
}

TEST_F(trust_rules, unknown_successor_counts_at_once_at_the_only_address_of_the_url) {
    lose_master();
    address_book one_url = book;
    book.add_from_url(address_at("b"));
    EXPECT_FALSE(hears("eve", "url", {{"eve", "e", 2}}));
    book = one_url;
    EXPECT_TRUE(hears("eve", "url", {{"eve", "e", 2}}));
}

TEST_F(trust_rules, answer_that_lists_a_master_which_was_replaced_in_place_is_not_foreign) {
    report("a", "a", {"ann", 1, "", 0, address_at("url")});
    EXPECT_TRUE(hears("bob", "b", {{"ann", "a", 1}, {"bob", "b"}}));
}

TEST_F(trust_rules, removed_node_does_not_count_although_it_lists_the_master) {
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 1}}));
    lose_master();
    EXPECT_FALSE(hears("bob", "b", {{"bob", "b", 2}, {"ann", "", 1, false}}));
    EXPECT_NE(judged.refusal.find("was removed"), std::string::npos);
}

TEST_F(trust_rules, reply_of_a_master_without_slots_does_not_end_the_search) {
    map.begin_round(random, now);
    node_answer empty = answer_of("ann", "a", {{"ann", "a", 1}});
    empty.ranges.clear();
    EXPECT_NE(map.on_answer(empty, now).refusal, "");
    map.on_success(node_at("a"), now + second);
    EXPECT_EQ(map.view().searching_since, now);
}

// ---- Rule 4

TEST_F(trust_rules, connection_must_lead_to_the_listed_node) {
    EXPECT_FALSE(pays("bob", "a"));
    EXPECT_FALSE(pays("eve", "a"));
    EXPECT_FALSE(pays("", "a"));
    EXPECT_EQ(map.refusals().size(), 1U);
    EXPECT_TRUE(pays("ann", "a"));
    EXPECT_TRUE(map.refusals().empty());
    EXPECT_TRUE(map.on_connection(node_at("a"), std::nullopt)) << "without CLUSTER MYID";
}

TEST_F(trust_rules, host_name_may_lead_to_a_new_node_but_to_no_other_member) {
    EXPECT_TRUE(map.on_connection(node_at("url"), "eve"));
    EXPECT_FALSE(map.on_connection(node_at("url"), "bob"));
}

// ---- Reports of other event loops

TEST_F(trust_rules, reported_successor_is_known_by_its_id_and_epoch) {
    report("a", "b", {"ann", 1, "bob", 2});
    report("b", "n", {"bob", 2, "ann", 3});
    EXPECT_FALSE(pays("bob", "n"));
    EXPECT_TRUE(pays("ann", "n"));
    EXPECT_FALSE(hears("bob", "b", {{"bob", "b", 2}, {"ann", "a", 2}}));
}

TEST_F(trust_rules, report_is_ignored_after_a_failback) {
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 3}, {"bob", "b", 3}}));
    EXPECT_TRUE(report("a", "b", {"ann", 1, "bob", 2}).failovers.empty());
    EXPECT_TRUE(pays("ann", "a"));
}

// Ann's epoch has risen when it imported a slot, which the reporting loop has missed.
TEST_F(trust_rules, report_counts_if_its_successor_is_newer_than_the_known_master) {
    EXPECT_TRUE(hears("ann", "a", {{"ann", "a", 3}, {"bob", "b", 3}}));
    report("a", "b", {"ann", 1, "bob", 4});
    EXPECT_TRUE(pays("bob", "b"));
}

TEST_F(trust_rules, report_finds_a_master_that_has_moved_but_not_in_a_copy_of_the_cluster) {
    report("x", "y", {"ann", 1, "bob", 2});
    EXPECT_TRUE(pays("ann", "a"));
    report("x", "b", {"ann", 1, "bob", 2});
    EXPECT_TRUE(pays("bob", "b"));
}

// Slot 1 has migrated from Ann to Dan. Then Bob has taken over from Dan, and Cyd has replaced Bob.
TEST_F(trust_rules, report_of_a_slot_that_has_migrated_does_not_stop_the_client) {
    const std::vector<told_node> members{{"ann", "a", 1}, {"dan", "", 0, false}, {"bob", "", 0, false}};
    EXPECT_EQ(two_slots.on_answer(answer_with("ann", members, {"ann", "a"}), now).refusal, "");
    const failover_nodes nodes{"dan", 2, "bob", 3, address_at("url"), 1};
    two_slots.on_reported_failover({address_at("d"), address_at("b"), now, nodes}, now);
    EXPECT_EQ(two_slots.view().slots[1], node_at("b"));
    two_slots.begin_round(random, now);
    two_slots.on_no_answer(node_at("b"), now);
    now += 10 * second;  // rule 3, because the answer lists no known master
    EXPECT_EQ(two_slots.on_answer(answer_with("ann", {{"ann", "a", 1}}, {"cyd", "c", 4}), now).refusal, "");
    EXPECT_EQ(two_slots.view().slots, (std::vector{node_at("a"), node_at("c")}));
}

TEST_F(trust_rules, report_of_another_deployment_at_the_masters_address_is_ignored) {
    report("a", "y", {"eve", 5, "fay", 6, address_at("other")});
    report("a", "y", {});  // of Sentinels
    EXPECT_TRUE(pays("ann", "a"));
}

// ---- The order of a round

// Bob may have taken over while the client was idle.
TEST_F(trust_rules, replica_is_asked_before_another_cluster_counts) {
    lose_master();
    map.on_no_answer(node_at("b"), now);
    EXPECT_FALSE(hears("eve", "url", {{"eve", "e", 1}}));
    now += 12 * second;
    EXPECT_EQ(map.begin_round(random, now), (std::vector{node_at("a"), node_at("b"), node_at("url")}));
}

TEST_F(trust_rules, node_that_has_not_answered_is_asked_last_for_a_while) {
    map.on_no_answer(node_at("a"), now);
    now += 5 * second;
    EXPECT_EQ(map.begin_round(random, now), (std::vector{node_at("b"), node_at("url"), node_at("a")}));
    now += 60 * second;
    EXPECT_EQ(map.begin_round(random, now).back(), node_at("url"));
}

}  // namespace
}  // namespace redislock::engine
