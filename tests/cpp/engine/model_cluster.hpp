// A small Redis Cluster as plain data, for test_cluster_simulation.cpp.
//
// Pods learn from each other only in `gossip`, so between two of these calls, any of them can be out of date.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "wire/topology.hpp"

namespace redislock::engine {

class model_cluster {
public:
    static constexpr std::uint16_t port = 6379;
    /// Each shard has two slots, because a redirection moves only one.
    static std::uint16_t first_slot(std::size_t shard) { return static_cast<std::uint16_t>(2 * shard); }

    /// Who a pod takes for the master of a shard. Each failover has a higher epoch.
    struct reign {
        std::size_t master = 0;
        int epoch = 0;
    };
    /// What a pod knows of another one.
    struct acquaintance {
        std::string host;
        std::size_t follows = 0;  // its master
        bool is_failed = false;
    };
    /// What a pod has in its file nodes.conf.
    struct view {
        std::vector<reign> reigns;  // by shard
        std::map<std::size_t, acquaintance> others;
    };
    struct pod {
        std::string id;
        std::string host;
        std::size_t shard = 0;
        bool runs = true;
        bool is_stalled = false;
        bool is_removed = false;
        bool is_cut_off = false;  // from the pods that are not; clients reach both sides
        bool has_old_file = false;
        view file;
        view backup;                  // an older `file`
        std::set<std::size_t> heard;  // from these since its start
        std::set<std::size_t> links;  // the replicas that its ROLE lists

        bool answers() const { return runs && !is_stalled; }
    };

    /// With `lists_from_file`, pods list replicas that they have not reached, as in Redis 6.2.
    model_cluster(std::size_t shards, bool lists_from_file) : lists_from_file_(lists_from_file) {
        for (std::size_t shard = 0; shard < shards; ++shard) truth.push_back({shard, 0});
        for (std::size_t shard = 0; shard < shards; ++shard) add_pod(shard);
    }

    std::vector<pod> pods;
    std::vector<reign> truth;  // by shard

    std::string new_host() { return "10.0.0." + std::to_string(++hosts_); }
    /// The pod that runs at this address, or null.
    const pod* at(const std::string& host) const {
        const auto found = std::find_if(pods.begin(), pods.end(),
                                        [&](const pod& each) { return each.runs && each.host == host; });
        return found == pods.end() ? nullptr : &*found;
    }
    std::size_t number_of(const pod& one) const { return static_cast<std::size_t>(&one - pods.data()); }
    std::size_t master_of(const pod& one) const { return one.file.reigns[one.shard].master; }
    bool is_former_master(const pod& one) const {
        return master_of(one) == number_of(one) && truth[one.shard].master != number_of(one);
    }
    std::size_t replicas_in(std::size_t shard) const {
        const auto is_member = [&](const pod& each) { return each.shard == shard && !each.is_removed; };
        return static_cast<std::size_t>(std::count_if(pods.begin(), pods.end(), is_member)) - 1;
    }
    bool reaches(const pod& one, const pod& other) const {
        return one.answers() && other.answers() && one.is_cut_off == other.is_cut_off;
    }

    // ---- Events

    /// Call this only while all pods are healthy.
    void add_pod(std::size_t shard) {
        pod& added = pods.emplace_back();
        added.id = "pod" + std::to_string(pods.size() - 1);
        added.host = new_host();
        added.shard = shard;
        added.file.reigns = truth;
        gossip();
        pods.back().backup = pods.back().file;
    }
    void remove(pod& replica) {
        stop(replica);
        replica.is_removed = true;
        for (pod& each : pods) each.file.others.erase(number_of(replica));
    }
    void stop(pod& stopped) {
        stopped.runs = stopped.is_stalled = false;
        stopped.heard.clear();
        stopped.links.clear();
        unlink(stopped);
    }
    void take_over(pod& replica) {
        truth[replica.shard] = replica.file.reigns[replica.shard] = {number_of(replica), ++epochs_};
        unlink(replica);
    }
    /// All pods that reach each other exchange what they know.
    void gossip() {
        for (int round = 0; round < 2; ++round) {  // the second one spreads the new roles
            for (pod& listener : pods) {
                for (const pod& speaker : pods) {
                    if (reaches(listener, speaker)) hear(listener, speaker);
                }
            }
        }
        for (const pod& replica : pods) {
            pod& master = pods[master_of(replica)];
            if (&master != &replica && reaches(master, replica)) master.links.insert(number_of(replica));
        }
    }
    /// The timeouts expire: the pods mark those as failed that they cannot reach.
    void notice_failures() {
        for (pod& watcher : pods) {
            for (auto& [number, other] : watcher.file.others) {
                if (!watcher.answers() || reaches(watcher, pods[number])) continue;
                other.is_failed = true;
                watcher.links.erase(number);
            }
        }
    }

    // ---- Replies

    wire::listed_node listing(const pod& source, std::size_t listed) const {
        const auto known = source.file.others.find(listed);
        const bool is_other = known != source.file.others.end() && listed != number_of(source);
        return {{is_other ? known->second.host : pods[listed].host, port}, pods[listed].id};
    }
    std::vector<wire::slot_range> slots_of(const pod& source) const {
        std::vector<wire::slot_range> ranges;
        for (const reign& present : source.file.reigns) {
            const std::uint16_t slot = first_slot(ranges.size());
            ranges.push_back(
                {slot, static_cast<std::uint16_t>(slot + 1), listing(source, present.master), {}});
            for (const auto& [number, other] : source.file.others) {
                const bool is_known = lists_from_file_ || source.heard.contains(number);
                if (number != present.master && other.follows == present.master && is_known &&
                    !other.is_failed)
                    ranges.back().replicas.push_back(listing(source, number));
            }
        }
        return ranges;
    }

private:
    void hear(pod& listener, const pod& speaker) {
        for (std::size_t shard = 0; shard < truth.size(); ++shard) {
            if (speaker.file.reigns[shard].epoch > listener.file.reigns[shard].epoch)
                listener.file.reigns[shard] = speaker.file.reigns[shard];
        }
        if (master_of(listener) != number_of(listener)) listener.links.clear();
        if (listener.file.reigns[listener.shard].epoch == truth[listener.shard].epoch)
            listener.has_old_file = false;
        for (const auto& [number, other] : speaker.file.others) {
            if (!pods[number].is_removed) listener.file.others.insert({number, other});
        }
        listener.file.others[number_of(speaker)] = {speaker.host, master_of(speaker), false};
        listener.heard.insert(number_of(speaker));
    }
    // Across a partition, the master does not notice that the connection has ended.
    void unlink(const pod& replica) {
        for (pod& master : pods) {
            if (master.is_cut_off == replica.is_cut_off) master.links.erase(number_of(replica));
        }
    }

    bool lists_from_file_;
    int hosts_ = 0;
    int epochs_ = 0;
};

}  // namespace redislock::engine
