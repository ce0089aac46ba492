#include "engine/cluster/sentinel_list.hpp"

#include <algorithm>
#include <string>
#include <utility>

namespace redislock::engine {
namespace {

constexpr std::size_t max_subscriptions = 5;

}  // namespace

result<server_backend*> sentinel_list::add(const wire::server_address& address) {
    auto made = server_backend::make(loop_, client_.for_sentinel(address));
    if (!made) return std::move(made.error());
    return sentinels_.emplace_back(std::move(*made)).get();
}

std::vector<server_backend*> sentinel_list::add_missing(server_backend& source,
                                                        const std::vector<wire::server_address>& named) {
    std::vector<server_backend*> added;
    for (const auto& each : named) {
        const auto address = nodes_.resolve(source.endpoint(), each);
        const bool known = std::any_of(begin(), end(), [&](const auto& sentinel) {
            const auto& own = sentinel->endpoint();
            return own.settings.port == address.port &&
                   (own.settings.host == address.host || contains(own.addresses, address.host));
        });
        if (known) continue;
        if (const auto sentinel = add(address)) added.push_back(*sentinel);
    }
    subscribe();
    return added;
}

// Only the Sentinel that leads a failover announces that it has selected a replica.
void sentinel_list::subscribe() {
    while (subscriptions_.size() < std::min(sentinels_.size(), max_subscriptions)) {
        subscriptions_.push_back(sentinels_[subscriptions_.size()]->subscribe(
            std::vector<std::string>{"+selected-slave", "+switch-master"}, subscriber_));
    }
}

}  // namespace redislock::engine
