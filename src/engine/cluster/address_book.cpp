#include "engine/cluster/address_book.hpp"

#include <algorithm>

namespace redislock::engine {

node_number address_book::find(const wire::server_address& address) const noexcept {
    for (node_number node = 0; node < size(); ++node) {
        if (entries_[node].address == address) return node;
    }
    return no_node;
}

node_number address_book::add(const wire::server_address& address) {
    if (const node_number known = find(address); known != no_node) return known;
    entries_.emplace_back().address = address;
    return size() - 1;
}

void address_book::add_from_url(const wire::server_address& address) {
    entries_[add(address)].is_from_url = true;
}

node_number address_book::expect(const wire::server_address& address) {
    const node_number node = add(address);
    entries_[node].is_expected = true;
    return node;
}

void address_book::expect_all() noexcept {
    for (entry& known : entries_) known.is_expected = true;
}

void address_book::store_lookup(node_number node, std::vector<std::string> ip_addresses) {
    if (ip_addresses.size() > 1) entries_[node].had_several_addresses = true;
    entries_[node].ip_addresses = std::move(ip_addresses);
}

// Servers usually name each other by IP address. If the user has named the same server by a host name, that
// name is used. A name with several addresses could lead to another server.
wire::server_address address_book::resolve(const std::string& source_host,
                                           wire::server_address address) const {
    if (address.host.empty()) address.host = source_host;
    if (const auto mapped = address_map_.find(wire::to_text(address)); mapped != address_map_.end())
        return wire::parse_address(mapped->second).value_or(address);
    for (const entry& known : entries_) {
        const bool has_only_this =
            known.ip_addresses.size() == 1 && known.ip_addresses.front() == address.host;
        if (has_only_this && !stands_for_no_server(known)) return {known.address.host, address.port};
    }
    return address;
}

// The name of a headless service in Kubernetes leads to all pods that run. While only one pod runs, the
// client must not use the service's name for that pod, because the client would trust whatever the name leads
// to later.
bool address_book::stands_for_no_server(const entry& name) const noexcept {
    return name.had_several_addresses && !has_sentinels_;
}

bool address_book::has_several_from_url() const noexcept {
    return std::ranges::count_if(entries_, &entry::is_from_url) > 1;
}

}  // namespace redislock::engine
