// The Sentinels of a service. They name each other, and announce failovers.
#pragma once

#include <memory>
#include <vector>

#include "engine/cluster/node_list.hpp"
#include "engine/connections/server_backend.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

class sentinel_list {
public:
    /// `subscriber` receives the announcements. `client` has the settings of the user.
    sentinel_list(engine::loop& loop, const wire::options& client, node_list& nodes,
                  engine::subscriber& subscriber)
        : loop_(loop), client_(client), nodes_(nodes), subscriber_(subscriber) {}

    /// Fails if TLS is required but cannot be set up. Does not connect.
    result<server_backend*> add(const wire::server_address& address);
    /// Adds those that `source` has named and that are missing. Returns them.
    std::vector<server_backend*> add_missing(server_backend& source,
                                             const std::vector<wire::server_address>& named);
    /// Subscribes to the announcements of those that were added.
    void subscribe();

    bool empty() const noexcept { return sentinels_.empty(); }
    auto begin() const noexcept { return sentinels_.begin(); }
    auto end() const noexcept { return sentinels_.end(); }

private:
    engine::loop& loop_;
    const wire::options& client_;
    node_list& nodes_;
    engine::subscriber& subscriber_;
    std::vector<std::unique_ptr<server_backend>> sentinels_;
    std::vector<std::unique_ptr<subscription>> subscriptions_;  // to the first Sentinels
};

}  // namespace redislock::engine
