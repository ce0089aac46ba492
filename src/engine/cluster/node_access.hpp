// What `cluster_locator` needs of the connections to the nodes. `node_list` implements it with real
// connections; the simulation in the tests has no sockets.
#pragma once

#include <optional>

#include "engine/cluster/address_book.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::engine {

class node_access {
public:
    /// After a change, `locator_owner::apply` adds the servers of new addresses.
    virtual address_book& addresses() noexcept = 0;
    virtual backend& server(node_number node) noexcept = 0;
    /// Whether requests wait for a connection to this node.
    virtual bool is_waiting(node_number node) noexcept = 0;
    /// See `endpoint::served_at`.
    virtual std::optional<nanos> served_at(node_number node) noexcept = 0;
    /// See `endpoint::succeeded_at`.
    virtual std::optional<nanos> succeeded_at(node_number node) noexcept = 0;

protected:
    ~node_access() = default;
};

}  // namespace redislock::engine
