#include "engine/cluster/cluster_view.hpp"

#include <algorithm>

namespace redislock::engine {
namespace {

constexpr nanos failed_for = 2 * second;

}  // namespace

const shadowed_master* known_node::find_shadowed(std::size_t slot) const {
    const auto has_slot = [&](const auto& master) {
        return master.range.first <= slot && slot <= master.range.last;
    };
    const auto found = std::ranges::find_if(shadowed, has_slot);
    return found == shadowed.end() ? nullptr : &*found;
}

std::vector<node_number> cluster_view::masters() const {
    std::vector<node_number> found;
    for (node_number node = 0; node < nodes.size(); ++node) {
        if (nodes[node].is_master) found.push_back(node);
    }
    return found;
}

std::vector<node_number> cluster_view::replicas() const {
    std::vector<node_number> found;
    for (const known_node& node : nodes) {
        if (node.is_master) found.insert(found.end(), node.replicas.begin(), node.replicas.end());
    }
    return found;
}

std::optional<std::uint16_t> cluster_view::first_slot_of(node_number master) const {
    const auto found = std::ranges::find(slots, master);
    if (found == slots.end()) return std::nullopt;
    return static_cast<std::uint16_t>(found - slots.begin());
}

bool cluster_view::has_unconfirmed_master() const noexcept {
    return std::ranges::any_of(nodes, &known_node::is_unconfirmed_master);
}

bool cluster_view::has_refused_answer() const noexcept {
    return std::ranges::any_of(nodes, [](const known_node& node) { return !node.refusal.empty(); });
}

bool cluster_view::needs_word_of_master() const noexcept {
    return std::ranges::any_of(nodes, &known_node::needs_own_word);
}

std::int64_t cluster_view::epoch_of(const std::string& id) const {
    std::int64_t epoch = 0;
    for (const known_node& node : nodes) {
        if (node.is_master && node.id_of_epoch() == id) epoch = std::max(epoch, node.epoch);
        for (const shadowed_master& other : node.shadowed) {
            if (other.range.master.id == id) epoch = std::max(epoch, other.epoch);
        }
    }
    return epoch;
}

bool cluster_view::failed_recently(node_number node, nanos now) const noexcept {
    return now - nodes[node].failed_at < failed_for;
}

bool cluster_view::is_users_address(node_number node) const {
    return addresses[node].is_from_url || addresses[node].has_host_name();
}

bool cluster_view::refuses_users_address() const {
    for (node_number node = 0; node < nodes.size(); ++node) {
        if (nodes[node].was_foreign && is_users_address(node)) return true;
    }
    return false;
}

std::string cluster_view::address_of(node_number node) const {
    return wire::to_text(addresses[node].address);
}

wire::server_address cluster_view::resolve(node_number source, const wire::server_address& address) const {
    return addresses.resolve(addresses[source].address.host, address);
}

node_answer cluster_view::with_known_addresses(node_answer answer) const {
    for (wire::slot_range& range : answer.ranges) {
        const node_number known = slots[range.first];
        if (!range.has_address && known != no_node) range.master.address = addresses[known].address;
    }
    const auto is_unknown = [](const wire::slot_range& range) { return range.master.address.port == 0; };
    answer.has_removed_ranges = std::erase_if(answer.ranges, is_unknown) > 0;
    return answer;
}

bool cluster_view::lists_at(const wire::server_address& address, const std::string& id) const {
    const node_number node = addresses.find(address);
    return node < nodes.size() && std::ranges::contains(nodes[node].listed_ids, id);
}

bool cluster_view::is_new_cluster(const node_answer& answer) const {
    const auto is_known = [this](const wire::cluster_member& member) { return members.contains(member.id); };
    return answer.has_epochs() && std::ranges::none_of(answer.members, is_known);
}

std::vector<node_number> cluster_view::slots_in(const node_answer& answer) const {
    std::vector<node_number> listed(slots.size(), no_node);
    for (const auto& range : answer.ranges) {
        const node_number master = addresses.find(resolve(answer.source, range.master.address));
        std::fill(listed.begin() + range.first, listed.begin() + range.last + 1, master);
    }
    // A MOVED reply of this round usually is newer than the answer. It may be older if it has arrived before
    // the question, or if its sender has missed a failover, so that the answer names a third node. Then the
    // greater epoch decides.
    for (const auto& [slot, sender, arrived_at] : redirections) {
        const bool may_be_older = arrived_at < answer.asked_at || listed[slot] != sender;
        const bool is_outdated = may_be_older && answer.epoch_of_slot(slot) > nodes[slots[slot]].epoch;
        if (!is_outdated) listed[slot] = slots[slot];
    }
    return listed;
}

std::string_view cluster_view::find_broken_invariant() const {
    if (nodes.size() > addresses.size()) return "a node has no address";
    node_number checked = no_node;
    for (const node_number master : slots) {
        if (master == no_node || master == checked) continue;
        if (master >= nodes.size() || !nodes[master].is_master) return "a slot belongs to no master";
        checked = master;
    }
    if (!std::ranges::includes(members, removed)) return "a removed node has never been a member";
    const auto is_stranger = [this](const std::string& id) { return !id.empty() && !members.contains(id); };
    const auto is_no_node = [this](node_number node) { return node >= nodes.size(); };
    for (const known_node& node : nodes) {
        if (std::ranges::any_of(node.listed_ids, is_stranger)) return "a listed node is no member";
        if (std::ranges::any_of(node.replicas, is_no_node)) return "a replica is no node";
        if (node.epoch < 0) return "an epoch is negative";
    }
    return {};
}

}  // namespace redislock::engine
