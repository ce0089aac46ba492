// The failovers that the event loops of this process have noticed.
//
// A master that did not run for a while does not know at first that a replica has replaced it. An event loop
// that was idle meanwhile does not know it either. It would send changes to the old master, which confirms
// and then discards them. So event loops tell each other.
#pragma once

#include "types/clock.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

struct failover {
    wire::server_address old_master;
    wire::server_address successor;
    nanos noticed_at;
    const failover* previous;  ///< null for the first one
};

/// The last failover, or null. It is never deleted. Thread-safe.
const failover* last_failover() noexcept;

/// Adds a failover, unless another event loop has added it after `known`. Thread-safe.
void add_failover(const wire::server_address& old_master, const wire::server_address& successor, nanos now,
                  const failover* known);

}  // namespace redislock::engine
