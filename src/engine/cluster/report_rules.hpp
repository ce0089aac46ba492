// Decides whether the client follows a failover that another event loop of this process has reported
// (failovers.hpp). That loop may belong to a client of another deployment, and may know less than this loop.
#pragma once

#include "engine/cluster/cluster_view.hpp"
#include "engine/cluster/failovers.hpp"

namespace redislock::engine {

/// The master whose slots pass to the reported successor. `no_node` if the report must be ignored.
/// Looks for it by the old master's id, then by its address, and then by the reported slot.
node_number find_replaced_master(const cluster_view& view, const failover& reported);

}  // namespace redislock::engine
