// Keeps the client's view of a cluster up to date, without sockets or timers. Each function `on_...` takes
// evidence and the time, lets trust_rules.hpp judge it, and returns what has to happen.
// tests/cpp/engine/test_cluster_simulation.cpp runs thousands of histories against it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "engine/cluster/cluster_view.hpp"
#include "engine/cluster/failovers.hpp"
#include "engine/cluster/node_answer.hpp"
#include "engine/cluster/route_change.hpp"
#include "types/random.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

struct judgement {
    std::string refusal;  ///< why the answer was refused; empty if it was accepted
    bool has_changed = false;
    route_change change;
};

class cluster_map {
public:
    /// Adds the nodes of accepted evidence to `addresses`.
    cluster_map(address_book& addresses, std::size_t slots) : view_(addresses, slots) {}

    const cluster_view& view() const noexcept { return view_; }
    nanos failed_over_at() const noexcept { return failed_over_at_; }
    /// Why `on_connection` has refused this node, and what ends the refusal. Empty if `on_connection` would
    /// accept the node now.
    std::string why_untrusted(node_number node) const;
    /// The texts of `why_untrusted` for all masters, and the reason for each node whose answer was refused
    /// since the last accepted answer.
    std::vector<std::string> refusals() const;

    // ---- Evidence from requests

    /// A request is about to use a connection that has reached the node with this id. Returns whether the
    /// request may be written. The id is empty if the server belongs to no cluster, and has no value if the
    /// server has refused CLUSTER MYID.
    bool on_connection(node_number node, const std::optional<std::string>& id);
    /// The node has answered a caller's request, which was sent at this time.
    void on_reply(node_number node, nanos sent_at);
    /// The same, but without an error. If the node is a master, this ends the search, see `begin_search`.
    void on_success(node_number node, nanos sent_at) noexcept;
    void on_unavailable(node_number node, nanos now) noexcept { view_.nodes[node].failed_at = now; }
    route_change on_refusal(node_number node, const wire::refusal& refusal, nanos now);
    route_change on_reported_failover(const failover& reported, nanos now);

    // ---- Evidence from questions

    /// The client is about to ask. The search lasts until an answer is accepted, or a master has served a
    /// caller without an error. Rule 3 depends on its duration.
    void begin_search(nanos now) noexcept { view_.searching_since = std::min(view_.searching_since, now); }
    /// Returns all nodes, in the order in which the round asks them.
    std::vector<node_number> begin_round(random_source& random, nanos now);
    void on_no_answer(node_number node, nanos now);
    judgement on_answer(const node_answer& answer, nanos now);
    /// The answer of a replica of a failed master, after its ROLE has shown a master.
    judgement on_promoted(const node_answer& answer, nanos now);

private:
    // Reported failovers
    void store_successor(node_number successor, const failover& reported, route_change& change);

    // Answers
    std::optional<judgement> refuse(const node_answer& answer, nanos now);
    void store_own_word(const node_answer& answer);
    judgement accept_newest(const node_answer& answer, nanos now);
    judgement accept(const node_answer& answer, nanos now);
    void choose_reports(bool is_new_cluster, route_change& change);
    void store_nodes(const node_answer& answer, nanos now);
    void store_shadowed_masters(const node_answer& answer, std::map<std::string, std::int64_t>& known_epochs);
    void store_confirmations(const node_answer& answer, nanos now);
    void store_lost_addresses(const node_answer& answer);
    void store_members(const node_answer& answer);
    known_node& store_listing(node_number source, const wire::listed_node& listed);
    void move_slots(std::vector<node_number> slots, const std::vector<known_node>& before, nanos now,
                    route_change& change);

    // Failovers
    void replace_master(node_number old_master, node_number successor, std::optional<std::uint16_t> slot,
                        nanos now, route_change& change);
    void replace_in_place(node_number master, nanos noticed_at, nanos now, route_change& change);
    void demote(node_number old_master, const known_node& before, node_number successor,
                std::optional<std::uint16_t> slot, nanos now, route_change& change);
    void reconnect(node_number node, nanos pause, nanos now, route_change& change);

    void vouch_for(node_number node, route_change& change);
    node_number add(const wire::server_address& address);
    node_number add(node_number source, const wire::listed_node& listed);

    cluster_view view_;
    nanos failed_over_at_ = long_ago;
    std::uint64_t rounds_ = 0;
};

}  // namespace redislock::engine
