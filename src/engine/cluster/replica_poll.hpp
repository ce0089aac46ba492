// While a master of a cluster misses a replica, asks it every few seconds whether the replica has returned.
// Nothing else would show this, and only a known replica is believed after a takeover.
//
// This is no round of `cluster_locator`, and must cause none: in a round, a node that has missed a takeover
// can name the former master. So it asks no master without a connection, and silence is no failure.
#pragma once

#include <functional>
#include <utility>

#include "engine/cluster/cluster_map.hpp"
#include "engine/cluster/node_list.hpp"
#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"

namespace redislock::engine {

class replica_poll final : private timer {
public:
    /// Gets a master, and the CLUSTER SLOTS that it has answered or that has failed.
    using callback = std::function<void(node_number, const pending_request&)>;

    replica_poll(engine::loop& loop, node_list& nodes, const cluster_map& map, callback on_answer)
        : loop_(loop), nodes_(nodes), map_(map), on_answer_(std::move(on_answer)) {}

    /// Call this after the map has changed. The questions end when no replica is missing.
    void start();

private:
    void on_timer() override;
    void ask(node_number master);

    engine::loop& loop_;
    node_list& nodes_;
    const cluster_map& map_;
    callback on_answer_;
    request_ptr question_;  // the last one
};

}  // namespace redislock::engine
