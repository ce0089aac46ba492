// What `admit` remembers about one connection.
#pragma once

#include <optional>
#include <string>

#include "engine/connections/endpoint.hpp"
#include "engine/loop/pending_request.hpp"

namespace redislock::engine {

/// Whether `router::may_use` has accepted the node at the other end of a connection.
class node_check {
public:
    bool is_accepted() const noexcept { return is_accepted_; }
    /// Returns `is_accepted`. Asks the router again unless it has accepted the node, because the cluster may
    /// list the node by then.
    bool check(endpoint& server, const std::optional<std::string>& node_id) {
        if (!is_accepted_) is_accepted_ = server.router == nullptr || server.router->may_use(server, node_id);
        return is_accepted_;
    }
    /// Call this if `router::may_use` may have a new answer.
    void forget() noexcept { is_accepted_ = false; }

private:
    bool is_accepted_ = false;
};

struct admission_state {
    node_check node;
    request_ptr eviction_reading;  ///< the last one on this connection, or null
};

}  // namespace redislock::engine
