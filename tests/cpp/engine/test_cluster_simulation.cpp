// Seeded random histories of a cluster, with a client whose `cluster_map` is real. Two properties are
// checked:
//
// - Safety: a running client does not turn to a former master, so it never pays there after it has seen the
//   successor. It may stay with a master whose replacement it has missed, but not if it has refused the
//   successor's answer.
//   Its exceptions depend on whom the client trusts, so a refused answer and a name must not widen that.
// - Recovery: when the cluster is healthy again, the client finds each master.
//
// Each exception is a named condition here, and is stated in docs/reference/guarantees-servers.md.
// REDISLOCK_LONG=1 runs more histories, which REDISLOCK_SEED chooses.
#include <gtest/gtest.h>

#include <cstdlib>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "model_client.hpp"

namespace redislock::engine {
namespace {

using pod = model_cluster::pod;
using evidence = model_client::evidence;

class history {
public:
    explicit history(std::uint64_t seed) : random_(seed), cluster_(chance(2) ? 1 : 3, chance(4)) {
        const bool adds_replicas_later = chance(5);
        if (!adds_replicas_later) add_replicas();
        std::vector<std::string> url{model_client::service};
        has_name_ = !chance(4);
        if (!has_name_) url = {cluster_.pods.front().host};
        client_.emplace(cluster_, url, random_);
        client_->knows_ids = !chance(4);
        client_->is_dual_stack = chance(4);
        client_->on_evidence = [this](const evidence& told, bool is_accepted) {
            on_evidence(told, is_accepted);
        };
        log(std::to_string(cluster_.truth.size()) + " shards; URL " + url.front() +
            (client_->knows_ids ? "" : "; no CLUSTER MYID") + (client_->is_dual_stack ? "; dual stack" : ""));
        shards_.resize(cluster_.truth.size());
        pay_everywhere();
        if (adds_replicas_later) add_replicas();
    }

    /// Returns what has gone wrong, step by step; empty if nothing has.
    std::string run() {
        for (int step = 0; step < 14 && !has_ended(); ++step) {
            client_->now += static_cast<nanos>(random_.below(4)) * second;
            change_cluster();
            if (chance(6)) is_idle_ = !is_idle_;
            if (!is_idle_) act();
        }
        if (!has_ended()) check_recovery();
        return failure_.empty() ? "" : steps_ + failure_;
    }

    /// How often each exception has excused the client, and how often it needed none.
    static inline std::map<std::string, int> counts;

private:
    // What the test knows of the client, independently of the map.
    struct shard_record {
        node_number node = no_node;                 // that the client takes for the master
        int newest_epoch = 0;                       // of a master on which it has paid
        std::size_t most_replicas = 0;              // that it has seen together
        std::string master_id;                      // that the client expects there
        std::map<std::string, std::string> listed;  // the ids in the last accepted answer, by host
        std::set<std::string> ever_listed;
        std::set<std::pair<std::string, std::string>> addresses;  // each id with each host that it has had
        std::set<std::string>
            replaced;  // masters whose replacement it has noticed, and that it has not seen since
        bool has_turned_to_former = false;
        bool has_refused_successor =
            false;                    // of a failed master, and nothing has spoken for the master since
        bool shares_address = false;  // the master with a replica, in the last accepted answer

        // A replica that shares the master's address remains unknown.
        void add(const wire::listed_node& one) {
            if (id_at(one.address.host) == master_id && one.id != master_id) return;
            listed[one.address.host] = one.id;
            ever_listed.insert(one.id);
            addresses.insert({one.id, one.address.host});
            replaced.erase(one.id);
        }
        bool has_listed(const std::string& id) const {
            return std::any_of(listed.begin(), listed.end(),
                               [&](const auto& entry) { return entry.second == id; });
        }
        std::string id_at(const std::string& host) const {
            return listed.contains(host) ? listed.at(host) : "";
        }
    };

    // After an exception, the client knows the wrong master, so nothing more can be expected of it.
    bool has_ended() const { return !failure_.empty() || is_excused_; }
    void note_exception(std::string_view excuse) {
        if (!std::exchange(is_excused_, true)) ++counts["loss: " + std::string(excuse)];
    }

    bool chance(std::uint64_t one_in) { return random_.below(one_in) == 0; }
    void log(const std::string& step) { steps_ += step + "\n"; }
    static std::string name(const pod& one) { return one.id + " at " + one.host; }

    // ---- The cluster

    void add_replicas() {
        const std::uint64_t replicas = random_.below(3);
        for (std::size_t shard = 0; shard < cluster_.truth.size(); ++shard) {
            for (std::uint64_t i = 0; i < replicas; ++i) cluster_.add_pod(shard);
        }
        log("each shard gets " + std::to_string(replicas) + " replicas");
    }

    // Most events concern the first shard, so that they meet.
    pod& any_pod() {
        for (;;) {
            pod& chosen = cluster_.pods[random_.below(cluster_.pods.size())];
            if (!chosen.is_removed && (chosen.shard == 0 || chance(6))) return chosen;
        }
    }

    void change_cluster() {
        pod& chosen = any_pod();
        switch (random_.below(14)) {
            case 0: stop(chosen); break;
            case 1: stop_all(); break;
            case 2:
            case 3:
            case 4: start(chosen); break;
            case 5:
            case 6: take_over(chosen); break;
            case 7: disturb(chosen); break;
            case 8: gossip(); break;
            case 9: notice_failures(); break;
            case 11:
            case 12: bring_back_former_master(chosen); break;
            case 10: heal(); break;
            default: replace_replica(chosen);
        }
    }

    // The most dangerous sequence, which single events would rarely form.
    void bring_back_former_master(pod& successor) {
        pod& former = cluster_.pods[cluster_.truth[successor.shard].master];
        if (&former == &successor) return;
        if (chance(2)) {  // the client sees a list without the successor
            stop(successor);
            notice_failures();
            client_->read_slots();
        }
        stop(former);
        start(successor);
        take_over(successor);
        if (chance(2)) act();
        stop_all();
        start(former);
        for (pod& each : cluster_.pods) {
            if (&each != &successor && each.shard == former.shard && chance(2)) start(each);
        }
    }

    void gossip() {
        log("gossip");
        cluster_.gossip();
    }

    void notice_failures() {
        log("the timeouts expire");
        cluster_.notice_failures();
    }

    void stop_all() {
        for (pod& each : cluster_.pods) stop(each);
    }

    void stop(pod& stopped) {
        if (stopped.runs) log(name(stopped) + " stops");
        cluster_.stop(stopped);
    }

    void start(pod& started) {
        if (started.runs || started.is_removed) return;
        pod& other = any_pod();
        if (!other.runs && chance(4)) std::swap(started.host, other.host);
        else if (!chance(4)) started.host = cluster_.new_host();
        const bool uses_backup = chance(10);
        if (uses_backup) started.file = started.backup;
        started.has_old_file = started.has_old_file || uses_backup;
        started.runs = true;
        log(name(started) + " starts" + (uses_backup ? " from an old file" : ""));
        if (chance(2)) gossip();
    }

    void disturb(pod& chosen) {
        if (!chosen.runs) return;
        bool& fault = chance(2) ? chosen.is_stalled : chosen.is_cut_off;
        fault = !fault;
        log(name(chosen) + (chosen.is_stalled ? " is stalled" : " runs") +
            (chosen.is_cut_off ? ", cut off" : ""));
    }

    void take_over(pod& replica) {
        pod& master = cluster_.pods[cluster_.truth[replica.shard].master];
        if (!replica.answers() || cluster_.master_of(replica) != cluster_.number_of(master) ||
            &master == &replica)
            return;
        if (cluster_.reaches(master, replica) && !chance(3)) stop(master);
        const bool is_planned = cluster_.reaches(master, replica);
        cluster_.take_over(replica);
        log(name(replica) + " takes over" + (is_planned ? ", planned" : ""));
        if (is_planned) cluster_.gossip();
    }

    void heal() {
        for (pod& each : cluster_.pods) {
            each.is_stalled = each.is_cut_off = false;
            if (each.runs || each.is_removed) continue;
            each.host = chance(2) ? each.host : cluster_.new_host();
            each.runs = true;
            log(name(each) + " starts");
        }
        // A failover is lost if the only pod that knew of it has started from an old file.
        for (std::size_t shard = 0; shard < cluster_.truth.size(); ++shard)
            cluster_.pods[cluster_.truth[shard].master].file.reigns[shard] = cluster_.truth[shard];
        log("the cluster is healthy");
        cluster_.gossip();
    }

    void replace_replica(const pod& chosen) {
        const std::size_t number = cluster_.number_of(chosen);
        const std::size_t shard = chosen.shard;
        heal();
        if (cluster_.truth[shard].master != number && chance(2)) {
            log(name(chosen) + " is removed");
            cluster_.remove(cluster_.pods[number]);
        }
        if (cluster_.replicas_in(shard) >= 2 || chance(2)) return;
        cluster_.add_pod(shard);
        log(name(cluster_.pods.back()) + " is added to shard " + std::to_string(shard));
    }

    // ---- Safety

    void act() {
        if (chance(3)) client_->read_slots();
        if (chance(2)) client_->ask_for_replicas();
        pay_everywhere();
    }

    void pay_everywhere() {
        for (std::size_t shard = 0; shard < shards_.size() && !has_ended(); ++shard) {
            const pod* const paid = client_->pay(shard);
            if (paid == nullptr) continue;
            if (shard == 0) log("  the client pays on " + name(*paid));
            if (cluster_.is_former_master(*paid)) check_loss(*paid, shards_[shard]);
            shards_[shard].newest_epoch =
                std::max(shards_[shard].newest_epoch, paid->file.reigns[shard].epoch);
        }
    }

    void check_loss(const pod& former, const shard_record& record) {
        if (record.has_refused_successor && former.id == record.master_id && !is_excused_)
            failure_ = "LOSS: the client has refused the successor, and has paid on " + name(former);
        const bool has_seen_successor = former.file.reigns[former.shard].epoch < record.newest_epoch;
        if (!has_seen_successor && !record.has_turned_to_former) return;
        if (is_excused_) return;
        const std::string_view excuse = record.has_turned_to_former ? "" : excuse_for_address(former, record);
        if (excuse.empty()) failure_ = "LOSS: the client has paid on the former master " + name(former);
        else note_exception(excuse);
    }

    void on_evidence(const evidence& told, bool is_accepted) {
        const char* const kinds[] = {"CLUSTER SLOTS", "ROLE", "MOVED", "about its replicas"};
        log("  " + name(told.source) + " answers " + kinds[static_cast<int>(told.kind)] +
            (is_accepted ? "" : ": refused"));
        const bool is_unexpected = told.kind == evidence::kind::role &&
                                   told.source.id != shards_[told.source.shard].id_at(told.source.host);
        if (!client_->knows_ids && (is_unexpected || has_address_of_another(told.source)))
            has_mistaken_node_ = true;
        has_heard_old_file_ = has_heard_old_file_ || told.source.has_old_file;
        const std::size_t earlier_nodes = std::exchange(known_nodes_, client_->addresses().size());
        if (!is_accepted && known_nodes_ > earlier_nodes)
            failure_ = "TRUST: a refused answer has added a node";
        if (told.kind == evidence::kind::replicas) {
            note_replicas(told.source);
            return;
        }
        note_dispute(told, is_accepted);
        if (!is_accepted) return;
        const auto ranges = cluster_.slots_of(told.source);
        for (std::size_t shard = 0; shard < shards_.size(); ++shard) note_route(told, shard, ranges[shard]);
        if (told.kind != evidence::kind::slots) return;
        for (std::size_t shard = 0; shard < shards_.size(); ++shard)
            note_listing(ranges[shard], shards_[shard]);
    }

    void note_dispute(const evidence& told, bool is_accepted) {
        const pod& source = told.source;
        if (!is_accepted) rivals_.insert(cluster_.master_of(source));
        const bool calls_itself_master = cluster_.master_of(source) == cluster_.number_of(source);
        for (shard_record& each : shards_) {
            if (is_accepted && (source.id != each.master_id || !calls_itself_master || has_mistaken_node_))
                each.has_refused_successor = false;
        }
        shard_record& record = shards_[source.shard];
        const bool is_successor =
            calls_itself_master && !cluster_.is_former_master(source) && source.id != record.master_id;
        if (is_accepted || !is_successor || !record.ever_listed.contains(source.id) || has_mistaken_node_)
            return;
        // If two masters are listed at one address, the client knows only one of their ids.
        const auto has_same_node = [&](const shard_record& each) { return each.node == record.node; };
        if (record.node != no_node && std::count_if(shards_.begin(), shards_.end(), has_same_node) == 1 &&
            client_->map().failed_recently(record.node, client_->now))
            record.has_refused_successor = true;
    }

    bool has_address_of_another(const pod& one) const {
        const auto is_known = [&](const pod& other) {
            return other.id != one.id && shards_[other.shard].addresses.contains({other.id, one.host});
        };
        return std::any_of(cluster_.pods.begin(), cluster_.pods.end(), is_known);
    }

    void note_route(const evidence& told, std::size_t shard, const wire::slot_range& range) {
        shard_record& record = shards_[shard];
        const node_number before =
            std::exchange(record.node, client_->map().master_of(model_cluster::first_slot(shard)));
        const pod& named = cluster_.pods[told.source.file.reigns[shard].master];
        const bool has_other_id = told.kind == evidence::kind::slots && named.id != record.master_id;
        if (before == no_node || (before == record.node && !has_other_id)) return;
        if (told.kind == evidence::kind::slots && before != record.node &&
            client_->addresses()[record.node].had_several_addresses)
            failure_ = "TRUST: a name of several pods has become a master";
        record.has_turned_to_former = cluster_.truth[shard].master != cluster_.number_of(named);
        std::string_view excuse = excuse_for_turn(told, named, range, record);
        if (excuse.empty() && before == record.node) excuse = excuse_for_address(named, record);
        if (record.has_turned_to_former && !excuse.empty()) note_exception(excuse);
        // A master and its replica can share an address, so a new id there is no sign of a replacement.
        const bool is_shared =
            before == record.node && (client_->addresses()[before].has_host_name() || record.shares_address);
        const bool shows_id =
            told.kind != evidence::kind::redirection || record.id_at(named.host) == named.id;
        const std::string earlier = std::exchange(record.master_id, shows_id ? named.id : "");
        if (earlier != named.id && !is_shared) record.replaced.insert(earlier);
    }

    static void note_listing(const wire::slot_range& range, shard_record& record) {
        record.most_replicas = std::max(record.most_replicas, range.replicas.size());
        record.master_id = range.master.id;
        record.shares_address = std::any_of(
            range.replicas.begin(), range.replicas.end(),
            [&](const wire::listed_node& replica) { return replica.address == range.master.address; });
        record.listed.clear();
        record.add(range.master);
        for (const auto& replica : range.replicas) record.add(replica);
    }

    void note_replicas(const pod& master) {
        for (std::size_t shard = 0; shard < shards_.size(); ++shard) {
            if (client_->map().master_of(model_cluster::first_slot(shard)) != shards_[shard].node)
                failure_ = "TRUST: a question about replicas has changed a master";
        }
        shard_record& record = shards_[master.shard];
        const wire::slot_range range = cluster_.slots_of(master)[master.shard];
        if (range.master.id != record.master_id || (client_->knows_ids && master.id != record.master_id))
            return;
        record.most_replicas = std::max(record.most_replicas, range.replicas.size());
        for (const auto& replica : range.replicas) record.add(replica);
    }

    // The client has not changed its route, but a former master has got that address.
    std::string_view excuse_for_address(const pod& former, const shard_record& record) const {
        if (!client_->knows_ids) return "without CLUSTER MYID, a node gets the address of another";
        if (has_heard_old_file_ || former.has_old_file) return "a node starts from an old file";
        const bool is_name = client_->addresses()[record.node].has_host_name();
        if (is_name) return "the successor has answered at the former master's host name";
        return record.replaced.contains(former.id)
                   ? ""
                   : "a master whose replacement the client has missed gets the master's address";
    }

    // The client has turned to the former master `named`.
    std::string_view excuse_for_turn(const evidence& told, const pod& named, const wire::slot_range& range,
                                     const shard_record& record) const {
        if (has_heard_old_file_ || named.has_old_file) return "a node starts from an old file";
        if (has_mistaken_node_) return "without CLUSTER MYID, a node gets the address of another";
        const bool is_own_word = &told.source == &named;
        const bool has_seen_successor = record.replaced.contains(named.id);
        const bool is_known =
            told.is_from_known_node || shards_[told.source.shard].has_listed(told.source.id);
        if (told.is_from_master || (is_known && !is_own_word))
            return "a known node has missed the takeover, too";
        if (has_seen_successor) return "";
        const bool keeps_name =
            client_->addresses()[record.node].has_host_name() && record.has_listed(named.id);
        if ((record.id_at(named.host) == named.id || keeps_name) && named.id != record.master_id)
            return "a known replica has taken over, and was replaced again";
        if (!record.ever_listed.contains(named.id))
            return "a node that the client has never seen was replaced";
        const std::size_t shown = is_own_word && client_->knows_ids
                                      ? std::min(range.replicas.size(), named.links.size())
                                      : range.replicas.size();
        if (shown > 0 && shown >= record.most_replicas)
            return "as many replicas are shown as the client has seen";
        if (record.most_replicas > 0) return "";
        if (is_listed_with_another(named))
            return "a master without known replicas has lost its address to another";
        if (shards_.size() > 1)
            return has_reached_node(named) || !is_own_word
                       ? "a master without known replicas has reached a node"
                       : "";
        return client_->addresses().has_name_with_several_addresses() ? ""
                                                                      : "the cluster seems to have one node";
    }

    // At one address, in the last accepted answer.
    bool is_listed_with_another(const pod& master) const {
        for (const auto& [host, id] : shards_[master.shard].listed) {
            for (const shard_record& other : shards_) {
                if (id == master.id && other.master_id != id && other.listed.contains(host) &&
                    other.id_at(host) == other.master_id)
                    return true;
            }
        }
        return false;
    }

    // Before or after its last restart.
    bool has_reached_node(const pod& former) const {
        if (former.heard.size() > 1) return true;
        const auto ranges = cluster_.slots_of(former);
        for (std::size_t shard = 0; shard < shards_.size(); ++shard) {
            const wire::listed_node& master = ranges[shard].master;
            if (shard != former.shard && shards_[shard].id_at(master.address.host) != master.id) return true;
        }
        return false;
    }

    // ---- Recovery

    void check_recovery() {
        heal();
        for (std::size_t shard = 0; shard < shards_.size(); ++shard) {
            while (cluster_.replicas_in(shard) < 2) cluster_.add_pod(shard);
        }
        log("each shard has 2 replicas");
        for (std::size_t shard = 0; shard < shards_.size() && !has_ended(); ++shard) {
            const pod* paid = nullptr;
            for (int call = 0; call < 200 && paid == nullptr; ++call) paid = client_->pay(shard);
            const std::string_view excuse = paid == nullptr ? excuse_for_outage() : "none";
            if (excuse.empty())
                failure_ = "OUTAGE: the client does not find the master of shard " + std::to_string(shard);
            ++counts["outage: " + std::string(excuse)];
        }
    }

    std::string_view excuse_for_outage() const {
        const address_book& known = client_->addresses();
        bool reaches_pod = has_name_;
        for (node_number node = 0; node < known.size(); ++node)
            reaches_pod = reaches_pod || cluster_.at(known[node].address.host) != nullptr;
        if (!reaches_pod) return "no known address is in use";
        const auto has_swapped = [this](const pod& one) { return one.runs && has_address_of_another(one); };
        if (!has_name_ && std::any_of(cluster_.pods.begin(), cluster_.pods.end(), has_swapped))
            return "without a name in the URL, a node gets the address of another";
        if (has_mistaken_node_) return "without CLUSTER MYID, a node gets the address of another";
        const auto is_removed = [this](std::size_t rival) { return cluster_.pods[rival].is_removed; };
        if (shards_.size() == 1 && std::any_of(rivals_.begin(), rivals_.end(), is_removed))
            return "the rival of the only master was removed";
        for (const model_cluster::reign& present : cluster_.truth) {
            const pod& master = cluster_.pods[present.master];
            const shard_record& record = shards_[master.shard];
            const auto is_successor = [&](const pod& one) {
                return one.id == record.master_id && !one.is_removed;
            };
            const bool can_hear_successor =
                has_name_ && client_->knows_ids &&
                std::any_of(cluster_.pods.begin(), cluster_.pods.end(), is_successor);
            // After a takeover, the old master's other replicas count only when an answer lists them again.
            const auto is_left = [&](const pod& one) {
                return !one.is_removed && record.has_listed(one.id) &&
                       (record.replaced.empty() || &one != &master);
            };
            if (std::none_of(cluster_.pods.begin(), cluster_.pods.end(), is_left))
                return "no node of a shard's last list is left";
            if (record.replaced.contains(master.id) && !can_hear_successor)
                return "a failback that the successor cannot confirm";
        }
        return "";
    }

    random_source random_;
    model_cluster cluster_;
    std::optional<model_client> client_;
    std::vector<shard_record> shards_;
    std::set<std::size_t> rivals_;  // the pods that refused answers have named as masters
    bool has_name_ = true;
    bool is_idle_ = false;
    bool is_excused_ = false;
    std::size_t known_nodes_ = 1;
    bool has_heard_old_file_ = false;
    bool has_mistaken_node_ = false;
    std::string steps_;
    std::string failure_;
};

std::uint64_t number_in(const char* variable, std::uint64_t fallback) {
    const char* const text = std::getenv(variable);  // NOLINT(concurrency-mt-unsafe): no other thread runs
    return text == nullptr ? fallback : std::strtoull(text, nullptr, 10);
}

TEST(cluster_simulation, client_turns_to_no_former_master_and_recovers) {
    const bool is_long = number_in("REDISLOCK_LONG", 0) == 1;
    const std::uint64_t first = is_long ? number_in("REDISLOCK_SEED", 0) << 24U : 1;
    const std::uint64_t histories = is_long ? 100'000 : 3000;
    for (std::uint64_t seed = first; seed < first + histories; ++seed) {
        const std::string failure = history(seed).run();
        ASSERT_TRUE(failure.empty()) << "history " << seed << ":\n" << failure;
    }
    for (const auto& [excuse, count] : history::counts) RecordProperty(excuse, count);
}

}  // namespace
}  // namespace redislock::engine
