#include "engine/cluster/cluster_map.hpp"

#include <algorithm>
#include <numeric>
#include <set>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos failed_for = 2 * second;  // how long a node that has failed is asked last

// Between two attempts to find another node behind one address. If a node redirects to its own address, a
// load balancer may have chosen a replica, and the next connection can already reach the master.
constexpr nanos pause_after_removal = 1 * second;
constexpr nanos pause_after_redirection = 100 * millisecond;

// Those of which the answering node calls itself the master.
std::size_t count_own_ranges(const slots_answer& answer) {
    const auto is_own = [&](const wire::slot_range& range) { return range.master.id == answer.source_id; };
    return static_cast<std::size_t>(std::count_if(answer.ranges.begin(), answer.ranges.end(), is_own));
}

}  // namespace

/// An answer says that a node is the master of some slots.
struct cluster_map::claim {
    std::string id;
    node_number node = no_node;       // at its address, if the client knows that
    bool has_its_address = false;     // the client has last seen this id there
    std::size_t replicas = 0;         // that are listed; if it answers itself, they must also be connected
    bool has_known_replica = false;   // one of them is in the last accepted answer
    bool is_only_master = false;      // in the answer
    bool has_reached_master = false;  // another master is listed at an address that is new for it

    // Who says so
    node_number source = no_node;
    std::string source_id;
    bool is_asked_address = false;  // the node itself, at the address that the client has asked
    bool is_own = false;            // the node itself, at whatever address
    bool is_from_master = false;    // a node that the client takes for a master
    bool is_from_replica = false;   // or for a replica of one
};

// ---- What the client believes

std::vector<node_number> cluster_map::masters() const {
    std::vector<node_number> found;
    for (node_number node = 0; node < nodes_.size(); ++node) {
        if (nodes_[node].is_master) found.push_back(node);
    }
    return found;
}

std::vector<node_number> cluster_map::replicas() const {
    std::vector<node_number> found;
    for (const node_state& node : nodes_) {
        if (node.is_master) found.insert(found.end(), node.replicas.begin(), node.replicas.end());
    }
    return found;
}

bool cluster_map::failed_recently(node_number node, nanos now) const noexcept {
    return now - nodes_[node].failed_at < failed_for;
}

std::vector<node_number> cluster_map::failed_masters(nanos now) const {
    auto found = masters();
    std::erase_if(found,
                  [&](node_number master) { return !failed_recently(master, now) && !has_failed(master); });
    return found;
}

std::vector<node_number> cluster_map::masters_of(node_number replica) const {
    auto found = masters();
    std::erase_if(found, [&](node_number master) { return !contains(nodes_[master].replicas, replica); });
    return found;
}

std::vector<node_number> cluster_map::masters_that_miss_replicas() const {
    auto found = masters();
    std::erase_if(found, [this](node_number master) {
        return nodes_[master].replica_ids.size() >= most_replicas_of(nodes_[master].id);
    });
    return found;
}

// After restarts, a former master can have the address of its successor. Only its id shows this.
bool cluster_map::may_use(node_number node, const std::optional<std::string>& id) const {
    const node_state& known = nodes_[node];
    if (known.is_master && disputed_.contains(id.value_or(known.id))) return false;
    return !id || (is_listed_or_exempt(node, *id) && !(known.is_master && was_replaced(*id)));
}

// An IP address that the cluster has named can pass to another deployment. The addresses of the URL and host
// names are the user's. A master that imports its first slot is in no list, but ASK has vouched for it.
bool cluster_map::is_listed_or_exempt(node_number node, const std::string& id) const {
    const bool is_learned_ip = !addresses_[node].is_from_url && !addresses_[node].has_host_name();
    if (!is_learned_ip || nodes_[node].is_vouched_for || members_.empty()) return true;
    return role_of(id) != role::none;
}

// Not for a listed node, which needs no exemption. Another deployment could get its address later.
void cluster_map::vouch_for(node_number node) {
    if (role_of(nodes_[node].id) == role::none) nodes_[node].is_vouched_for = true;
}

// Without CLUSTER MYID, the id that was last listed at this address has to do. Empty if there is none.
std::string cluster_map::id_of_source(const slots_answer& answer) const {
    return answer.source_id.empty() ? nodes_[answer.source].id : answer.source_id;
}

cluster_map::role cluster_map::role_of(const std::string& id) const {
    const auto found = members_.find(id);
    return found == members_.end() ? role::none : found->second.listed_as;
}

std::size_t cluster_map::most_replicas_of(const std::string& id) const {
    const auto found = members_.find(id);
    return found == members_.end() ? 0 : found->second.most_replicas;
}

bool cluster_map::was_replaced(const std::string& id) const {
    const auto found = members_.find(id);
    return found != members_.end() && found->second.was_replaced;
}

// ---- Evidence from requests

route_change cluster_map::on_refusal(node_number node, const wire::refusal& refusal, nanos now) {
    route_change change;
    if (refusal.kind == wire::refusal::kind::unavailable) {
        // A node that was removed from its cluster says this; EXEC puts other text before it. After any other
        // CLUSTERDOWN, the client keeps its connection: a new one would need DNS, which can be down, too.
        if (refusal.text.ends_with("CLUSTERDOWN Hash slot not served") && addresses_[node].has_host_name())
            reconnect(node, pause_after_removal, now, change);
        return change;
    }
    const node_number target = add(resolve(node, refusal.address));
    if (refusal.kind == wire::refusal::kind::ask) {
        vouch_for(target);
    } else {
        nodes_[target].is_master = true;
        slots_[refusal.slot] = target;
        moved_.push_back(refusal.slot);
        if (contains(nodes_[node].replicas, target)) {
            nodes_[target].promoted_at = now;
            // The old master redirects every request in flight, but only its first reply is a new failover.
            if (nodes_[node].is_master) replace_master(node, target, now, change);
        }
    }
    if (target == node) reconnect(node, pause_after_redirection, now, change);
    return change;
}

route_change cluster_map::on_reported_failover(const failover& reported, nanos now) {
    route_change change;
    const node_number old_master = addresses_.find(reported.old_master);
    if (old_master == no_node || !nodes_[old_master].is_master) return change;
    const node_number successor = add(reported.successor);
    vouch_for(successor);
    if (masters().size() == 1) nodes_[successor].is_vouched_for = true;  // see `may_be_rebuilt_replica`
    if (successor == old_master) replace_in_place(old_master, reported.noticed_at, now, change);
    else replace_master(old_master, successor, now, change);
    failed_over_at_ = reported.noticed_at;
    return change;
}

// ---- Evidence from questions

std::vector<node_number> cluster_map::begin_round(random_source& random, nanos now) {
    failed_in_round_.clear();
    without_slots_.clear();
    moved_.clear();
    std::vector<node_number> order(nodes_.size());
    std::iota(order.begin(), order.end(), 0);
    for (std::size_t i = order.size(); i > 1; --i) std::swap(order[i - 1], order[random.below(i)]);
    const auto known_replicas = replicas();
    const auto rank = [&](node_number node) {
        const bool has_role = nodes_[node].is_master || contains(known_replicas, node);
        // An outdated answer ends the round, so that node must not keep the others from being asked.
        if (now - nodes_[node].outdated_at < failed_for) return 4;
        return (has_role ? 0 : 2) + (failed_recently(node, now) ? 1 : 0);
    };
    std::stable_sort(order.begin(), order.end(),
                     [&](node_number one, node_number two) { return rank(one) < rank(two); });
    return order;
}

// A refused answer adds no node: the client would ask it next, and it may have missed the failover, too.
judgement cluster_map::on_slots(const slots_answer& answer, nanos now) {
    if (auto refused = refuse_outsider(answer, now)) {
        failed_in_round_.push_back(answer.source);
        if (refused->verdict == verdict::no_slots) without_slots_.push_back(answer.source);
        return std::move(*refused);
    }
    note_failbacks(answer);
    if (believes(answer, now) && !omits_new_master(slots_in(answer), now)) return accept(answer, now);
    nodes_[answer.source].outdated_at = now;
    judgement refused = refuse_rival(answer, failed_masters(now), now);
    if (addresses_[answer.source].had_several_addresses && !nodes_[answer.source].is_master)
        reconnect(answer.source, pause_after_redirection, now, refused.change);  // another node may know more
    return refused;
}

judgement cluster_map::on_promoted(const slots_answer& answer, nanos now) {
    if (may_be_rebuilt_replica(answer)) nodes_[answer.source].is_vouched_for = true;
    if (auto refused = refuse_outsider(answer, now)) return std::move(*refused);
    const node_number promoted = answer.source;
    if (!is_successor(answer)) return refuse_rival(answer, masters_of(promoted), now);
    if (!answer.source_id.empty()) nodes_[promoted].id = answer.source_id;
    judgement judged{verdict::changed, {}};
    // If a replica has the address of its master, ROLE always shows a master. So the answer counts as a
    // failover only if the id differs from that of the previous answer.
    if (contains(nodes_[promoted].replicas, promoted)) {
        store_ids(answer);
        const auto earlier_id = std::exchange(nodes_[promoted].promoted_id, nodes_[promoted].id);
        if (earlier_id == nodes_[promoted].id) return judged;
        if (earlier_id) nodes_[promoted].replaced_in_place_at = long_ago;  // another failover, however soon
    }
    for (const node_number master : masters_of(promoted))
        replace_master(master, promoted, now, judged.change);
    judged.change.has_new_routes = true;
    return judged;
}

// No request has failed, so there is no reason to risk a wrong master, or to forget a replica that may
// return. Only the master's word on its own replicas counts.
void cluster_map::on_replicas(const slots_answer& answer) {
    const std::string id = nodes_[answer.source].id;
    if (id.empty() || id != id_of_source(answer) || !nodes_[answer.source].is_master) return;
    for (const auto& range : answer.ranges) {
        if (range.master.id != id) continue;
        for (const auto& replica : range.replicas) add_replica(answer.source, replica, range.replicas.size());
    }
}

// ---- The rules for answers

// For a node that is as good as unavailable, so that the round continues.
std::optional<judgement> cluster_map::refuse_outsider(const slots_answer& answer, nanos now) {
    const bool is_former_master =
        nodes_[answer.source].is_master && was_replaced(answer.source_id) && count_own_ranges(answer) > 0;
    if (is_former_master || is_foreign(answer)) return judgement{verdict::stranger, {}};
    if (!answer.ranges.empty()) return std::nullopt;
    judgement refused{verdict::no_slots, {}};
    if (addresses_[answer.source].has_host_name())  // DNS may point to another node by now
        reconnect(answer.source, pause_after_removal, now, refused.change);
    return refused;
}

// A new node of the client's own cluster is in no list yet, either. But it knows some of the other nodes.
bool cluster_map::is_foreign(const slots_answer& answer) const {
    if (answer.source_id.empty() || answer.ranges.empty() ||
        is_listed_or_exempt(answer.source, answer.source_id))
        return false;
    const auto is_member = [this](const wire::listed_node& listed) { return members_.contains(listed.id); };
    return std::none_of(answer.ranges.begin(), answer.ranges.end(), [&](const wire::slot_range& range) {
        return is_member(range.master) ||
               std::any_of(range.replicas.begin(), range.replicas.end(), is_member);
    });
}

// If the only master has failed, a replica that was set up again with a new id lists no known node, either.
bool cluster_map::may_be_rebuilt_replica(const slots_answer& answer) const {
    return is_foreign(answer) && masters().size() == 1 && count_own_ranges(answer) == answer.ranges.size();
}

// A known replica of a failed master is believed without further evidence. If the client has no id of the
// answering node, or the replica was rebuilt with a new one, its address has to do. Any other node there is
// one with a new address.
bool cluster_map::is_successor(const slots_answer& answer) const {
    const node_state& asked = nodes_[answer.source];
    // After two failovers in a row, the master's list of replicas is from before the first.
    if (!asked.is_master && was_replaced(id_of_source(answer))) return false;
    if (lacks_other_replicas(id_of_source(answer), answer.connected_replicas)) return false;
    if (!members_.contains(answer.source_id) || answer.source_id == asked.id || asked.is_master) return true;
    return std::any_of(answer.ranges.begin(), answer.ranges.end(), [&](const wire::slot_range& range) {
        const node_number master = slots_[range.first];
        return range.master.id == answer.source_id && master != no_node &&
               contains(nodes_[master].replicas, answer.source) &&
               may_take_over(make_claim(answer, range), nodes_[master]);
    });
}

// Just after a failover, even the other masters may not know of it.
bool cluster_map::omits_new_master(const std::vector<node_number>& slots, nanos now) const {
    const auto known = masters();
    return std::any_of(known.begin(), known.end(), [&](node_number master) {
        return now - nodes_[master].promoted_at < outdated_for && !contains(slots, master);
    });
}

// An answer counts only if the client believes each change of a master in it, whoever has answered.
bool cluster_map::believes(const slots_answer& answer, nanos now) const {
    for (const auto& range : answer.ranges) {
        std::set<node_number> losers(slots_.begin() + range.first, slots_.begin() + range.last + 1);
        losers.erase(no_node);
        if (!was_replaced(range.master.id)) losers.erase(find(answer.source, range.master.address));
        if (losers.empty()) continue;
        const claim claimed = make_claim(answer, range);
        const auto gives_way = [&](node_number master) { return believes(claimed, master, now); };
        if (!std::all_of(losers.begin(), losers.end(), gives_way)) return false;
    }
    return true;
}

cluster_map::claim cluster_map::make_claim(const slots_answer& answer, const wire::slot_range& range) const {
    // A node can announce its IP address or a host name, so both the name that was asked and its address
    // count.
    const std::vector asked{addresses_[answer.source].address, addresses_.address_behind(answer.source)};
    const auto has_its_address = [&](const wire::listed_node& listed) {
        const node_number node = find(answer.source, listed.address);
        return node != no_node && nodes_[node].id == listed.id;
    };
    claim made;
    made.id = range.master.id;
    made.node = find(answer.source, range.master.address);
    made.has_its_address = has_its_address(range.master);
    made.source = answer.source;
    made.source_id = answer.source_id;
    made.is_asked_address = contains(asked, resolve(answer.source, range.master.address));
    made.is_from_master =
        std::any_of(asked.begin(), asked.end(), [this](const wire::server_address& address) {
            const node_number node = addresses_.find(address);
            return node != no_node && nodes_[node].is_master;
        });
    made.is_from_replica =
        contains(replicas(), answer.source) && !addresses_[answer.source].had_several_addresses;
    // Redis 6.2 also lists the replicas that are only in a restarted node's file nodes.conf.
    made.is_own = made.is_asked_address || (!made.id.empty() && made.id == answer.source_id);
    made.replicas =
        made.is_own ? std::min(range.replicas.size(), answer.connected_replicas) : range.replicas.size();
    made.has_known_replica =
        std::any_of(range.replicas.begin(), range.replicas.end(),
                    [this](const wire::listed_node& listed) { return role_of(listed.id) != role::none; });
    made.is_only_master = true;
    for (const auto& other : answer.ranges) {
        if (other.master == range.master) continue;
        made.is_only_master = false;
        made.has_reached_master = made.has_reached_master || !has_its_address(other.master);
    }
    return made;
}

// Whether slots pass from `master` to the node of the claim.
bool cluster_map::believes(const claim& claimed, node_number master, nanos now) const {
    if (was_replaced(claimed.id) && !confirms_failback(claimed, master, now)) return false;
    // A running cluster keeps its nodes informed. But a replica's word for itself is not enough.
    if (claimed.is_from_master || (claimed.is_from_replica && !claimed.is_own)) return true;
    // Any other node counts only if those have failed, or if it is the master at another address. Perhaps all
    // have restarted, and it is the first.
    const bool gives_up_slots =
        !claimed.is_own && !claimed.source_id.empty() && claimed.source_id == nodes_[master].id;
    return (has_failed(master) || gives_up_slots) && may_take_over(claimed, nodes_[master]);
}

// An answer from before a takeover looks like one from after a failback. Only the successor and its replicas
// certainly know of the takeover. Their word counts even if another shard makes the client refuse the answer.
void cluster_map::note_failbacks(const slots_answer& answer) {
    const std::string& source = answer.source_id;
    const auto is_source = [&](node_number master) {
        return master != no_node &&
               (nodes_[master].id == source || contains(nodes_[master].replica_ids, source));
    };
    for (const auto& range : answer.ranges) {
        if (source.empty() || source == range.master.id || !was_replaced(range.master.id)) continue;
        if (std::any_of(slots_.begin() + range.first, slots_.begin() + range.last + 1, is_source))
            members_[range.master.id].was_replaced = false;
    }
}

// A refused claim of a known node may be right, if the master has failed. So may another known node that
// names a replaced master, unless the failover is recent. The present master is then *disputed*, and gets no
// requests. If it has failed, its late replies do not count, either. A running one keeps its connections,
// because their loss would look like a failure, and confirm the rival.
judgement cluster_map::refuse_rival(const slots_answer& answer, const std::vector<node_number>& failed,
                                    nanos now) {
    const std::string source = id_of_source(answer);
    const bool is_informed = role_of(source) != role::none && now - failed_over_at_ >= outdated_for;
    judgement refused{verdict::outdated, {}};
    for (const auto& range : answer.ranges) {
        const std::string& rival = range.master.id;
        const node_number master = slots_[range.first];
        if (master == no_node || !members_.contains(rival)) continue;
        const bool may_be_failback = is_informed && source != rival && was_replaced(rival);
        if (!may_be_failback && !contains(failed, master)) continue;
        const std::string& id = nodes_[master].id;
        if (id.empty() || id == rival || disputed_.contains(id)) continue;
        disputed_[id] = {.rival = rival,
                         .may_be_removed = role_of(rival) == role::none && !was_replaced(rival)};
        refused.change.disputed.push_back(master);
        if (!contains(failed, master)) continue;
        refused.change.distrusted.push_back(master);
        refused.change.reconnected.push_back(master);
    }
    return refused;
}

// Whether an accepted answer of `source` ends a dispute. The master and its other replicas may be on one side
// of a partition, where they may even list the rival as a connected replica. But a rival that was removed
// from the cluster never gives up its claim.
bool cluster_map::settles(const std::string& source, const std::string& master, const dispute& open) const {
    if (source.empty() || source == master) return false;
    if (source == open.rival || open.may_be_removed) return true;
    return std::none_of(nodes_.begin(), nodes_.end(), [&](const node_state& node) {
        return node.id == master && contains(node.replica_ids, source);
    });
}

// The poll lets the client know more replicas, and each of them can have taken over and been replaced again.
// As a successor, it would have the other replicas of the failed master.
bool cluster_map::lacks_other_replicas(const std::string& id, std::size_t replicas) const {
    const auto known = members_.find(id);
    return known != members_.end() && known->second.is_from_poll &&
           replicas + 1 < known->second.most_replicas;
}

// Other known nodes count if the client cannot ask the successor, or cannot tell whether it has.
bool cluster_map::confirms_failback(const claim& claimed, node_number master, nanos now) const {
    if (claimed.source_id == claimed.id) return false;
    const bool has_lost_address = master == claimed.node || master == claimed.source;
    const bool cannot_ask = failed_recently(master, now) || has_lost_address;
    const bool cannot_tell = claimed.source_id.empty() || nodes_[master].id.empty();
    return (claimed.is_from_master || claimed.is_from_replica) && (cannot_ask || cannot_tell);
}

// Whether this master knows no slots, or all masters have failed in this round.
bool cluster_map::has_failed(node_number master) const {
    const auto all = masters();
    return contains(without_slots_, master) || std::all_of(all.begin(), all.end(), [this](node_number node) {
               return contains(failed_in_round_, node);
           });
}

// A node with a new address may be a former master that has restarted. Neither this node nor an idle client
// need know of the failover.
bool cluster_map::may_take_over(const claim& claimed, const node_state& master) const {
    const bool is_replica = contains(master.replica_ids, claimed.id);
    const bool is_related = is_replica || (!master.id.empty() && claimed.id == master.id);
    const std::size_t most_replicas = most_replicas_of(claimed.id);
    const bool has_rejoined = most_replicas > 0 && claimed.has_its_address && claimed.has_known_replica;
    if (!is_related && !has_rejoined && claimed.is_asked_address) return false;  // perhaps of another cluster
    if (is_replica && claimed.has_its_address) return !lacks_other_replicas(claimed.id, claimed.replicas);
    // The successor of a former master does not replicate from it, so one replica is missing.
    if (most_replicas > 0) return claimed.replicas >= most_replicas;
    if (!is_related) return true;  // a new node, or slots were moved
    // It may have a replica that the client has never seen. Other nodes would have told it of a failover.
    if (claimed.replicas > 0 || claimed.has_reached_master) return true;
    // A cluster of one node has no others to reach. But a name with several addresses shows that there are.
    return claimed.is_only_master && !addresses_.has_name_with_several_addresses();
}

// ---- Addresses

wire::server_address cluster_map::resolve(node_number source, const wire::server_address& address) const {
    return addresses_.resolve(addresses_[source].address.host, address);
}

node_number cluster_map::find(node_number source, const wire::server_address& address) const {
    return addresses_.find(resolve(source, address));
}

node_number cluster_map::add(const wire::server_address& address) {
    const node_number node = addresses_.expect(address);
    nodes_.resize(addresses_.size());
    return node;
}

// The master of each slot according to an answer; `no_node` if the client does not know its address.
std::vector<node_number> cluster_map::slots_in(const slots_answer& answer) const {
    std::vector<node_number> slots(slots_.size(), no_node);
    for (const auto& range : answer.ranges)
        std::fill(slots.begin() + range.first, slots.begin() + range.last + 1,
                  find(answer.source, range.master.address));
    // MOVED replies that arrived after CLUSTER SLOTS was sent are newer than its reply.
    for (const auto slot : moved_) slots[slot] = slots_[slot];
    return slots;
}

}  // namespace redislock::engine
