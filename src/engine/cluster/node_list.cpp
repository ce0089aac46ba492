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

// Certificates may contain only names, so a name with this address is expected if the user has given one.
std::string node_list::name_in_certificate(const std::string& host) {
    for (node& known_node : nodes_) {
        if (contains(known_node.server.endpoint().addresses, host)) return known_node.address.host;
    }
    return host;
}

// A node of a cluster can get an address that the URL's names did not have when they were last resolved.
std::vector<std::string> node_list::other_names_in_certificate(const std::string& host) const {
    if (common_.settings.deployment == wire::deployment::sentinel) return {};
    std::vector<std::string> url_hosts;
    url_hosts.reserve(common_.settings.servers.size());
    for (const auto& server : common_.settings.servers) url_hosts.push_back(server.host);
    if (contains(url_hosts, host)) return {};
    return url_hosts;
}

}  // namespace redislock::engine
