// The connections to the nodes of an `address_book`, and the names that their certificates need.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "engine/cluster/address_book.hpp"
#include "engine/cluster/node_access.hpp"
#include "engine/connections/server_backend.hpp"

namespace redislock::engine {

class node_list final : public node_access {
public:
    /// `common` has the settings that all nodes share. The nodes report to `router`.
    node_list(engine::loop& loop, const endpoint& common, engine::router& router);

    /// Call `update` after a change.
    address_book& addresses() noexcept override { return addresses_; }
    backend& server(node_number node) noexcept override { return servers_[node]; }
    bool is_waiting(node_number node) noexcept override { return servers_[node].shared().is_waiting(); }
    std::optional<nanos> served_at(node_number node) noexcept override {
        return servers_[node].endpoint().served_at;
    }
    std::optional<nanos> succeeded_at(node_number node) noexcept override {
        return servers_[node].endpoint().succeeded_at;
    }

    /// Adds the nodes that only the address book has. Does not connect.
    void update();
    /// The node that `source` calls by this address. It is added if it is missing.
    node_number named_by(const endpoint& source, const wire::server_address& address);
    /// `server` must belong to this list.
    node_number number_of(const endpoint& server) noexcept;

    /// References stay valid when nodes are added. Any reply can add a node, so loops must use node numbers
    /// instead of iterators.
    server_backend& operator[](node_number node) noexcept { return servers_[node]; }
    node_number size() const noexcept { return static_cast<node_number>(servers_.size()); }

private:
    void add(const wire::server_address& address);
    std::string name_in_certificate(const std::string& host) const;
    std::vector<std::string> other_names_in_certificate(const std::string& host) const;

    engine::loop& loop_;
    const endpoint& common_;
    engine::router& router_;
    address_book addresses_;
    std::deque<server_backend> servers_;
};

}  // namespace redislock::engine
