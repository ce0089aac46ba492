#include "engine/cluster/failovers.hpp"

#include <atomic>

namespace redislock::engine {
namespace {

std::atomic<const failover*> last = nullptr;

}  // namespace

const failover* last_failover() noexcept { return last.load(std::memory_order_acquire); }

void add_failover(const wire::server_address& old_master, const wire::server_address& successor, nanos now,
                  const failover* known) {
    const failover* newest = last_failover();
    for (const auto* recorded = newest; recorded != known; recorded = recorded->previous) {
        if (recorded->old_master == old_master && recorded->successor == successor) return;
    }
    auto* added =
        new failover{old_master, successor, now, newest};  // NOLINT(cppcoreguidelines-owning-memory)
    while (!last.compare_exchange_weak(added->previous, added, std::memory_order_acq_rel)) {
    }
}

}  // namespace redislock::engine
