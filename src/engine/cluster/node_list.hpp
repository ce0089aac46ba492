// The servers of a cluster, or the master and replicas behind Sentinels, as far as the client knows them.
#pragma once

#include <algorithm>
#include <deque>
#include <string>
#include <vector>

#include "engine/connections/server_backend.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

template <class T>
bool contains(const std::vector<T>& list, const T& value) {
    return std::find(list.begin(), list.end(), value) != list.end();
}

struct node {
    node(engine::loop& loop, endpoint endpoint, wire::server_address named)
        : address(std::move(named)), server(loop, std::move(endpoint)) {}
    const wire::server_address address;
    server_backend server;
    bool is_master = false;
    std::vector<node*> replicas;
    nanos failed_at = 0;
    nanos promoted_at = -60 * second;  // when another server said that this one had taken over
};

class node_list {
public:
    /// `common` has the settings that all nodes share. The nodes report to `router`.
    node_list(engine::loop& loop, const endpoint& common, engine::router& router)
        : loop_(loop), common_(common), router_(router) {}

    /// The node with this address, as the client connects to it. It is added if it is missing.
    node& at(const wire::server_address& address);
    /// How the client reaches the server that another one, `source`, calls by this address.
    wire::server_address resolve(const endpoint& source, wire::server_address address);
    /// The node that `source` calls by this address. It is added if it is missing.
    node& named_by(const endpoint& source, const wire::server_address& address);
    /// The node with this endpoint, or null.
    node* find(const endpoint& server) noexcept;

    /// By number. Nodes are never removed, and references to them stay valid.
    node& operator[](std::size_t index) noexcept { return nodes_[index]; }
    std::size_t size() const noexcept { return nodes_.size(); }
    auto begin() noexcept { return nodes_.begin(); }
    auto end() noexcept { return nodes_.end(); }

private:
    std::string name_in_certificate(const std::string& host);
    std::vector<std::string> other_names_in_certificate(const std::string& host) const;

    engine::loop& loop_;
    const endpoint& common_;
    engine::router& router_;
    std::deque<node> nodes_;
};

}  // namespace redislock::engine
