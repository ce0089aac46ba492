// Finds the masters of a cluster: decides when and whom to ask. `cluster_map` decides what to believe.
//
// A round asks one node after the other for CLUSTER SLOTS, until one answers. If a master has failed, the
// client asks its replicas more often for their ROLE, which costs a server much less.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "engine/cluster/cluster_map.hpp"
#include "engine/cluster/discovery.hpp"
#include "engine/cluster/node_list.hpp"
#include "engine/cluster/replica_poll.hpp"
#include "engine/loop/async_queue.hpp"

namespace redislock::engine {

/// The result of `cluster_locator::read_topology`.
struct topology_reading {
    std::shared_ptr<async_queue> ended;  ///< gets one message
    std::optional<error> failure;        ///< the last error, if no node has given a usable answer
};

class cluster_locator final : public discovery {
public:
    cluster_locator(engine::loop& loop, locator_owner& owner, node_list& nodes);

    /// Asks the nodes at once. If they are being asked, asks them again afterwards, because that answer may
    /// be older than this call. It does not make the pauses of `start` longer.
    std::shared_ptr<const topology_reading> read_topology();

    node_number master_of(std::uint16_t slot) const noexcept override { return map_.master_of(slot); }
    node_number any_master() override;
    std::vector<node_number> masters() const override { return map_.masters(); }
    std::vector<node_number> replicas() const override { return map_.replicas(); }
    bool may_use(node_number node, const std::optional<std::string>& id) const override {
        return map_.may_use(node, id);
    }
    nanos failed_over_at() const noexcept override { return map_.failed_over_at(); }

    void start() override;
    std::vector<server_backend*> sources() override;
    void on_refusal(node_number node, const wire::refusal& refusal) override;
    void on_unavailable(node_number node) override;
    void on_reported_failover(const failover& reported) override;

private:
    enum class subject : std::uint8_t {
        slots,
        role,             ///< of a possible successor
        successor_slots,  ///< whether the possible successor, which is a master, knows any slots
    };

    void act_on(const route_change& change);
    void on_timer() override;
    void on_silence();
    void ask_first();
    void ask_next();
    void ask_for_slots(node_number node);
    node_number possible_successor();
    void on_answer(server_backend& server, const pending_request& request) override;
    void on_role(node_number node, const pending_request& request);
    void on_successor_slots(const result<slots_answer>& answer);
    void pause_between_roles();
    void on_slots(node_number node, const result<slots_answer>& answer);
    void on_replicas(node_number master, const pending_request& request);
    void on_failure(const error& reason);
    void finish_readings(const std::optional<error>& failure);

    node_list& nodes_;
    cluster_map map_;
    replica_poll replica_poll_;
    std::vector<node_number> unasked_;                              // in this round, the next one last
    subject subject_ = subject::slots;                              // of the open question
    std::vector<std::shared_ptr<topology_reading>> readings_;       // they end with this round
    std::vector<std::shared_ptr<topology_reading>> next_readings_;  // they need a new round
};

}  // namespace redislock::engine
