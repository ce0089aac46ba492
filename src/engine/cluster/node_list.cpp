#include "engine/cluster/node_list.hpp"

#include <utility>

namespace redislock::engine {

node& node_list::at(const wire::server_address& address) {
    if (node* const known = find(address)) return *known;
    endpoint own = common_;
    own.settings = common_.settings.for_server(address);
    own.settings.tls.server_name = name_in_certificate(address.host);
    own.settings.tls.other_names = other_names_in_certificate(address.host);
    own.router = &router_;
    if (!nodes_.empty())
        own.outage = std::make_shared<engine::outage>(common_.outage->counts);  // the others may be available
    return nodes_.emplace_back(loop_, std::move(own), address);
}

// Servers usually name each other by IP address. If the user has named the same server by a host name, that
// name is used. A name with several addresses could lead to another server.
wire::server_address node_list::resolve(const endpoint& source, wire::server_address address) {
    if (address.host.empty()) address.host = source.settings.host;
    const auto& map = common_.settings.address_map;
    if (const auto mapped = map.find(wire::to_text(address)); mapped != map.end())
        return wire::parse_address(mapped->second).value_or(address);
    for (node& known_node : nodes_) {
        const endpoint& known = known_node.server.endpoint();
        if (known.addresses == std::vector{address.host} && !stands_for_no_node(known)) {
            address.host = known_node.address.host;
            break;
        }
    }
    return address;
}

// A headless service lists the pods that run. While it lists only one, it must not become that node's name,
// because the client would trust whatever the name leads to later.
bool node_list::stands_for_no_node(const endpoint& server) const noexcept {
    return server.had_several_addresses && common_.settings.deployment != wire::deployment::sentinel;
}

// The address of the node that answers for `source`, as far as the client can tell.
wire::server_address node_list::address_behind(const endpoint& source) {
    const wire::server_address& asked = find(source)->address;
    if (!stands_for_no_node(source) || source.addresses.size() != 1) return asked;
    return resolve(source, {source.addresses.front(), asked.port});
}

node& node_list::named_by(const endpoint& source, const wire::server_address& address) {
    node& found = at(resolve(source, address));
    found.server.endpoint().ever_connected = true;  // so that requests wait if it is unavailable now
    return found;
}

node* node_list::find(const wire::server_address& address) noexcept {
    for (node& known_node : nodes_) {
        if (known_node.address == address) return &known_node;
    }
    return nullptr;
}

node* node_list::find(const endpoint& source, const wire::server_address& address) {
    return find(resolve(source, address));
}

node* node_list::find(const endpoint& server) noexcept {
    for (node& known_node : nodes_) {
        if (&known_node.server.endpoint() == &server) return &known_node;
    }
    return nullptr;
}

// A node that was removed from its cluster answers "Hash slot not served". After any other CLUSTERDOWN, the
// client keeps its connection: a new one would need DNS, which can be down, too.
bool node_list::may_have_lost_name(const endpoint& source, const wire::refusal& refusal) {
    if (refusal.kind == wire::refusal::kind::unavailable)
        return refusal.text.ends_with("CLUSTERDOWN Hash slot not served");  // EXEC puts other text before it
    return resolve(source, refusal.address) == find(source)->address;
}

// If a master and its replica have the same host name, they are one `node`, which gets the master's id.
void node_list::update_ids(const endpoint& source, const std::vector<wire::slot_range>& ranges) {
    for (const auto& range : ranges) {
        for (const auto& replica : range.replicas) named_by(source, replica.address).id = replica.id;
        named_by(source, range.master.address).id = range.master.id;
    }
}

// A replica that the answer omits is forgotten: it may have been removed, and would keep its id as the master
// of another cluster. The exception is `source`, because a replica omits itself after a restart.
void node_list::update_replica_ids(const endpoint& source, const std::vector<wire::slot_range>& ranges) {
    const node& answering = *find(source);
    for (const auto& range : ranges) {
        node& master = named_by(source, range.master.address);
        const bool keeps_source = &answering != &master && contains(master.replica_ids, answering.id);
        master.replica_ids.clear();
        if (keeps_source) master.replica_ids.push_back(answering.id);
        for (const auto& replica : range.replicas) {
            if (!replica.id.empty() && !contains(master.replica_ids, replica.id))
                master.replica_ids.push_back(replica.id);
        }
        count_replicas(master);
    }
    for (node& known_node : nodes_) {
        if (!known_node.is_master) known_node.replica_ids.clear();
    }
}

// Stores for the master and each replica the most replicas that their slots have had. The last answer would
// not do, because it omits the nodes that are down. Slots that never had a replica get no entry.
void node_list::count_replicas(const node& master) {
    if (master.replica_ids.empty()) return;
    std::size_t& most = most_replicas_[master.id];
    most = std::max(most, master.replica_ids.size());
    for (const auto& id : master.replica_ids) most_replicas_[id] = std::max(most_replicas_[id], most);
}

// A node can announce its IP address or a host name, so both the name that was asked and its address count.
std::vector<claim> node_list::new_claims(const endpoint& source, const std::vector<wire::slot_range>& ranges,
                                         std::size_t connected_replicas) {
    const std::vector own_addresses{find(source)->address, address_behind(source)};
    for (const auto& address : own_addresses) {
        if (const node* known = find(address); known != nullptr && known->is_master) return {};
    }
    const auto is_own = [&](const wire::slot_range& range) {
        return contains(own_addresses, resolve(source, range.master.address));
    };
    const auto has_its_address = [&](const wire::slot_range& range) {
        const node* const known = find(source, range.master.address);
        return known != nullptr && known->id == range.master.id;
    };
    const bool is_only_master = std::all_of(ranges.begin(), ranges.end(), is_own);
    const bool has_reached_master = std::any_of(ranges.begin(), ranges.end(), [&](const auto& range) {
        return !is_own(range) && !has_its_address(range);
    });
    std::vector<claim> claims;
    for (const auto& range : ranges) {
        if (!is_own(range)) continue;
        claims.push_back({.first_slot = range.first,
                          .last_slot = range.last,
                          .id = range.master.id,
                          .has_its_address = has_its_address(range),
                          // Redis 6.2 also lists the replicas that are only in a restarted node's nodes.conf.
                          .replicas = std::min(range.replicas.size(), connected_replicas),
                          .is_only_master = is_only_master,
                          .has_reached_master = has_reached_master});
    }
    return claims;
}

// A node with a new address may be a former master that has restarted. Neither this node nor an idle client
// need know of the failover.
bool node_list::may_take_over(const claim& claimed, const node& master) {
    const bool is_replica = contains(master.replica_ids, claimed.id);
    const bool is_same_node = !master.id.empty() && claimed.id == master.id;
    if (!is_replica && !is_same_node) return false;
    if (is_replica && claimed.has_its_address) return true;
    // The successor of a former master does not replicate from it, so one replica is missing.
    if (const auto most = most_replicas_.find(claimed.id); most != most_replicas_.end())
        return claimed.replicas >= most->second;
    // It may have a replica that the client has never seen. Other nodes would have told it of a failover.
    if (claimed.replicas > 0 || claimed.has_reached_master) return true;
    // A cluster of one node has no others to reach. But a name with several addresses shows that there are.
    return claimed.is_only_master && std::none_of(nodes_.begin(), nodes_.end(), [](node& known_node) {
               return known_node.server.endpoint().had_several_addresses;
           });
}

// Certificates may contain only names, so a name with this address is expected if the user has given one.
std::string node_list::name_in_certificate(const std::string& host) {
    for (node& known_node : nodes_) {
        if (contains(known_node.server.endpoint().addresses, host)) return known_node.address.host;
    }
    return host;
}

// A node of a cluster can get a new address after the last lookup. So all names of the URL are accepted.
std::vector<std::string> node_list::other_names_in_certificate(const std::string& host) const {
    if (common_.settings.deployment == wire::deployment::sentinel) return {};
    std::vector<std::string> url_hosts;
    url_hosts.reserve(common_.settings.servers.size());
    for (const auto& server : common_.settings.servers) url_hosts.push_back(server.host);
    if (contains(url_hosts, host)) return {};
    return url_hosts;
}

}  // namespace redislock::engine
