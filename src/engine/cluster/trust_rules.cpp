#include "engine/cluster/trust_rules.hpp"

#include <algorithm>
#include <format>
#include <set>
#include <utility>
#include <vector>

namespace redislock::engine {
namespace {

// After this time, a node has heard from the other nodes, even if all of them have restarted.
constexpr nanos informed_after = 120 * second;
// After this time without an accepted answer, the user may have replaced the whole cluster.
constexpr nanos replaced_after = 10 * second;

// ---- Rule 1

// If the answer gives the successor's slot to a master that is at least as new, its node has not missed the
// change: only some slots have migrated, and `claimant` has kept the others.
bool brings_back_former_master(const cluster_view& view, const node_answer& answer,
                               const std::string& claimant) {
    const auto found = view.former_masters.find(claimant);
    if (found == view.former_masters.end()) return false;
    const former_master& former = found->second;
    return answer.epoch_of(claimant) < former.successor_epoch &&
           answer.epoch_of_slot(former.slot) < former.successor_epoch;
}

// Whether `claimant` is older than the owner of its slots, and the answer does not know of the owner's epoch.
bool misses_epoch(const cluster_view& view, const node_answer& answer, const std::string& claimant,
                  const std::string& owner_id, std::int64_t owner_epoch) {
    if (answer.epoch_of(claimant) >= owner_epoch) return false;
    if (owner_id.empty()) return true;
    if (answer.find(owner_id) != nullptr) return answer.epoch_of(owner_id) < owner_epoch;
    // The answer omits the owner. A node that was cut off may never have met the owner.
    if (brings_back_former_master(view, answer, claimant)) return true;
    // Otherwise, if the last accepted answer lists the answering node, this node has forgotten the owner, as
    // after a lost shard, so its answer counts. But a member that is no longer listed may be a former master,
    // which has never met the owner.
    const auto lists_source = [&](const known_node& node) {
        return std::ranges::contains(node.listed_ids, answer.source_id);
    };
    return view.members.contains(answer.source_id) && std::ranges::none_of(view.nodes, lists_source);
}

bool is_older(const cluster_view& view, const node_answer& answer, const wire::slot_range& claim,
              const known_node& owner) {
    const auto is_newer = [&](const shadowed_master& master) {
        const bool overlaps = master.range.first <= claim.last && claim.first <= master.range.last;
        const std::string& id = master.range.master.id;
        return overlaps && id != claim.master.id &&
               misses_epoch(view, answer, claim.master.id, id, master.epoch);
    };
    if (std::ranges::any_of(owner.shadowed, is_newer)) return true;
    return owner.id != claim.master.id &&
           misses_epoch(view, answer, claim.master.id, owner.id_of_epoch(), owner.epoch);
}

node_number find_newer_master(const cluster_view& view, const node_answer& answer) {
    for (const auto& range : answer.ranges) {
        const std::set<node_number> owners(view.slots.begin() + range.first,
                                           view.slots.begin() + range.last + 1);
        for (const node_number owner : owners) {
            if (owner != no_node && is_older(view, answer, range, view.nodes[owner])) return owner;
        }
    }
    return no_node;
}

// For servers without real epochs. Just after a failover, even the other masters may not know of the
// successor.
node_number find_omitted_successor(const cluster_view& view, const node_answer& answer, nanos now) {
    for (const node_number master : view.masters()) {
        const bool is_new = now - view.nodes[master].promoted_at < outdated_for;
        if (is_new && !std::ranges::contains(view.slots_in(answer), master)) return master;
    }
    return no_node;
}

// ---- Rule 2

// The confirmed master that the client has used so far for the slots that the answer gives to `master`.
previous_master find_previous_master(const cluster_view& view, const node_answer& answer, node_number master,
                                     const std::string& id) {
    const auto is_other = [&](node_number owner) { return owner != no_node && owner != master; };
    const known_node* owner = &view.nodes[master];
    for (const auto& range : answer.ranges) {
        const auto end = view.slots.begin() + range.last + 1;
        const auto found = std::find_if(view.slots.begin() + range.first, end, is_other);
        if (range.master.id != id || found == end) continue;
        owner = &view.nodes[*found];
        if (!owner->unconfirmed) return {owner->id, owner->replied_at};
        break;
    }
    return owner->unconfirmed ? owner->unconfirmed->previous : previous_master{};
}

// A rolling restart stops the previous master just after it has become a replica, so the new master can
// confirm itself without this replica. But if the new master has started after the client's last reply from
// the previous master, the client may have missed a failover and a failback. Then the previous master may be
// the real master, so it is required, too.
std::vector<wire::cluster_member> find_required_replicas(const node_answer& answer,
                                                         const previous_master& previous, nanos started_at) {
    const bool is_exempt = previous.replied_at && started_at <= *previous.replied_at;
    std::vector<wire::cluster_member> required;
    for (const auto& member : answer.members) {
        const bool is_replica = !member.master_id.empty() && member.master_id == answer.source_id;
        if (is_replica && !(is_exempt && member.id == previous.id)) required.push_back(member);
    }
    return required;
}

std::string describe_missing(std::vector<wire::cluster_member> replicas, std::size_t connected) {
    const auto down = std::ranges::count_if(replicas, &wire::cluster_member::is_down);
    if (std::cmp_greater_equal(down, replicas.size() - connected))
        std::erase_if(replicas, [](const wire::cluster_member& replica) { return !replica.is_down; });
    std::ranges::sort(replicas, {}, &wire::cluster_member::id);  // so that the text stays the same
    std::string ids;
    for (const auto& replica : replicas) ids.append(ids.empty() ? "" : ", ").append(replica.id);
    const bool is_one = replicas.size() == 1;
    const std::string missing =
        is_one ? "its replica " + ids + " is missing" : "its replicas " + ids + " are not all connected";
    return std::format(
        "{}; waiting up to {} s. If {} replica is gone for good, run CLUSTER FORGET with its id on each node",
        missing, informed_after / second, is_one ? "this" : "such a");
}

// ---- Rule 3

bool are_all_masters_gone(const cluster_view& view, node_number source, nanos now) {
    return std::ranges::all_of(view.masters(), [&](node_number master) {
        return master == source || std::ranges::contains(view.failed_in_round, master) ||
               view.failed_recently(master, now);
    });
}

// Whether the masters of the answer may have taken over from the known masters, which the cluster has
// forgotten since. Successors have greater epochs, though some hosted services report equal ones. The epochs
// of another cluster mean nothing, and a second address in the URL may lead to another cluster.
bool shows_successors(const cluster_view& view, const node_answer& answer) {
    const bool shares_node =
        std::ranges::any_of(view.members, [&](const auto& id) { return answer.lists(id); });
    const bool is_only_url =
        view.addresses[answer.source].is_from_url && !view.addresses.has_several_from_url();
    const auto has_successor = [&](const wire::slot_range& range) {
        const node_number owner = view.slots[range.first];
        if (owner == no_node) return true;
        const std::int64_t epoch = answer.epoch_of(range.master.id);
        return shares_node ? epoch >= view.nodes[owner].epoch : epoch > view.nodes[owner].epoch;
    };
    return (shares_node || is_only_url) && std::ranges::all_of(answer.ranges, has_successor);
}

bool is_foreign(const cluster_view& view, const node_answer& answer, nanos now) {
    if (view.members.empty()) return false;
    const bool is_removed = view.removed.contains(answer.source_id);
    const auto is_listed = [&](node_number master) { return answer.lists(view.nodes[master].id_of_epoch()); };
    if (!is_removed && std::ranges::any_of(view.masters(), is_listed)) return false;
    if (!are_all_masters_gone(view, answer.source, now)) return true;
    const bool is_users = view.is_users_address(answer.source);
    if (is_users && view.searching_since <= now - replaced_after) return false;
    if (is_removed) return true;
    const bool has_masters_name = is_users && view.nodes[answer.source].is_master;
    return !has_masters_name && !shows_successors(view, answer);
}

}  // namespace

std::string why_outdated(const cluster_view& view, const node_answer& answer, nanos now) {
    node_number newer = answer.has_epochs() ? find_newer_master(view, answer) : no_node;
    if (newer == no_node && !answer.has_epoch_above_0()) newer = find_omitted_successor(view, answer, now);
    if (newer == no_node) return {};
    return std::format(
        "{} names a former master, and does not know of the newer master {}; waiting for the newer master or "
        "its successor. If it is lost for good, and you continue with the former master, restart this "
        "process",
        view.address_of(answer.source), view.address_of(newer));
}

bool names_former_master(const cluster_view& view, node_number sender, node_number target) {
    const auto former = view.former_masters.find(view.nodes[target].id);
    return former != view.former_masters.end() && former->second.successor != sender;
}

// A node that has run for a while knows its cluster. A younger node can speak only for itself: only a replica
// can have replaced a master, so a master that has all its replicas is no former master.
std::optional<missing_confirmation> check_confirmation(const cluster_view& view, const node_answer& answer,
                                                       node_number master, const std::string& id, nanos now) {
    const known_node& known = view.nodes[master];
    const bool has_new_address = !view.members.empty() && !std::ranges::contains(known.listed_ids, id);
    if (!has_new_address && !known.unconfirmed) return std::nullopt;
    if (!answer.uptime || *answer.uptime >= informed_after) return std::nullopt;
    missing_confirmation missing{find_previous_master(view, answer, master, id), {}};
    if (id != answer.source_id) {
        if (!has_new_address && known.unconfirmed) missing.reason = known.unconfirmed->reason;
        return missing;
    }
    // Redis counts whole seconds, so a node that has just started can already report an uptime of 1 s.
    const nanos started_before = now - *answer.uptime + second;
    auto required = find_required_replicas(answer, missing.previous, started_before);
    if (required.size() <= answer.connected_replicas) return std::nullopt;
    missing.reason = describe_missing(std::move(required), answer.connected_replicas);
    return missing;
}

std::string why_unconfirmed(const cluster_view& view, node_number master) {
    const known_node& known = view.nodes[master];
    if (!known.is_master || !known.unconfirmed) return {};
    const std::string start = view.address_of(master) + " has restarted with a new address, and ";
    if (!known.unconfirmed->reason.empty()) return start + known.unconfirmed->reason;
    return std::format(
        "{}has not confirmed that it is still the master; waiting for its answer, or for a node that has run "
        "for {} s",
        start, informed_after / second);
}

std::string why_foreign(const cluster_view& view, const node_answer& answer, nanos now) {
    if (!is_foreign(view, answer, now)) return {};
    const bool is_removed = view.removed.contains(answer.source_id);
    return std::format(
        "{} {}; waiting for the known masters. If all of them are gone, the addresses of the URL count after "
        "{} s",
        view.address_of(answer.source),
        is_removed ? "was removed from the cluster" : "belongs to another cluster", replaced_after / second);
}

bool is_newer_in_same_cluster(const node_answer& refused, const node_answer& accepted) {
    if (accepted.find(refused.source_id) == nullptr) return false;
    bool has_newer_master = false;
    for (const auto& range : accepted.ranges) {
        const std::int64_t epoch = accepted.epoch_of(range.master.id);
        if (refused.epoch_of_slot(range.first) < epoch) return false;
        has_newer_master |= refused.lists(range.master.id) && refused.epoch_of_slot(range.first) > epoch;
    }
    return has_newer_master;
}

bool is_users_address_due(const cluster_view& view, nanos now) {
    return view.searching_since <= now - replaced_after && view.refuses_users_address();
}

// After restarts, a former master or another deployment can have a node's address. A host name may lead to a
// new node that is in no list yet.
std::string why_wrong_node(const cluster_view& view, node_number node, const std::string& id) {
    const known_node& known = view.nodes[node];
    if (view.members.empty() || std::ranges::contains(known.listed_ids, id)) return {};
    if (known.is_vouched_for && known.vouched_id.value_or(id) == id) return {};
    if (!view.members.contains(id) && view.is_users_address(node)) return {};
    return view.address_of(node) +
           " is not the node that the cluster has listed at this address, so it may be a former master, or "
           "belong to another cluster; waiting until the cluster lists it, or names another master";
}

}  // namespace redislock::engine
