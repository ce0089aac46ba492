// What the client knows of a cluster. Plain data: `cluster_map` changes it, and trust_rules.hpp and
// asking_order.hpp read it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "engine/cluster/address_book.hpp"
#include "engine/cluster/node_answer.hpp"
#include "engine/cluster/route_change.hpp"
#include "engine/cluster/unserved_slots.hpp"
#include "types/clock.hpp"

namespace redislock::engine {

/// The node that the client has used for some slots before their present master.
struct previous_master {
    std::string id;                   ///< empty if there is none
    std::optional<nanos> replied_at;  ///< the previous master was still running after this time
};

/// A master waits for a confirmation, see rule 2 in trust_rules.hpp.
struct missing_confirmation {
    previous_master previous;
    std::string reason;  ///< for messages; empty until the master has answered for itself
};

/// If a node restarts at the address of a master that is down, an answer lists two masters at one address.
/// The `known_node` of this address describes one of them. This describes the other one.
struct shadowed_master {
    wire::slot_range range;
    std::int64_t epoch = 0;
};

/// What the client knows of an address.
struct known_node {
    bool is_master = false;
    std::string id;                       ///< empty: unknown
    std::int64_t epoch = 0;               ///< the config epoch that the node has as a master
    std::vector<std::string> listed_ids;  ///< the nodes that the last accepted answer lists at this address
    std::vector<node_number> replicas;
    std::vector<std::string> replica_ids;   ///< includes the replicas that are down
    std::vector<shadowed_master> shadowed;  ///< in the last accepted answer
    std::optional<missing_confirmation> unconfirmed;
    /// The last accepted answer lists this master with a lower epoch. Either that answer was outdated, or a
    /// backup was restored; only the master's own word can tell.
    bool has_doubted_epoch = false;
    /// The last accepted answer lists this master without an address, so another node may be at this one.
    bool has_lost_address = false;
    /// Its takeover, of which the other event loops learn only after the confirmation.
    std::optional<route_change::replacement> unreported;
    /// Exempt from rule 4 until the next accepted answer, because ASK or another event loop has named the
    /// address. The exemption holds only for the node that the first connection reaches.
    bool is_vouched_for = false;
    std::optional<std::string> vouched_id;  ///< the id of that node

    // What the client has refused
    /// Why the node's last answer was refused; an accepted answer of any node clears it.
    std::string refusal;
    bool was_foreign = false;               ///< rule 3 has refused that answer
    bool has_no_slots = false;              ///< that answer was empty
    std::optional<std::string> refused_id;  ///< rule 4 has refused a connection that led to this id
    bool needs_new_connection = false;      ///< that connection is replaced after the next answer

    // When something last happened
    std::optional<nanos> replied_at;   ///< the listed node was still running after this time
    nanos failed_at = long_ago;        ///< a connection failed, or was silent
    nanos unanswered_at = long_ago;    ///< a question got no answer; `long_ago` after a later answer
    nanos inconclusive_at = long_ago;  ///< the node's answer was outdated, or left a master unconfirmed
    nanos promoted_at = long_ago;      ///< the client learned that the node has taken over
    nanos reconnected_at = long_ago;

    // Only if a master and its replica have the same address
    nanos replaced_in_place_at = long_ago;
    std::string replaced_id;                 ///< the node to which `epoch` belongs while `id` is unknown
    std::optional<std::string> promoted_id;  ///< its id when ROLE last showed a master

    /// Null if the slot belongs to none of the `shadowed` masters.
    const shadowed_master* find_shadowed(std::size_t slot) const;
    const std::string& id_of_epoch() const noexcept { return id.empty() ? replaced_id : id; }
    bool is_unconfirmed_master() const noexcept { return is_master && unconfirmed.has_value(); }
    bool needs_own_word() const noexcept { return is_master && (unconfirmed || has_doubted_epoch); }
};

/// A master that seems to have been replaced, and that no accepted answer has shown as a replica or as a
/// master since. The client may have taken a migration of some slots for a failover.
struct former_master {
    node_number successor = no_node;
    std::int64_t successor_epoch = 0;
    std::uint16_t slot = 0;  ///< the successor has got at least this slot
};

/// A MOVED reply.
struct redirection {
    std::uint16_t slot = 0;
    node_number sender = no_node;
    nanos arrived_at = 0;
};

struct cluster_view {
    cluster_view(address_book& book, std::size_t slot_total)
        : addresses(book), slots(slot_total, no_node), nodes(book.size()) {}

    address_book& addresses;
    std::vector<node_number> slots;  ///< the master of each slot; `no_node` if it is unknown
    std::vector<known_node> nodes;
    std::set<std::string> members;  ///< the ids in all accepted answers of this cluster
    std::set<std::string> removed;  ///< those of them that the last accepted answer has omitted
    bool has_epochs = false;        ///< in the last accepted answer
    unserved_slots unserved;        ///< in the last accepted answer
    /// The first question after the last accepted answer, and after a master's last successful reply.
    nanos searching_since = never;
    std::map<std::string, former_master> former_masters;  ///< by id
    /// The answers that rule 3 has refused since the last accepted answer, by the id of their source.
    std::map<std::string, node_answer> foreign_answers;

    // In the present round
    std::vector<node_number> failed_in_round;  ///< the nodes that gave no answer, or a refused one
    std::vector<redirection> redirections;

    std::vector<node_number> masters() const;
    std::vector<node_number> replicas() const;
    std::optional<std::uint16_t> first_slot_of(node_number master) const;
    bool has_unconfirmed_master() const noexcept;
    /// Since the last accepted answer. A node without slots does not count.
    bool has_refused_answer() const noexcept;
    bool needs_word_of_master() const noexcept;
    /// The epoch of the master with this id; 0 if no master has it.
    std::int64_t epoch_of(const std::string& id) const;
    bool failed_recently(node_number node, nanos now) const noexcept;
    /// Whether the user controls where this address leads. This holds for the addresses of the URL, and for
    /// all host names. An IP address that only a node has named can pass to another deployment.
    bool is_users_address(node_number node) const;
    /// Whether rule 3 has refused the answer from such an address since the last accepted answer.
    bool refuses_users_address() const;
    /// "host:port", for messages.
    std::string address_of(node_number node) const;

    /// See `address_book::resolve`. `source` is the node that has named the address.
    wire::server_address resolve(node_number source, const wire::server_address& address) const;
    /// Gives each master without an address the address that its slots have so far, so that the client keeps
    /// an epoch for rule 1. Rule 4 refuses the node that is there now. If the client knows no such address,
    /// the range is removed.
    node_answer with_known_addresses(node_answer answer) const;
    /// Whether the last accepted answer lists this id at this address.
    bool lists_at(const wire::server_address& address, const std::string& id) const;
    /// Whether CLUSTER NODES lists none of the `members`.
    bool is_new_cluster(const node_answer& answer) const;
    /// The master of each slot according to an answer; `no_node` if the client does not know its address.
    std::vector<node_number> slots_in(const node_answer& answer) const;

    /// Describes an invariant that does not hold. Empty if all of them hold.
    std::string_view find_broken_invariant() const;
};

}  // namespace redislock::engine
