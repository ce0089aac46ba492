// What the client believes about a cluster, with all rules for what to believe. Plain data, without sockets
// or timers: each function `on_...` takes evidence and the time, and returns what has to happen. Evidence
// that is refused changes only whom to ask first. tests/cpp/engine/test_cluster_simulation.cpp runs thousands
// of histories against it.
//
// The danger is a *former master*: a node that does not know that a replica has taken over. It acknowledges
// payments on old data, and discards them later. An outage is better than that.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "engine/cluster/address_book.hpp"
#include "engine/cluster/failovers.hpp"
#include "engine/cluster/route_change.hpp"
#include "types/hash_slot.hpp"
#include "types/random.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

/// A node's reply to CLUSTER SLOTS.
struct slots_answer {
    node_number source;
    std::string source_id;  ///< from CLUSTER MYID; empty if the server has not told it
    std::vector<wire::slot_range> ranges;
    std::size_t connected_replicas;  ///< from ROLE; 0 if it was not asked
};

enum class verdict : std::uint8_t {
    changed,
    unchanged,
    outdated,  ///< refused: it may come from before a failover
    no_slots,  ///< refused: the node knows no slots, for example because it was removed
    stranger,  ///< refused: the address belongs to another cluster or to a former master now
};

struct judgement {
    engine::verdict verdict;
    route_change change;
};

class cluster_map {
public:
    /// Adds the nodes of accepted evidence to `addresses`. Tests use fewer slots.
    explicit cluster_map(address_book& addresses, std::size_t slots = slot_count)
        : addresses_(addresses), slots_(slots, no_node), nodes_(addresses.size()) {}

    /// `no_node` if it is unknown.
    node_number master_of(std::uint16_t slot) const noexcept { return slots_[slot]; }
    std::vector<node_number> masters() const;
    std::vector<node_number> replicas() const;
    const std::vector<node_number>& replicas_of(node_number master) const { return nodes_[master].replicas; }
    /// Those that have fewer replicas than they have had.
    std::vector<node_number> masters_that_miss_replicas() const;
    bool failed_recently(node_number node, nanos now) const noexcept;
    nanos failed_over_at() const noexcept { return failed_over_at_; }
    /// Whether the server that answers at this node with this id may get more than questions. The id is empty
    /// if the server belongs to no cluster, and missing if it has refused CLUSTER MYID.
    bool may_use(node_number node, const std::optional<std::string>& id) const;

    // ---- Evidence from requests

    void on_unavailable(node_number node, nanos now) noexcept { nodes_[node].failed_at = now; }
    route_change on_refusal(node_number node, const wire::refusal& refusal, nanos now);
    route_change on_reported_failover(const failover& reported, nanos now);

    // ---- Evidence from questions

    /// Returns all nodes, in the order in which a round asks them: masters and their replicas first.
    std::vector<node_number> begin_round(random_source& random, nanos now);
    /// Whether answers need `connected_replicas`, which is only after a node has failed.
    bool needs_connected_replicas() const noexcept { return !failed_in_round_.empty(); }
    void on_no_answer(node_number node) { failed_in_round_.push_back(node); }
    judgement on_slots(const slots_answer& answer, nanos now);
    /// The answer of a replica of a failed master, after its ROLE has shown a master. It needs
    /// `connected_replicas`.
    judgement on_promoted(const slots_answer& answer, nanos now);
    /// The answer of a master to `replica_poll`, outside of a round.
    void on_replicas(const slots_answer& answer);

private:
    /// What the client knows of an address.
    struct node_state {
        bool is_master = false;
        std::string id;  // empty: unknown
        std::vector<node_number> replicas;
        std::vector<std::string> replica_ids;  // empty unless it is a master; see `store_replica_ids`
        nanos failed_at = long_ago;
        nanos outdated_at = long_ago;  // its last such answer
        nanos promoted_at = long_ago;
        nanos reconnected_at = long_ago;
        bool is_vouched_for = false;  // by ASK, ROLE or another event loop, since the last accepted answer

        // Only if a master and its replica have the same address.
        nanos replaced_in_place_at = long_ago;
        std::optional<std::string> promoted_id;  // its id when ROLE last showed a master
    };
    enum class role : std::uint8_t { none, replica, master };
    /// What the client knows of a node id that an accepted answer has listed.
    struct member {
        std::size_t most_replicas = 0;  // that its slots have had in any accepted answer
        role listed_as = role::none;    // in the last one
        bool was_replaced = false;      // as a master, and no answer has listed it since
        bool is_from_poll = false;      // only `on_replicas` has listed it since the last accepted answer
    };
    /// A refused claim to the slots of a master; see `refuse_rival`.
    struct dispute {
        std::string rival;
        bool may_be_removed = false;  // the rival is a replica that the last accepted answer has omitted
    };
    struct claim;

    // What to believe
    std::optional<judgement> refuse_outsider(const slots_answer& answer, nanos now);
    bool is_foreign(const slots_answer& answer) const;
    bool is_listed_or_exempt(node_number node, const std::string& id) const;
    bool may_be_rebuilt_replica(const slots_answer& answer) const;
    bool is_successor(const slots_answer& answer) const;
    void vouch_for(node_number node);
    std::vector<node_number> masters_of(node_number replica) const;
    std::vector<node_number> failed_masters(nanos now) const;
    std::string id_of_source(const slots_answer& answer) const;
    role role_of(const std::string& id) const;
    std::size_t most_replicas_of(const std::string& id) const;
    bool was_replaced(const std::string& id) const;
    bool omits_new_master(const std::vector<node_number>& slots, nanos now) const;
    bool believes(const slots_answer& answer, nanos now) const;
    claim make_claim(const slots_answer& answer, const wire::slot_range& range) const;
    bool believes(const claim& claimed, node_number master, nanos now) const;
    void note_failbacks(const slots_answer& answer);
    judgement refuse_rival(const slots_answer& answer, const std::vector<node_number>& failed, nanos now);
    bool settles(const std::string& source, const std::string& master, const dispute& open) const;
    bool lacks_other_replicas(const std::string& id, std::size_t replicas) const;
    bool confirms_failback(const claim& claimed, node_number master, nanos now) const;
    bool may_take_over(const claim& claimed, const node_state& master) const;
    bool has_failed(node_number master) const;

    // Storing what is believed (cluster_map_updates.cpp)
    judgement accept(const slots_answer& answer, nanos now);
    void move_slots(std::vector<node_number> slots, const std::vector<node_state>& before, nanos now,
                    route_change& change);
    void store_ids(const slots_answer& answer);
    void note_replacements(const slots_answer& answer);
    void store_replica_ids(const slots_answer& answer);
    void store_members(const slots_answer& answer);
    void add_replica(node_number master, const wire::listed_node& replica, std::size_t together);
    void note_replica(const std::string& id, std::size_t most_replicas);
    void replace_master(node_number old_master, node_number successor, nanos now, route_change& change);
    void replace_in_place(node_number master, nanos noticed_at, nanos now, route_change& change);
    void demote(node_number old_master, node_number successor, nanos now, route_change& change);
    void note_replacement(const std::string& id);
    void reconnect(node_number node, nanos pause, nanos now, route_change& change);

    wire::server_address resolve(node_number source, const wire::server_address& address) const;
    node_number find(node_number source, const wire::server_address& address) const;
    node_number add(const wire::server_address& address);
    std::vector<node_number> slots_in(const slots_answer& answer) const;

    address_book& addresses_;
    std::vector<node_number> slots_;
    std::vector<node_state> nodes_;
    std::map<std::string, member> members_;
    std::map<std::string, dispute> disputed_;  // by the master's id
    nanos failed_over_at_ = long_ago;

    // In the present round
    std::vector<node_number> failed_in_round_;  // without a usable answer
    std::vector<node_number> without_slots_;    // those of them that know no slots
    std::vector<std::uint16_t> moved_;          // the slots that were redirected
};

}  // namespace redislock::engine
