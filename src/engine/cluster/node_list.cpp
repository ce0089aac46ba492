#include "engine/cluster/node_list.hpp"

#include <utility>

namespace redislock::engine {

node& node_list::at(const wire::server_address& address) {
    for (node& known_node : nodes_) {
        if (known_node.address == address) return known_node;
    }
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
        if (known_node.server.endpoint().addresses == std::vector{address.host}) {
            address.host = known_node.address.host;
            break;
        }
    }
    return address;
}

node& node_list::named_by(const endpoint& source, const wire::server_address& address) {
    node& found = at(resolve(source, address));
    found.server.endpoint().ever_connected = true;  // so that requests wait if it is unavailable now
    return found;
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
            if (!replica.id.empty()) master.replica_ids.push_back(replica.id);
            ever_replicated_.insert({master.id, replica.id});
        }
    }
    for (node& known_node : nodes_) {
        if (!known_node.is_master) known_node.replica_ids.clear();
    }
}

// A node with a new address may be a former master that has restarted. Neither this node nor an idle client
// need know of the failover. But its successor does not replicate from it, so one replica is missing.
bool node_list::may_take_over(const claimant& claiming, const node& master) const {
    const bool is_replica = contains(master.replica_ids, claiming.id);
    const bool is_same_node = !master.id.empty() && claiming.id == master.id;
    if (!is_replica && !is_same_node) return false;
    const bool has_its_address = is_replica && claiming.at.id == claiming.id;
    if (has_its_address || !ever_replicated_.contains(claiming.id)) return true;
    return claiming.replicas >= std::max<std::size_t>(1, master.replica_ids.size());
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
