// What the client asks a node about its cluster, and the node's answer. Plain data, without sockets.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "engine/cluster/address_book.hpp"
#include "types/clock.hpp"
#include "types/result.hpp"
#include "wire/cluster_nodes.hpp"
#include "wire/command.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

struct node_answer {
    node_number source = no_node;
    std::string source_id;  ///< empty if the node has not told its id
    nanos asked_at = 0;     ///< the answer shows the node's state at this time or later
    std::vector<wire::slot_range> ranges;
    std::vector<wire::cluster_member> members;  ///< empty if the server lacks CLUSTER NODES
    std::optional<nanos> uptime;                ///< no value without INFO
    std::size_t connected_replicas = 0;
    /// `cluster_view::with_known_addresses` has removed ranges, because nobody knows their master's address.
    bool has_removed_ranges = false;

    bool has_epochs() const noexcept { return !members.empty(); }
    /// Some servers report the epoch 0 for all nodes, even after a failover.
    bool has_epoch_above_0() const noexcept;
    /// Null if CLUSTER NODES does not list this id.
    const wire::cluster_member* find(const std::string& id) const;
    /// 0 if CLUSTER NODES does not list this id.
    std::int64_t epoch_of(const std::string& id) const;
    /// The epoch of the slot's master; 0 if the slot has none.
    std::int64_t epoch_of_slot(std::uint16_t slot) const;
    /// Whether CLUSTER NODES or CLUSTER SLOTS lists this id.
    bool lists(const std::string& id) const;
};

wire::commands make_node_question();

/// Reads the replies to `make_node_question`. Fails with errc::no_permission if the ACL forbids CLUSTER
/// NODES.
result<node_answer> parse_node_answer(node_number source, nanos asked_at,
                                      std::span<const wire::reply> replies);

}  // namespace redislock::engine
