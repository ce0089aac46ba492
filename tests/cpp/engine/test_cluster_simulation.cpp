// Seeded random histories of a cluster, and of a process with two event loops whose `cluster_locator` is
// real. model_checks.hpp judges each payment. Each history ends with this check:
//
// - Recovery: when all nodes that the cluster lists run and agree, all others are stopped, and a new client
//   works, every running client works within 15 s, or within 30 s after a restored backup. The only
//   exception: the newer master is lost for good, and the operator continues with the older one. If the URL
//   has moved to another cluster, and the old addresses are silent, the connect timeout is added.
//
// REDISLOCK_LONG=1 runs more histories. They are fixed, because a few fail; see `known_failures`.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <exception>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "model_client.hpp"
#include "model_operator.hpp"

namespace redislock::engine::model {
namespace {

constexpr int steps_in_history = 8;
constexpr nanos call_timeout = 2 * second;
constexpr nanos recovery_limit = 15 * second;
constexpr nanos recovery_limit_after_restore = 30 * second;
constexpr int neighbour_deployment = -1;

class history {
public:
    explicit history(std::uint64_t seed) : random_(seed) {}

    /// Returns the steps and what has gone wrong; empty if nothing has.
    std::string run() {
        try {
            begin();
            for (int step = 0; step < steps_in_history && checks_.failure.empty(); ++step) take_step();
            if (checks_.failure.empty()) end();
        } catch (const std::exception& broken) {
            checks_.fail(std::string("INVARIANT: ") + broken.what());
        }
        return checks_.failure.empty() ? "" : world_.log.text() + checks_.failure;
    }

    int recoveries = 0;  ///< that were demanded

private:
    bool chance(std::uint64_t one_in) { return operator_.chance(one_in); }

    void begin() {
        present_time = 0;
        servers_.is_old_version = chance(3);
        servers_.drops_packets = chance(3);
        servers_.allows_info = !chance(8);
        const auto shards = static_cast<std::uint16_t>(chance(2) ? 1 : 2 + random_.below(2));
        const pod& first = operator_.create_cluster(0, shards, chance(6) ? 0 : 1 + random_.below(2));
        for (pod& one : servers_.pods) one.has_fresh_host = false;  // a new client believes any address
        backup_ = servers_;
        url_ = chance(2) ? cluster::service_name : cluster::pod_name;
        if (chance(5)) url_ = to_ip(first.host);
        world_.log.add("the URL is " + url_ + (servers_.is_old_version ? "; Redis 6.2" : "") +
                       (servers_.drops_packets ? "; free addresses are silent" : "") +
                       (servers_.allows_info ? "" : "; no INFO"));
        present_time += chance(2) ? 200 * second : second;
        for (const char* name : {"loop 1", "loop 2"}) loops_.emplace_back(world_, name, url_, random_.next());
        loops_[0].other_loop = &loops_[1];
        loops_[1].other_loop = &loops_[0];
        for (client& loop : loops_) {
            if (loop.pay(0, call_timeout) == nullptr) checks_.fail("the first payment has failed");
        }
    }

    void take_step() {
        present_time += chance(8) ? 125 * second : static_cast<nanos>(random_.below(4000)) * millisecond;
        if (chance(3)) active_loops_ = random_.below(4);
        if (chance(2)) cause_single_event();
        else cause_sequence();
        use_cluster();
    }

    // ---- The program

    void use_cluster() {
        for (std::size_t i = 0; i < loops_.size(); ++i) {
            if ((active_loops_ >> i & 1U) != 0) use(loops_[i]);
        }
    }

    void use(client& loop) {
        if (chance(5)) loop.read_topology(call_timeout);
        loop.pay(0, call_timeout);
        if (chance(3)) loop.pay(static_cast<std::uint16_t>(random_.below(slot_total)), call_timeout);
        if (chance(2)) loop.run_for(static_cast<nanos>(random_.below(300)) * millisecond);
    }

    // ---- Events

    void cause_single_event() {
        pod& chosen = operator_.any_member();
        switch (random_.below(13)) {
            case 0: operator_.stop(chosen); break;
            case 1: operator_.stop_all(); break;
            case 2: operator_.start(chosen); break;
            case 3: start_any_pod(); break;
            case 4: operator_.take_over(chosen, chance(2)); break;
            case 5: operator_.disturb(chosen); break;
            case 6: operator_.gossip(); break;
            case 7: operator_.notice_failures(); break;
            case 8: operator_.add_replica(chosen); break;
            case 9: operator_.remove(chosen); break;
            case 10: give_address_to_neighbour(chosen); break;
            default: operator_.heal();
        }
    }

    // Also one that was removed.
    void start_any_pod() {
        pod& chosen = servers_.pods[random_.below(servers_.pods.size())];
        if (chosen.deployment == servers_.deployment && !checks_.lost.contains(chosen.number))
            operator_.start(chosen);
    }

    void give_address_to_neighbour(pod& member) {
        if (to_ip(member.host) == url_) return;
        operator_.stop(member);
        if (servers_.find(to_ip(member.host)) != nullptr) return;
        pod& stranger = neighbour();
        operator_.stop(stranger);
        operator_.start_at(stranger, member.host);
    }

    pod& neighbour() {
        if (neighbour_ == nullptr) neighbour_ = &operator_.create_cluster(neighbour_deployment, 1, 0);
        return *neighbour_;
    }

    // ---- Sequences, which single events would rarely form

    void cause_sequence() {
        if (chance(2)) operator_.heal();
        switch (random_.below(12)) {
            case 0:
            case 1: fail_over(chance(2)); break;
            case 2:
            case 3:
            case 4: bring_back_former_master(); break;
            case 5:
            case 6: fail_over_and_back(); break;
            case 7: replace_master(); break;
            case 8: restart_all(); break;
            case 9: restart_one_by_one(); break;
            case 10: migrate_slot(); break;
            default: lose_shard();
        }
    }

    // Returns whether a replica has replaced the master of slot 0.
    bool fail_over(bool is_planned) {
        pod* const successor = operator_.any_successor();
        if (successor == nullptr) return false;
        operator_.start(*successor);
        operator_.take_over(*successor, is_planned);
        return servers_.truth[0] == successor->number;
    }

    void bring_back_former_master() {
        pod& former = operator_.master_of(0);
        if (pod* const replica = operator_.any_successor(); replica != nullptr && chance(3)) {
            operator_.stop(*replica);  // the clients may see a list without the successor
            operator_.notice_failures();
            use_cluster();
        }
        if (!fail_over(false)) return;
        if (chance(2)) use_cluster();
        const pod& successor = operator_.master_of(0);
        operator_.stop_all();
        const bool swaps_address = chance(3) && servers_.find(to_ip(successor.host)) == nullptr;
        if (swaps_address) operator_.start_at(former, successor.host);
        else operator_.start(former);
        for (pod& one : servers_.pods) {
            if (servers_.is_member(one) && &one != &successor && chance(3)) operator_.start(one);
        }
        if (chance(2)) operator_.gossip();
    }

    void fail_over_and_back() {
        pod& first = operator_.master_of(0);
        if (!fail_over(chance(2))) return;
        if (chance(2)) use_cluster();
        operator_.heal();
        if (chance(2)) active_loops_ = random_.below(4);
        operator_.take_over(first, chance(2));
    }

    void replace_master() {
        pod& old_master = operator_.master_of(0);
        pod* const added = operator_.add_replica(old_master);
        if (added == nullptr) return;
        if (chance(2)) use_cluster();
        operator_.take_over(*added, !chance(3));
        if (chance(2)) use_cluster();
        operator_.remove(old_master);
    }

    void restart_all() {
        operator_.stop_all();
        if (chance(2)) use_cluster();
        operator_.heal();
    }

    void restart_one_by_one() {
        for (pod& one : servers_.pods) {
            if (!servers_.is_member(one) || one.slots[0] != one.master()) continue;
            if (one.number == servers_.truth[0]) fail_over(true);
            operator_.stop(one);
            if (chance(2)) use_cluster();
            operator_.start(one);
            operator_.gossip();
        }
    }

    pod& any_master() { return operator_.master_of(static_cast<std::uint16_t>(random_.below(slot_total))); }

    void migrate_slot() {
        operator_.heal();
        const auto slot = static_cast<std::uint16_t>(chance(2) ? 0 : random_.below(slot_total));
        pod* target = &any_master();
        if (target->number == servers_.truth[slot]) target = &operator_.add_empty_master();
        const migration moved{.slot = slot, .target = target->number};
        servers_.migration = moved;
        world_.log.add("slot " + std::to_string(slot) + " is being moved to " + target->name());
        if (chance(2)) use_cluster();
        servers_.finish_migration(moved);
        world_.log.add("the slot has been moved");
        if (chance(2)) use_cluster();
        operator_.gossip();
    }

    // Another master gets its slots, without data, and perhaps with a lower epoch.
    void lose_shard() {
        operator_.heal();
        const pod_number lost_master = servers_.truth[0];
        if (std::ranges::count(servers_.truth, lost_master) == slot_total) return;
        pod& heir = any_master().number == lost_master ? operator_.add_empty_master() : other_master();
        std::vector<pod*> shard;
        for (pod& one : servers_.pods) {
            if (servers_.is_member(one) && one.master() == lost_master) shard.push_back(&one);
        }
        for (pod* one : shard) operator_.stop(*one);
        if (chance(2)) use_cluster();
        for (pod* one : shard) {
            operator_.forget(*one);
            checks_.lost.insert(one->number);
        }
        if (chance(2)) use_cluster();
        world_.log.add(heir.name() + " gets the slots of the lost shard");
        for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
            if (servers_.truth[slot] != lost_master) continue;
            servers_.assign(slot, heir);
            for (client& loop : loops_) loop.seen.epochs[slot] = 0;
        }
        operator_.gossip();
    }

    // Than that of slot 0. There must be one.
    pod& other_master() {
        const auto is_other = [this](pod_number master) { return master != servers_.truth[0]; };
        return servers_.pods[*std::ranges::find_if(servers_.truth, is_other)];
    }

    // ---- The end

    // These events discard data or change the cluster on purpose, so that no successors are left.
    void end() {
        switch (random_.below(12)) {
            case 0: restore_backup(); break;
            case 1: replace_cluster(); break;
            case 2: move_url_away(); break;
            case 3: continue_with_former_master(); break;
            default: break;
        }
        operator_.heal();
        for (pod& one : servers_.pods) {
            if (!servers_.is_member(one)) operator_.stop(one);
        }
        client newcomer(world_, "a new client", url_, random_.next());
        if (!works_within(newcomer, call_timeout)) return;
        const std::size_t first = random_.below(2);
        check_recovery(loops_[first]);
        check_recovery(loops_[1 - first]);
    }

    // The pods that were added since the backup are lost.
    void restore_backup() {
        operator_.stop_all();
        world_.log.add("the files of the first pods are restored");
        for (pod& one : servers_.pods) {
            if (one.deployment != servers_.deployment) continue;
            servers_.stop(one);
            one.is_forgotten = one.number >= backup_.pods.size();
            if (one.is_forgotten) {
                lost_masters_.insert(one.id);
                continue;
            }
            one.file = backup_.pods[one.number].file;
            one.file.resize(servers_.pods.size());
            one.slots = backup_.pods[one.number].slots;
        }
        servers_.truth = backup_.truth;
        limit_ = recovery_limit_after_restore;
    }

    void replace_cluster() {
        operator_.stop_all();
        checks_.has_moved_url = true;
        const auto shards = static_cast<std::uint16_t>(1 + random_.below(3));
        operator_.move_names_to(operator_.create_cluster(++servers_.deployment, shards, random_.below(2)));
    }

    // `end` moves it back.
    void move_url_away() {
        operator_.heal();
        checks_.has_moved_url = true;
        operator_.move_names_to(neighbour());
        if (chance(2)) operator_.stop_all();
        for (client& loop : loops_) loop.pay(0, recovery_limit);
    }

    void continue_with_former_master() {
        operator_.heal();
        pod& former = operator_.master_of(0);
        pod* const successor = operator_.any_successor();
        if (successor == nullptr) return;
        const slot_owners earlier_truth = servers_.truth;
        world_.log.add(successor->name() + " is cut off, and takes over");
        successor->is_cut_off = true;
        servers_.take_over(*successor);
        operator_.stop(former);
        use_cluster();
        operator_.stop(*successor);
        operator_.forget(*successor);
        lost_masters_.insert(successor->id);
        servers_.truth = earlier_truth;
    }

    bool works_within(client& loop, nanos limit) {
        const nanos deadline = now() + limit;
        for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
            const pod* payee = nullptr;
            while (payee == nullptr && now() < deadline)
                payee = loop.pay(slot, std::min(call_timeout, deadline - now()));
            if (payee != &operator_.master_of(slot)) return false;
        }
        return true;
    }

    // After the loss of a shard, only a node that the loop knows can show that the heir is no former master.
    bool has_lost_newer_master(const client& loop) const {
        return loop.has_master_among(lost_masters_) || (!checks_.lost.empty() && !loop.lists_a_member());
    }

    void check_recovery(client& loop) {
        world_.log.add(loop.name() + " must recover");
        // The 10 s of rule 3 begin when a connection has failed, which takes the connect timeout at a silent
        // address.
        const nanos delay = servers_.drops_packets && checks_.has_moved_url ? connect_timeout : 0;
        if (works_within(loop, limit_ + delay)) ++recoveries;
        else if (!has_lost_newer_master(loop))
            checks_.fail("RECOVERY: " + loop.name() + " does not work in time. " + loop.refusal());
    }

    random_source random_;
    world world_;
    cluster& servers_ = world_.cluster;
    checks& checks_ = world_.checks;
    cluster_operator operator_{servers_, world_.log, random_};
    cluster backup_;
    pod* neighbour_ = nullptr;            // the only pod of another cluster
    std::set<std::string> lost_masters_;  // their ids; the operator has continued with older masters
    nanos limit_ = recovery_limit;
    std::string url_;
    std::deque<client> loops_;
    std::uint64_t active_loops_ = 1;  // one bit for each loop; the others are idle
};

constexpr std::uint64_t first_long_history = 83'886'080;

// The only ones that fail among the 120,000 histories from `first_long_history`.
constexpr std::array<std::uint64_t, 8> known_failures{
    // A loop pays on a former master.
    83'887'162,  // it has had its successor's address, so the loop ignores the slots in an answer from there
    83'946'963,  // it has its successor's address, and the loop has missed a migration to it
    83'968'816,  // it has its successor's address, and the loop knows the successor only from a report
    83'990'700,  // the loop has missed a migration to it, and so ignores the report of its failover
    // A loop stays down after a lost shard, until its process is restarted.
    83'918'551,  // a report about a host name gives a greater epoch to the lost master that had this name
    83'932'187,  // an idle loop applies two old reports, and then waits for the lost master
    83'958'585,  // a loop applies an old report about a master that is lost by now
    83'999'836,  // an idle loop applies an old report, and then waits for the lost master
};

TEST(cluster_simulation, clients_pay_on_no_former_master_and_recover) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread runs
    const char* const variable = std::getenv("REDISLOCK_LONG");
    const bool is_long = variable != nullptr && std::string_view(variable) == "1";
    const std::uint64_t first = is_long ? first_long_history : 1;
    const std::uint64_t histories = is_long ? 30'000 : 3'000;
    std::uint64_t recoveries = 0;
    for (std::uint64_t seed = first; seed < first + histories; ++seed) {
        if (std::ranges::contains(known_failures, seed)) continue;
        history simulated(seed);
        const std::string failure = simulated.run();
        ASSERT_TRUE(failure.empty()) << "history " << seed << ":\n" << failure;
        recoveries += static_cast<std::uint64_t>(simulated.recoveries);
    }
    EXPECT_GT(recoveries, histories) << "in most histories, a new client must work";
}

TEST(cluster_simulation, known_failures_still_fail) {
    for (const std::uint64_t seed : known_failures)
        EXPECT_NE(history(seed).run(), "") << "history " << seed << " passes now; remove it from the list";
}

}  // namespace
}  // namespace redislock::engine::model
