// The servers of a cluster, or the master and replicas behind Sentinels, as far as the client knows them.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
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
    /// False for an IP address.
    bool has_host_name() { return !contains(server.endpoint().addresses, address.host); }

    const wire::server_address address;
    server_backend server;
    bool is_master = false;
    std::vector<node*> replicas;
    nanos failed_at = 0;
    nanos promoted_at = -60 * second;  // when another server said that this one had taken over

    // Only in a cluster.
    std::string id;                        // empty: unknown
    std::vector<std::string> replica_ids;  // empty unless it is a master; see `node_list::update_replica_ids`
    nanos reconnected_at = -60 * second;   // when the client last did so to resolve the host name again

    // Only if a master and its replica have the same host name.
    nanos replaced_in_place_at = -60 * second;
    std::optional<std::string> promoted_id;  // its id when ROLE last showed a master
};

/// A range of slots of which the answering node calls itself the master, and the evidence for this.
struct claim {
    std::uint16_t first_slot = 0;
    std::uint16_t last_slot = 0;
    std::string id;                   ///< of the answering node
    bool has_its_address = false;     ///< the client has last seen this id at this address
    std::size_t replicas = 0;         ///< how many are both listed in its answer and connected to it
    bool is_only_master = false;      ///< its answer lists no other master
    bool has_reached_master = false;  ///< it lists another master where the client has not seen that one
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
    /// The node that `source` calls by this address, or null.
    node* find(const endpoint& source, const wire::server_address& address);
    /// The node with this endpoint, or null.
    node* find(const endpoint& server) noexcept;
    /// Whether this refusal suggests that the host name of `source` belongs to another node by now.
    bool may_have_lost_name(const endpoint& source, const wire::refusal& refusal);

    /// Stores the id of each node in the answer of `source` to CLUSTER SLOTS.
    void update_ids(const endpoint& source, const std::vector<wire::slot_range>& ranges);
    /// Stores which replicas each master has. Call this after `update_ids`, and after setting `is_master`.
    void update_replica_ids(const endpoint& source, const std::vector<wire::slot_range>& ranges);
    /// What the answering node claims for itself in the answer of `source` to CLUSTER SLOTS. Nothing if the
    /// client already takes this node for a master. Adds no node.
    std::vector<claim> new_claims(const endpoint& source, const std::vector<wire::slot_range>& ranges,
                                  std::size_t connected_replicas);
    /// Whether the client may believe that the claiming node has the slots of `master` now.
    bool may_take_over(const claim& claimed, const node& master);

    /// By number. Nodes are never removed, and references to them stay valid.
    node& operator[](std::size_t index) noexcept { return nodes_[index]; }
    std::size_t size() const noexcept { return nodes_.size(); }
    auto begin() noexcept { return nodes_.begin(); }
    auto end() noexcept { return nodes_.end(); }

private:
    node* find(const wire::server_address& address) noexcept;
    bool stands_for_no_node(const endpoint& server) const noexcept;
    wire::server_address address_behind(const endpoint& source);
    void count_replicas(const node& master);
    std::string name_in_certificate(const std::string& host);
    std::vector<std::string> other_names_in_certificate(const std::string& host) const;

    engine::loop& loop_;
    const endpoint& common_;
    engine::router& router_;
    std::deque<node> nodes_;
    std::map<std::string, std::size_t> most_replicas_;  // by node id, see `count_replicas`
};

}  // namespace redislock::engine
