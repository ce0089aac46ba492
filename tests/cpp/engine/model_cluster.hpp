// Redis Clusters as plain data, for test_cluster_simulation.cpp. It must not depend on the client.
//
// Pods learn from each other only in `gossip`, so between two of these calls, any of them can be out of date.
// The rules are those of https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/. But a
// master always accepts payments, as it does until it notices that it is cut off.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "types/clock.hpp"

namespace redislock::engine::model {

inline nanos present_time = 0;
inline nanos now() noexcept { return present_time; }

inline constexpr std::uint16_t slot_total = 4;
inline constexpr std::uint16_t port = 6379;

using pod_number = std::size_t;
inline constexpr pod_number nobody = std::numeric_limits<pod_number>::max();
using slot_owners = std::array<pod_number, slot_total>;
inline constexpr slot_owners no_owners{nobody, nobody, nobody, nobody};

/// The last part of an IP address.
using host_number = int;
inline std::string to_ip(host_number host) { return "10.0.0." + std::to_string(host); }

/// One line of a pod's file nodes.conf.
struct known_pod {
    bool is_known = false;
    host_number host = 0;
    pod_number master = nobody;  ///< `nobody` for a master
    std::int64_t epoch = 0;
    bool is_failed = false;
    bool was_heard = false;       ///< since the start of the pod that has this file
    bool has_no_address = false;  ///< another pod has answered at its address
};

struct pod {
    pod_number number = 0;
    std::string id;
    host_number host = 0;
    int deployment = 0;
    bool is_forgotten = false;

    bool runs = true;
    bool is_stalled = false;
    bool is_cut_off = false;  ///< from the pods that are not; clients reach both sides
    nanos started_at = 0;
    bool has_fresh_host = false;  ///< no pod had it before this start
    std::set<pod_number> connected_replicas;

    std::vector<known_pod> file;  ///< by number; it includes the pod itself
    slot_owners slots = no_owners;

    bool answers() const { return runs && !is_stalled; }
    bool knows(pod_number other) const { return other != nobody && file[other].is_known; }
    bool is_master() const { return file[number].master == nobody; }
    /// Itself, if it is a master.
    pod_number master() const { return is_master() ? number : file[number].master; }
    /// A replica shows the epoch of its master.
    std::int64_t epoch_of(pod_number other) const {
        return file[knows(file[other].master) ? file[other].master : other].epoch;
    }
    std::string name() const { return id + " at " + to_ip(host); }
};

struct migration {
    std::uint16_t slot = 0;
    pod_number target = nobody;
};

class cluster {
public:
    /// As in Redis 6.2: CLUSTER SLOTS lists replicas that the pod has not heard yet, and the slots of a
    /// master that has become a replica belong to nobody until their new master speaks.
    bool is_old_version = false;
    /// An address without a pod does not refuse connections.
    bool drops_packets = false;
    bool allows_info = true;

    std::deque<pod> pods;           ///< of all deployments
    int deployment = 0;             ///< the user's
    slot_owners truth = no_owners;  ///< the masters whose data will last
    std::optional<model::migration> migration;

    static constexpr const char* service_name = "pods.example";  ///< lists all pods that run
    static constexpr const char* pod_name = "first.example";     ///< leads to one pod
    pod_number named_pod = 0;  ///< both names lead to the deployment of this pod

    bool is_member(const pod& one) const { return one.deployment == deployment && !one.is_forgotten; }
    bool has_slots(const pod& one) const { return std::ranges::count(truth, one.number) > 0; }
    static bool reaches(const pod& one, const pod& other) {
        return one.answers() && other.answers() && one.is_cut_off == other.is_cut_off &&
               one.deployment == other.deployment && !one.is_forgotten && !other.is_forgotten;
    }

    /// As Redis 7 and 8, `source` forgets an address at which another pod answers, and lists the port 0.
    bool lacks_address(const pod& source, pod_number listed) const {
        if (is_old_version || listed == source.number || !source.knows(listed)) return false;
        const known_pod& line = source.file[listed];
        const auto answers_instead = [&](const pod& one) {
            return one.number != listed && one.host == line.host && one.answers() &&
                   one.is_cut_off == source.is_cut_off;
        };
        return line.has_no_address || std::ranges::any_of(pods, answers_instead);
    }

    host_number make_host() { return ++last_host_; }
    /// The pod that runs at this address, or null.
    const pod* find(const std::string& ip) const {
        const auto found =
            std::ranges::find_if(pods, [&](const pod& one) { return one.runs && to_ip(one.host) == ip; });
        return found == pods.end() ? nullptr : &*found;
    }
    std::vector<std::string> look_up(const std::string& host) const {
        if (host != service_name && host != pod_name) return {host};
        std::vector<std::string> found;
        for (const pod& one : pods) {
            const bool is_in_service = one.deployment == pods[named_pod].deployment && host == service_name;
            if (one.runs && (is_in_service || one.number == named_pod)) found.push_back(to_ip(one.host));
        }
        return found;
    }

    // ---- Processes

    /// An empty master that knows nobody.
    pod& add_pod(int its_deployment) {
        pod& added = pods.emplace_back();
        added.number = pods.size() - 1;
        added.id = "pod" + std::to_string(added.number);
        added.deployment = its_deployment;
        for (pod& one : pods) one.file.resize(pods.size());
        added.file[added.number].is_known = true;
        start(added, make_host());
        return added;
    }
    void start(pod& started, host_number host) const {
        started.has_fresh_host = host == last_host_ && host != started.host && !was_used(host);
        started.host = started.file[started.number].host = host;
        started.runs = true;
        started.started_at = now();
    }
    void stop(pod& stopped) {
        stopped.runs = stopped.is_stalled = false;
        for (known_pod& line : stopped.file) line.was_heard = false;
        stopped.connected_replicas.clear();
        disconnect(stopped);
    }

    // ---- Commands of the operator

    static void meet(pod& one, pod& other) {
        if (!one.knows(other.number)) one.file[other.number] = {.is_known = true, .host = other.host};
        if (!other.knows(one.number)) other.file[one.number] = {.is_known = true, .host = one.host};
    }
    static void replicate(pod& replica, pod& master) {
        meet(replica, master);
        replica.file[replica.number].master = master.number;
    }
    /// The pods that do not answer, or are cut off from the master of slot 0, keep it in their files.
    void forget(pod& forgotten) {
        forgotten.is_forgotten = true;
        disconnect(forgotten);
        for (pod& one : pods) {
            if (!is_member(one) || !one.answers() || one.is_cut_off != pods[truth[0]].is_cut_off) continue;
            one.file[forgotten.number] = {};
            std::ranges::replace(one.slots, forgotten.number, nobody);
        }
    }
    /// CLUSTER RESET SOFT, which keeps the id and the epoch.
    static void reset(pod& one) {
        const std::int64_t epoch = one.file[one.number].epoch;
        std::ranges::fill(one.file, known_pod{});
        one.file[one.number] = {.is_known = true, .host = one.host, .epoch = epoch};
        one.slots = no_owners;
    }
    /// CLUSTER ADDSLOTS, which changes no epoch.
    void assign(std::uint16_t slot, pod& master) {
        master.slots[slot] = master.number;
        if (is_member(master)) truth[slot] = master.number;
    }
    void bump_epoch(pod& master) { master.file[master.number].epoch = ++last_epoch_; }
    /// Only a replica that knows the slots of the true master can take over.
    bool can_take_over(const pod& replica) const {
        if (!is_member(replica) || !replica.answers() || replica.is_master()) return false;
        for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
            if ((truth[slot] == replica.master()) != (replica.slots[slot] == replica.master())) return false;
        }
        return has_slots(pods[replica.master()]);
    }
    void take_over(pod& replica) {
        const pod_number former = replica.master();
        std::ranges::replace(truth, former, replica.number);
        std::ranges::replace(replica.slots, former, replica.number);
        replica.file[replica.number].master = nobody;
        bump_epoch(replica);
        disconnect(replica);
    }
    /// CLUSTER SETSLOT NODE, on the target and the source.
    void finish_migration(model::migration finished) {
        pod& source = pods[truth[finished.slot]];
        pod& target = pods[finished.target];
        migration.reset();
        assign(finished.slot, target);
        bump_epoch(target);
        hear(source, target);
    }

    // ---- The cluster bus

    /// All pods that reach each other exchange what they know.
    void gossip() {
        std::vector<pod*> speakers;
        for (pod& one : pods) {
            if (one.answers() && !one.is_forgotten) speakers.push_back(&one);
        }
        for (int round = 0; round < 3; ++round) {  // for new pods, for their slots, and for the new roles
            for (pod* listener : speakers) {
                for (const pod* speaker : speakers) {
                    if (listener != speaker && reaches(*listener, *speaker)) hear(*listener, *speaker);
                }
            }
        }
        for (pod* one : speakers) {
            for (pod_number other = 0; other < pods.size(); ++other)
                one->file[other].has_no_address = lacks_address(*one, other);
        }
        for (const pod* replica : speakers) {
            pod& master = pods[replica->master()];
            if (&master != replica && reaches(master, *replica))
                master.connected_replicas.insert(replica->number);
        }
    }
    /// The timeouts expire: the pods mark those as failed that they cannot reach.
    void notice_failures() {
        for (pod& watcher : pods) {
            for (const pod& other : pods) {
                if (!watcher.answers() || &watcher == &other || reaches(watcher, other)) continue;
                watcher.file[other.number].is_failed = true;
                watcher.connected_replicas.erase(other.number);
            }
        }
    }
    /// Whether all members run, list exactly each other, and know the true masters.
    bool agrees() const {
        const auto is_informed = [this](const pod& one) {
            const auto is_known_well = [&](const pod& other) {
                if (!is_member(other)) return !one.knows(other.number);
                const known_pod& line = one.file[other.number];
                return line.is_known && line.host == other.host &&
                       line.master == other.file[other.number].master;
            };
            return one.answers() && one.slots == truth && std::ranges::all_of(pods, is_known_well);
        };
        return std::ranges::all_of(pods, [&](const pod& one) { return !is_member(one) || is_informed(one); });
    }

private:
    bool was_used(host_number host) const {
        const auto lists_host = [&](const pod& one) {
            return one.host == host || std::ranges::count(one.file, host, &known_pod::host) > 0;
        };
        return std::ranges::any_of(pods, lists_host);
    }

    // Across a partition, the master does not notice that the connection has ended.
    void disconnect(const pod& replica) {
        for (pod& master : pods) {
            if (master.is_cut_off == replica.is_cut_off) master.connected_replicas.erase(replica.number);
        }
    }

    void hear(pod& listener, const pod& speaker) {
        if (!listener.knows(speaker.number)) return;
        pod_number other = 0;
        for (const known_pod& line : speaker.file) {
            if (line.is_known && !listener.file[other].is_known && !pods[other].is_forgotten)
                listener.file[other] = {.is_known = true, .host = line.host};
            ++other;
        }
        if (listener.slots != speaker.slots) hear_slots(listener, speaker);
        known_pod& line = listener.file[speaker.number];
        line = {.is_known = true,
                .host = speaker.host,
                .master = speaker.file[speaker.number].master,
                .epoch = std::max(line.epoch, speaker.epoch_of(speaker.number)),
                .was_heard = true};
        if (listener.master() == speaker.number && line.master != nobody && line.master != listener.number)
            follow(listener, line.master);  // a replica has no replicas
    }

    // A pod tells of its own slots. It tells of other masters only to a pod that claims their slots, in the
    // message UPDATE.
    void hear_slots(pod& listener, const pod& speaker) {
        for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
            const pod_number believed = listener.slots[slot];
            const pod_number named = speaker.slots[slot];
            if (named == believed) continue;
            const bool is_given_up = believed == speaker.number;
            const bool is_told = named == speaker.number || believed == listener.master() ||
                                 (is_given_up && (speaker.is_master() || !is_old_version));
            if (is_told && listener.knows(named) && named != listener.number)
                hear_claim(listener, speaker, named);
            if (is_given_up && listener.slots[slot] == believed && !speaker.is_master())
                listener.slots[slot] = nobody;
        }
    }

    // The greater epoch wins. A master that loses its last slot follows the winner, and so do its replicas.
    void hear_claim(pod& listener, const pod& speaker, pod_number claimant) {
        const std::int64_t epoch = speaker.file[claimant].epoch;
        if (epoch < listener.file[claimant].epoch) return;
        const pod_number own_master = listener.master();
        bool has_lost_slot = false;
        for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
            pod_number& owner = listener.slots[slot];
            if (speaker.slots[slot] != claimant || owner == claimant) continue;
            if (owner != nobody && listener.file[owner].epoch >= epoch) continue;
            has_lost_slot = has_lost_slot || owner == own_master;
            owner = claimant;
            listener.file[claimant].master = nobody;
            listener.file[claimant].epoch = epoch;
        }
        if (has_lost_slot && std::ranges::count(listener.slots, own_master) == 0) follow(listener, claimant);
    }

    void follow(pod& replica, pod_number master) {
        disconnect(replica);
        replica.file[replica.number].master = master;
        replica.connected_replicas.clear();
    }

    host_number last_host_ = 0;
    std::int64_t last_epoch_ = 0;
};

}  // namespace redislock::engine::model
