// How a `cluster_map` stores the evidence that the rules in cluster_map.cpp have accepted.
#include <algorithm>
#include <utility>

#include "engine/cluster/cluster_map.hpp"

namespace redislock::engine {
namespace {

constexpr nanos same_failover_for = 2 * second;  // see `replace_in_place`

}  // namespace

// ---- Storing an answer

judgement cluster_map::accept(const slots_answer& answer, nanos now) {
    note_replacements(answer);
    const std::vector<node_state> before = nodes_;
    for (const auto& range : answer.ranges) {
        const node_number master = add(resolve(answer.source, range.master.address));
        std::vector<node_number> listed;
        listed.reserve(range.replicas.size());
        for (const auto& replica : range.replicas)
            listed.push_back(add(resolve(answer.source, replica.address)));
        nodes_[master].replicas = std::move(listed);
    }
    store_ids(answer);
    judgement judged{verdict::unchanged, {}};
    std::vector<node_number> slots = slots_in(answer);
    const auto known = masters();
    const auto keeps_slots = [&](node_number master) { return contains(slots, master); };
    if (slots != slots_ || !std::all_of(known.begin(), known.end(), keeps_slots)) {
        judged.verdict = verdict::changed;
        move_slots(std::move(slots), before, now, judged.change);
    }
    store_replica_ids(answer);
    store_members(answer);
    const std::string source = id_of_source(answer);
    std::erase_if(disputed_, [&](const auto& entry) { return settles(source, entry.first, entry.second); });
    const auto listed_replicas = replicas();
    for (node_number node = 0; node < nodes_.size(); ++node) {
        nodes_[node].is_vouched_for = false;
        if (!nodes_[node].is_master && !contains(listed_replicas, node))
            judged.change.unlisted.push_back(node);
    }
    return judged;
}

// A master without slots was demoted if it is a replica now, or if one of its replicas has its slots.
// Otherwise, they were moved.
void cluster_map::move_slots(std::vector<node_number> slots, const std::vector<node_state>& before, nanos now,
                             route_change& change) {
    const auto old_slots = std::exchange(slots_, std::move(slots));
    addresses_.expect_all();
    change.has_new_routes = true;
    for (node_number node = 0; node < nodes_.size(); ++node) {
        const bool was_master = std::exchange(nodes_[node].is_master, contains(slots_, node));
        if (!was_master || nodes_[node].is_master) continue;
        const auto slot =
            static_cast<std::size_t>(std::find(old_slots.begin(), old_slots.end(), node) - old_slots.begin());
        const node_number successor = slot < slots_.size() ? slots_[slot] : no_node;
        const bool is_demoted =
            successor != no_node &&
            (contains(nodes_[successor].replicas, node) || contains(before[node].replicas, successor) ||
             contains(before[node].replica_ids, nodes_[successor].id));
        if (is_demoted) demote(node, successor, now, change);
        else change.emptied.push_back(node);
    }
}

// If a master and its replica have the same address, they are one node, which gets the master's id.
void cluster_map::store_ids(const slots_answer& answer) {
    for (const auto& range : answer.ranges) {
        for (const auto& replica : range.replicas)
            nodes_[add(resolve(answer.source, replica.address))].id = replica.id;
        nodes_[add(resolve(answer.source, range.master.address))].id = range.master.id;
    }
}

// Slots move to masters. Any other node was a replica, even if the client has never seen it. But a master and
// its replica can share an address, which then only seems to have a new id.
void cluster_map::note_replacements(const slots_answer& answer) {
    for (const auto& range : answer.ranges) {
        const node_number master = slots_[range.first];
        if (master == no_node || role_of(range.master.id) == role::master) continue;
        const bool is_shared =
            addresses_[master].has_host_name() || contains(nodes_[master].replicas, master);
        const bool has_same_address = master == find(answer.source, range.master.address);
        if (!is_shared || !has_same_address) note_replacement(nodes_[master].id);
    }
}

// A replica that the answer omits is forgotten: it may have been removed, and would keep its id as the master
// of another cluster. The exception is the answering one, because a replica omits itself after a restart.
void cluster_map::store_replica_ids(const slots_answer& answer) {
    const std::string own_id = id_of_source(answer);
    for (const auto& range : answer.ranges) {
        node_state& master = nodes_[find(answer.source, range.master.address)];
        const bool keeps_source = own_id != master.id && contains(master.replica_ids, own_id);
        master.replica_ids.clear();
        if (keeps_source) master.replica_ids.push_back(own_id);
        for (const auto& replica : range.replicas) {
            if (!replica.id.empty() && !contains(master.replica_ids, replica.id))
                master.replica_ids.push_back(replica.id);
        }
    }
    for (node_state& node : nodes_) {
        if (!node.is_master) node.replica_ids.clear();
    }
}

// The number of replicas in the last answer would not do, because an answer omits the nodes that are down.
void cluster_map::store_members(const slots_answer& answer) {
    for (auto& [id, known] : members_) known.listed_as = role::none;
    for (const auto& range : answer.ranges) {
        if (range.master.id.empty()) continue;
        const auto& replica_ids = nodes_[find(answer.source, range.master.address)].replica_ids;
        const std::size_t most = std::max(members_[range.master.id].most_replicas, replica_ids.size());
        members_[range.master.id] = {.most_replicas = most, .listed_as = role::master};
        for (const auto& id : replica_ids) note_replica(id, most);
    }
}

// `together`: how many replicas the answer lists.
void cluster_map::add_replica(node_number master, const wire::listed_node& replica, std::size_t together) {
    const node_number node = add(resolve(master, replica.address));
    if (replica.id.empty() || (nodes_[node].is_master && node != master)) return;
    if (node != master) nodes_[node].id = replica.id;
    node_state& shard = nodes_[master];
    if (!contains(shard.replicas, node)) shard.replicas.push_back(node);
    std::size_t& most = members_[shard.id].most_replicas;
    most = std::max(most, together);
    if (contains(shard.replica_ids, replica.id)) return;
    shard.replica_ids.push_back(replica.id);
    note_replica(replica.id, most);
    members_[replica.id].is_from_poll = true;
}

void cluster_map::note_replica(const std::string& id, std::size_t most_replicas) {
    members_[id] = {.most_replicas = std::max(members_[id].most_replicas, most_replicas),
                    .listed_as = role::replica};
}

// ---- Failovers

// After a failover, the replica has all slots of its master.
void cluster_map::replace_master(node_number old_master, node_number successor, nanos now,
                                 route_change& change) {
    if (old_master == successor) {
        replace_in_place(old_master, now, now, change);
        return;
    }
    std::replace(slots_.begin(), slots_.end(), old_master, successor);
    nodes_[successor].is_master = true;
    nodes_[successor].promoted_at = now;
    demote(old_master, successor, now, change);
}

void cluster_map::demote(node_number old_master, node_number successor, nanos now, route_change& change) {
    node_state& old = nodes_[old_master];
    old.is_master = false;
    old.replica_ids.clear();
    note_replacement(old.id);
    if (was_replaced(nodes_[successor].id)) members_[nodes_[successor].id].was_replaced = false;
    failed_over_at_ = now;
    change.failovers.push_back({old_master, successor});
    change.demoted.push_back(old_master);
}

void cluster_map::note_replacement(const std::string& id) {
    if (const auto found = members_.find(id); found != members_.end()) found->second.was_replaced = true;
}

// The successor has the address of the old master, so this node stays a master. But its connections may lead
// to the old master. Until DNS changes, that one redirects every request, which is still one failover.
void cluster_map::replace_in_place(node_number master, nanos noticed_at, nanos now, route_change& change) {
    node_state& node = nodes_[master];
    if (noticed_at - node.replaced_in_place_at < same_failover_for) {
        change.emptied.push_back(master);
        return;
    }
    failed_over_at_ = node.replaced_in_place_at = node.reconnected_at = now;
    node.id.clear();
    node.replica_ids.clear();
    change.failovers.push_back({master, master});
    change.distrusted.push_back(master);  // at once, because new requests are still sent to this node
    change.reconnected.push_back(master);
}

void cluster_map::reconnect(node_number node, nanos pause, nanos now, route_change& change) {
    if (now - nodes_[node].reconnected_at < pause) return;
    nodes_[node].reconnected_at = now;
    change.reconnected.push_back(node);
}

}  // namespace redislock::engine
