#include "engine/cluster/cluster_map.hpp"

#include <algorithm>
#include <map>
#include <utility>

#include "engine/cluster/asking_order.hpp"
#include "engine/cluster/report_rules.hpp"
#include "engine/cluster/trust_rules.hpp"

namespace redislock::engine {
namespace {

constexpr nanos same_failover_for = 2 * second;  // see `replace_in_place`

// The shortest pauses between two new connections that try to reach another node behind the same address. If
// a node redirects to its own address, a load balancer may have chosen a replica, and the next connection can
// already reach the master.
constexpr nanos pause_after_removal = 1 * second;
constexpr nanos pause_after_redirection = 100 * millisecond;

// The client does not notice when a node becomes a replica, as a former master does after its restart. So a
// node that was no master, and has a greater epoch than an old master of the same cluster, has taken over,
// unless the old master still has slots at another address. If a migration has moved all slots instead, no
// harm is done, because the old master would have redirected each request in flight.
bool was_unlisted_replica(const cluster_view& view, const std::vector<known_node>& before,
                          node_number old_master, node_number successor) {
    const known_node& replaced = before[old_master];
    const known_node& promoted = view.nodes[successor];
    const auto is_promoted = [&](const known_node& node) { return node.is_master && node.id == promoted.id; };
    const bool was_master = (successor < before.size() && before[successor].is_master) ||
                            std::ranges::any_of(before, is_promoted);
    const bool is_member = view.members.contains(replaced.id) && !view.removed.contains(replaced.id);
    const auto keeps_slot = [&](node_number owner) {
        return owner != no_node && view.nodes[owner].id == replaced.id;
    };
    return !was_master && is_member && promoted.epoch > replaced.epoch &&
           std::ranges::none_of(view.slots, keeps_slot);
}

// What the client knows of the master of one slot, even if another master has the same address.
known_node as_master_of(std::optional<std::uint16_t> slot, known_node node) {
    if (const shadowed_master* shadowed = slot ? node.find_shadowed(*slot) : nullptr) {
        node.id = shadowed->range.master.id;
        node.epoch = shadowed->epoch;
    }
    return node;
}

}  // namespace

std::string cluster_map::why_untrusted(node_number node) const {
    if (std::string reason = why_unconfirmed(view_, node); !reason.empty()) return reason;
    const auto& id = view_.nodes[node].refused_id;
    return id ? why_wrong_node(view_, node, *id) : "";
}

std::vector<std::string> cluster_map::refusals() const {
    std::vector<std::string> found;
    for (node_number node = 0; node < view_.nodes.size(); ++node) {
        const known_node& known = view_.nodes[node];
        // The next round asks an unconfirmed master first, and usually ends the wait.
        const bool is_asked_next =
            known.unconfirmed && known.unconfirmed->reason.empty() && known.unanswered_at == long_ago;
        found.push_back(known.is_master && !is_asked_next ? why_untrusted(node) : "");
        found.push_back(known.refusal);
    }
    std::erase(found, "");
    return found;
}

// ---- Evidence from requests

bool cluster_map::on_connection(node_number node, const std::optional<std::string>& id) {
    known_node& known = view_.nodes[node];
    if (known.is_unconfirmed_master()) return false;
    const bool is_wrong = id && !why_wrong_node(view_, node, *id).empty();
    known.refused_id = is_wrong ? id : std::nullopt;
    known.needs_new_connection = is_wrong;
    if (known.is_vouched_for && !known.vouched_id) known.vouched_id = id;
    return !is_wrong;
}

void cluster_map::on_reply(node_number node, nanos sent_at) {
    known_node& known = view_.nodes[node];
    known.replied_at = std::max(known.replied_at.value_or(sent_at), sent_at);
    if (sent_at > known.unanswered_at) known.unanswered_at = long_ago;
}

// Without rule 4, a node of a new cluster can reply at a master's address. And a master that was reset still
// answers requests without a key.
void cluster_map::on_success(node_number node, nanos sent_at) noexcept {
    const known_node& known = view_.nodes[node];
    const bool is_in_cluster = !known.was_foreign && !known.has_no_slots;
    if (known.is_master && is_in_cluster && sent_at > view_.searching_since) view_.searching_since = never;
}

route_change cluster_map::on_refusal(node_number node, const wire::refusal& refusal, nanos now) {
    route_change change;
    if (refusal.kind == wire::refusal::kind::unavailable) {
        // A node that was removed from its cluster replies with this error; EXEC puts other text before the
        // error. After any other CLUSTERDOWN, the client keeps its connection: a new connection would need
        // DNS, which can be down, too.
        if (refusal.text.ends_with("CLUSTERDOWN Hash slot not served") &&
            view_.addresses[node].has_host_name())
            reconnect(node, pause_after_removal, now, change);
        return change;
    }
    const node_number target = add(view_.resolve(node, refusal.address));
    if (refusal.kind == wire::refusal::kind::ask) {
        vouch_for(target, change);
    } else if (!names_former_master(view_, node, target)) {
        view_.nodes[target].is_master = true;
        view_.slots[refusal.slot] = target;
        view_.redirections.push_back({.slot = refusal.slot, .sender = node, .arrived_at = now});
        if (std::ranges::contains(view_.nodes[node].replicas, target)) {
            view_.nodes[target].promoted_at = now;
            // The old master redirects every request in flight, but only its first reply is a new failover.
            if (view_.nodes[node].is_master) replace_master(node, target, refusal.slot, now, change);
        }
    }
    if (target == node) reconnect(node, pause_after_redirection, now, change);
    return change;
}

route_change cluster_map::on_reported_failover(const failover& reported, nanos now) {
    route_change change;
    const node_number old_master = find_replaced_master(view_, reported);
    if (old_master == no_node) return change;
    const node_number successor = add(reported.successor);
    const std::string& id = reported.nodes.successor_id;
    // After a failover and a failback that this loop has missed, its master only gets a greater epoch.
    if (successor == old_master && (id.empty() || id != view_.nodes[old_master].id))
        replace_in_place(old_master, reported.noticed_at, now, change);
    store_successor(successor, reported, change);
    if (successor != old_master) replace_master(old_master, successor, reported.nodes.slot, now, change);
    else if (!id.empty()) view_.nodes[successor].promoted_at = now;
    for (auto& replacement : change.failovers) replacement.tells_other_loops = false;  // they have the report
    failed_over_at_ = reported.noticed_at;
    return change;
}

// The reporting loop has confirmed the successor at this address.
void cluster_map::store_successor(node_number successor, const failover& reported, route_change& change) {
    const std::string& id = reported.nodes.successor_id;
    known_node& known = view_.nodes[successor];
    if (id.empty() || view_.members.empty()) {
        vouch_for(successor, change);
        return;
    }
    if (std::exchange(known.id, id) != id) {
        known.epoch = 0;
        known.listed_ids.clear();
        change.rechecked.push_back(successor);
    }
    if (!std::ranges::contains(known.listed_ids, id)) known.listed_ids.push_back(id);
    known.epoch = std::max(known.epoch, reported.nodes.successor_epoch);
    known.unconfirmed.reset();
    view_.members.insert(id);
    view_.removed.erase(id);
}

// Exempts a node from rule 4, because CLUSTER SLOTS does not list a master that is importing its first slot.
// A listed node needs no exemption.
void cluster_map::vouch_for(node_number node, route_change& change) {
    known_node& known = view_.nodes[node];
    if (!known.listed_ids.empty() || std::exchange(known.is_vouched_for, true)) return;
    change.rechecked.push_back(node);  // an open connection tells `on_connection` which node is meant
}

// ---- Evidence from questions

std::vector<node_number> cluster_map::begin_round(random_source& random, nanos now) {
    view_.failed_in_round.clear();
    view_.redirections.clear();
    begin_search(now);
    return make_asking_order(view_, ++rounds_ % 2 == 0, random, now);
}

void cluster_map::on_no_answer(node_number node, nanos now) {
    view_.failed_in_round.push_back(node);
    view_.nodes[node].unanswered_at = now;
}

judgement cluster_map::on_answer(const node_answer& answer, nanos now) {
    auto refused = refuse(answer, now);
    if (refused) view_.failed_in_round.push_back(answer.source);
    judgement judged = refused ? std::move(*refused) : accept_newest(answer, now);
    // Replace the connections that rule 4 has refused, because a new connection may reach the listed node.
    // `on_connection` cannot do this, because its caller still uses the old connection.
    for (node_number node = 0; node < view_.nodes.size(); ++node) {
        if (std::exchange(view_.nodes[node].needs_new_connection, false))
            reconnect(node, pause_after_removal, now, judged.change);
    }
    return judged;
}

judgement cluster_map::on_promoted(const node_answer& answer, nanos now) {
    view_.redirections.clear();
    if (auto refused = refuse(answer, now)) return std::move(*refused);
    const node_number promoted = answer.source;
    if (!std::ranges::contains(view_.nodes[promoted].replicas, promoted) || view_.is_new_cluster(answer))
        return accept_newest(answer, now);
    // If a replica has the address of its master, ROLE always shows a master. So the answer counts as a
    // failover only if the id differs from that of the previous answer.
    judgement judged{{}, true, {}};
    store_nodes(answer, now);
    known_node& shared = view_.nodes[promoted];
    const auto earlier_id = std::exchange(shared.promoted_id, shared.id);
    if (earlier_id == shared.id) return judged;
    if (earlier_id) shared.replaced_in_place_at = long_ago;  // another failover, however soon
    for (const node_number master : view_.masters()) {
        if (std::ranges::contains(view_.nodes[master].replicas, promoted))
            replace_master(master, promoted, std::nullopt, now, judged.change);
    }
    judged.change.has_new_routes = true;
    return judged;
}

// Applies rules 3 and 1.
std::optional<judgement> cluster_map::refuse(const node_answer& answer, nanos now) {
    store_own_word(answer);
    known_node& source = view_.nodes[answer.source];
    source.unanswered_at = long_ago;
    source.refusal = answer.ranges.empty() ? "" : why_foreign(view_, answer, now);
    source.was_foreign = !source.refusal.empty();
    source.has_no_slots = answer.ranges.empty();
    if (source.was_foreign) view_.foreign_answers[answer.source_id] = answer;
    else view_.foreign_answers.erase(answer.source_id);
    if (!answer.ranges.empty() && !source.was_foreign) {
        source.refusal = why_outdated(view_, answer, now);
        if (source.refusal.empty()) return std::nullopt;
        source.inconclusive_at = now;
    }
    if (answer.ranges.empty() && answer.has_removed_ranges) {
        source.refusal = view_.address_of(answer.source) + " says that " +
                         unserved_slots(answer.ranges, view_.slots.size()).describe();
    }
    judgement refused{source.refusal, false, {}};
    if (refused.refusal.empty())
        refused.refusal = view_.address_of(answer.source) + " is a cluster node without slots";
    if (!source.was_foreign) {
        for (const auto& range : answer.ranges) {  // the newer master may be any of these nodes by now
            add(answer.source, range.master);
            for (const auto& replica : range.replicas) add(answer.source, replica);
        }
    }
    if (view_.addresses[answer.source].has_host_name())  // the name may lead to another node by now
        reconnect(answer.source, pause_after_removal, now, refused.change);
    return refused;
}

// Stores what an answer shows about the answering node itself, even if the answer is refused: the node runs,
// and it knows its own epoch, which falls when a backup is restored. The epoch is ignored if the client has
// asked before it learned that this node has taken over, because a blocking client can read an answer late.
void cluster_map::store_own_word(const node_answer& answer) {
    if (answer.source_id.empty()) return;
    const wire::cluster_member* own = answer.find(answer.source_id);
    for (known_node& node : view_.nodes) {
        if (node.unconfirmed && node.unconfirmed->previous.id == answer.source_id)
            node.unconfirmed->previous.replied_at = answer.asked_at;
        if (node.id == answer.source_id)
            node.replied_at = std::max(node.replied_at.value_or(answer.asked_at), answer.asked_at);
        if (node.id_of_epoch() == answer.source_id && own != nullptr && answer.asked_at >= node.promoted_at) {
            node.epoch = std::min(node.epoch, own->epoch);
            node.has_doubted_epoch = false;
        }
        for (auto& [range, epoch] : node.shadowed) {
            if (range.master.id == answer.source_id && own != nullptr) epoch = std::min(epoch, own->epoch);
        }
    }
}

// ---- Storing an answer

// `answer` has passed the rules. It may show that an answer which rule 3 has refused is the newer one.
judgement cluster_map::accept_newest(const node_answer& answer, nanos now) {
    const auto refused = std::exchange(view_.foreign_answers, {});
    const node_answer* newest = &answer;
    for (const auto& [id, other] : refused) {
        if (is_newer_in_same_cluster(other, *newest) && why_outdated(view_, other, now).empty())
            newest = &other;
    }
    return accept(*newest, now);
}

judgement cluster_map::accept(const node_answer& answer, nanos now) {
    const std::vector<known_node> before = view_.nodes;
    const bool is_new_cluster = view_.is_new_cluster(answer);
    for (const auto& range : answer.ranges) {
        const node_number master = add(answer.source, range.master);
        std::vector<node_number> replicas;
        replicas.reserve(range.replicas.size());
        for (const auto& replica : range.replicas) replicas.push_back(add(answer.source, replica));
        view_.nodes[master].replicas = std::move(replicas);
    }
    store_nodes(answer, now);
    view_.searching_since = never;
    judgement judged;
    std::vector<node_number> slots = view_.slots_in(answer);
    const auto keeps_slots = [&](node_number master) { return std::ranges::contains(slots, master); };
    judged.has_changed = slots != view_.slots || !std::ranges::all_of(view_.masters(), keeps_slots);
    if (judged.has_changed) move_slots(std::move(slots), before, now, judged.change);
    if (is_new_cluster) view_.former_masters.clear();  // the client may return to the old cluster
    for (const auto& range : answer.ranges) view_.former_masters.erase(range.master.id);
    choose_reports(is_new_cluster, judged.change);
    if (view_.needs_word_of_master()) view_.nodes[answer.source].inconclusive_at = now;
    const auto replicas = view_.replicas();
    for (node_number node = 0; node < view_.nodes.size(); ++node) {
        known_node& known = view_.nodes[node];
        known.is_vouched_for = known.was_foreign = known.has_no_slots = false;
        known.vouched_id.reset();
        known.refusal.clear();
        if (!known.is_master) known.refused_id.reset();
        if (!known.is_master && !std::ranges::contains(replicas, node))
            judged.change.unlisted.push_back(node);
        if (!known.is_master || node >= before.size()) continue;
        if (known.id == before[node].id &&
            known.unconfirmed.has_value() == before[node].unconfirmed.has_value())
            continue;
        judged.has_changed = true;
        judged.change.rechecked.push_back(node);
    }
    return judged;
}

// The other loops would not wait for a confirmation, so they learn of a takeover only after it. They learn
// nothing of a new cluster, because they would take its master for a member of the old cluster.
void cluster_map::choose_reports(bool is_new_cluster, route_change& change) {
    for (auto& replacement : change.failovers) {
        known_node& successor = view_.nodes[replacement.successor];
        if (is_new_cluster) replacement.tells_other_loops = false;
        else if (successor.unconfirmed) successor.unreported = replacement;
    }
    for (known_node& node : view_.nodes) {
        if (!node.unreported || node.is_unconfirmed_master()) continue;
        route_change::replacement confirmed = *node.unreported;
        node.unreported.reset();
        if (!node.is_master || node.id != confirmed.nodes.successor_id) continue;
        confirmed.tells_other_loops = true;
        confirmed.is_new = false;
        change.failovers.push_back(std::move(confirmed));
    }
}

// If a master and its replica have the same address, they are one node, which gets the master's id.
void cluster_map::store_nodes(const node_answer& answer, nanos now) {
    store_confirmations(answer, now);
    store_members(answer);
    // Another node cannot lower a master's epoch: it may have missed a failover and the failback, and rule 1
    // would then accept the master in between.
    std::map<std::string, std::int64_t> known_epochs;
    for (const auto& member : answer.members) known_epochs[member.id] = view_.epoch_of(member.id);
    for (known_node& node : view_.nodes) node.listed_ids.clear();
    for (const auto& range : answer.ranges) {
        for (const auto& replica : range.replicas) store_listing(answer.source, replica);
    }
    for (const auto& range : answer.ranges) {
        known_node& master = store_listing(answer.source, range.master);
        const std::int64_t listed_epoch = answer.epoch_of(master.id);
        master.epoch = std::max(listed_epoch, known_epochs[master.id]);
        master.has_doubted_epoch = master.epoch > listed_epoch;
        master.replica_ids.clear();
        for (const auto& replica : range.replicas) master.replica_ids.push_back(replica.id);
        for (const auto& member : answer.members) {
            if (!master.id.empty() && member.master_id == master.id) master.replica_ids.push_back(member.id);
        }
    }
    store_shadowed_masters(answer, known_epochs);
    store_lost_addresses(answer);
    store_own_word(answer);  // for a source whose id was unknown
}

void cluster_map::store_shadowed_masters(const node_answer& answer,
                                         std::map<std::string, std::int64_t>& known_epochs) {
    for (known_node& node : view_.nodes) node.shadowed.clear();
    for (const auto& range : answer.ranges) {
        known_node& node = view_.nodes[add(answer.source, range.master)];
        const std::string& id = range.master.id;
        if (node.id == id) continue;
        node.shadowed.push_back({.range = range, .epoch = std::max(answer.epoch_of(id), known_epochs[id])});
    }
}

// Another master may be listed with the address that a master has lost.
void cluster_map::store_lost_addresses(const node_answer& answer) {
    view_.unserved = unserved_slots(answer.ranges, view_.slots.size());
    std::map<node_number, bool> is_listed;
    for (const auto& range : answer.ranges) is_listed[add(answer.source, range.master)] |= range.has_address;
    for (known_node& node : view_.nodes) node.has_lost_address = false;
    for (const auto& [master, has_address] : is_listed) view_.nodes[master].has_lost_address = !has_address;
}

// Applies rule 2. It needs the view from before the answer, so all masters are judged first.
void cluster_map::store_confirmations(const node_answer& answer, nanos now) {
    std::map<node_number, std::optional<missing_confirmation>> judged;
    for (const auto& range : answer.ranges) {
        const node_number master = add(answer.source, range.master);
        if (!judged.contains(master))
            judged[master] = check_confirmation(view_, answer, master, range.master.id, now);
    }
    for (auto& [master, missing] : judged) view_.nodes[master].unconfirmed = std::move(missing);
}

void cluster_map::store_members(const node_answer& answer) {
    view_.has_epochs = answer.has_epochs();
    if (!answer.has_epochs())
        return;  // CLUSTER SLOTS omits the nodes that are down, so none counts as removed
    if (view_.is_new_cluster(answer)) view_.members.clear();
    view_.removed = view_.members;
    for (const auto& member : answer.members) {
        view_.members.insert(member.id);
        view_.removed.erase(member.id);
        if (!member.master_id.empty()) view_.former_masters.erase(member.id);
    }
}

known_node& cluster_map::store_listing(node_number source, const wire::listed_node& listed) {
    const node_number node = add(source, listed);
    known_node& known = view_.nodes[node];
    known.id = listed.id;
    if (!std::ranges::contains(known.listed_ids, listed.id)) known.listed_ids.push_back(listed.id);
    if (!listed.id.empty()) view_.members.insert(listed.id);
    return known;
}

// A master that has lost all its slots was demoted if it is a replica now, or if one of its replicas has
// these slots, even a replica that no answer has listed. Otherwise, the slots have moved to another shard.
void cluster_map::move_slots(std::vector<node_number> slots, const std::vector<known_node>& before, nanos now,
                             route_change& change) {
    const auto old_slots = std::exchange(view_.slots, std::move(slots));
    view_.addresses.expect_all();
    change.has_new_routes = true;
    for (node_number node = 0; node < view_.nodes.size(); ++node) {
        const bool was_master =
            std::exchange(view_.nodes[node].is_master, std::ranges::contains(view_.slots, node));
        if (!was_master || view_.nodes[node].is_master) continue;
        const auto slot = static_cast<std::size_t>(std::ranges::find(old_slots, node) - old_slots.begin());
        const node_number successor = slot < view_.slots.size() ? view_.slots[slot] : no_node;
        const bool is_demoted = successor != no_node &&
                                (std::ranges::contains(view_.nodes[successor].replicas, node) ||
                                 std::ranges::contains(before[node].replicas, successor) ||
                                 std::ranges::contains(before[node].replica_ids, view_.nodes[successor].id) ||
                                 was_unlisted_replica(view_, before, node, successor));
        if (is_demoted) demote(node, before[node], successor, static_cast<std::uint16_t>(slot), now, change);
        else change.emptied.push_back(node);
    }
}

// ---- Failovers

// After a failover, the replica has all slots of its master, and a greater epoch. `slot` is the slot that the
// evidence is about, if it names one.
void cluster_map::replace_master(node_number old_master, node_number successor,
                                 std::optional<std::uint16_t> slot, nanos now, route_change& change) {
    if (old_master == successor) {
        replace_in_place(old_master, now, now, change);
        return;
    }
    if (!slot) slot = view_.first_slot_of(old_master);
    std::ranges::replace(view_.slots, old_master, successor);
    const known_node& replaced = view_.nodes[old_master];
    known_node& promoted = view_.nodes[successor];
    // If the node was no master, its list of replicas is that of an earlier master at this address.
    if (!std::exchange(promoted.is_master, true)) std::erase(promoted.replicas, successor);
    // A successor without an id keeps the old master's id and epoch, because no answer could show that it
    // knows of a greater epoch. So rule 1 does not protect this failover.
    if (promoted.id.empty()) promoted.replaced_id = replaced.id_of_epoch();
    // A master that has restarted at its replica's address is reported as its own successor.
    const bool is_same_node = promoted.id_of_epoch() == replaced.id_of_epoch();
    if (view_.has_epochs) promoted.epoch = std::max(promoted.epoch, replaced.epoch + (is_same_node ? 0 : 1));
    demote(old_master, replaced, successor, slot, now, change);
}

// `before` is what the client knew of the old master before this evidence. `slot` is one of its slots.
void cluster_map::demote(node_number old_master, const known_node& before, node_number successor,
                         std::optional<std::uint16_t> slot, nanos now, route_change& change) {
    const known_node replaced = as_master_of(slot, before);
    const known_node promoted = as_master_of(slot, view_.nodes[successor]);
    change.failovers.push_back({.old_master = old_master,
                                .successor = successor,
                                .tells_other_loops = !promoted.unconfirmed,  // see `choose_reports`
                                .nodes = {.old_id = replaced.id,
                                          .old_epoch = replaced.epoch,
                                          .successor_id = promoted.id,
                                          .successor_epoch = promoted.epoch,
                                          .url = view_.addresses[0].address,
                                          .slot = slot}});
    if (view_.has_epochs && !replaced.id.empty() && slot) {
        view_.former_masters[replaced.id] = {
            .successor = successor, .successor_epoch = promoted.epoch, .slot = *slot};
    }
    view_.former_masters.erase(promoted.id);
    view_.nodes[successor].promoted_at = now;
    change.demoted.push_back(old_master);
    view_.nodes[old_master].is_master = false;
    view_.nodes[old_master].replica_ids.clear();
    failed_over_at_ = now;
}

// The successor has the address of the old master, so this node stays a master. But the open connections may
// lead to the old master. Until DNS changes, the old master redirects every request, and all these
// redirections count as one failover.
void cluster_map::replace_in_place(node_number master, nanos noticed_at, nanos now, route_change& change) {
    known_node& node = view_.nodes[master];
    if (noticed_at - node.replaced_in_place_at < same_failover_for) {
        change.emptied.push_back(master);
        return;
    }
    failed_over_at_ = node.replaced_in_place_at = node.reconnected_at = now;
    if (!node.id.empty()) node.replaced_id = std::exchange(node.id, {});
    change.failovers.push_back(
        {.old_master = master,
         .successor = master,
         .nodes = {.old_id = node.replaced_id, .old_epoch = node.epoch, .url = view_.addresses[0].address}});
    node.replica_ids.clear();
    change.distrusted.push_back(master);  // at once, because new requests are still sent to this node
    change.reconnected.push_back(master);
}

void cluster_map::reconnect(node_number node, nanos pause, nanos now, route_change& change) {
    if (now - view_.nodes[node].reconnected_at < pause) return;
    view_.nodes[node].reconnected_at = now;
    change.reconnected.push_back(node);
}

// ---- Addresses

// Can resize `view_.nodes`, so each reference to a `known_node` is invalid afterwards.
node_number cluster_map::add(const wire::server_address& address) {
    const node_number node = view_.addresses.expect(address);
    view_.nodes.resize(view_.addresses.size());
    return node;
}

node_number cluster_map::add(node_number source, const wire::listed_node& listed) {
    return add(view_.resolve(source, listed.address));
}

}  // namespace redislock::engine
