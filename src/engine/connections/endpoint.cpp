#include "engine/connections/endpoint.hpp"

#include <utility>

#include "wire/server_error.hpp"

namespace redislock::engine {

bool endpoint::seems_unusable(const error& reason) const noexcept {
    return !ever_connected && (!wire::is_full(reason.message) || open.empty());
}

result<endpoint> make_endpoint(wire::options settings, std::shared_ptr<engine::outage> outage) {
    endpoint endpoint;
    if (settings.scheme == wire::scheme::tls) {
        auto tls = wire::tls_context::make(settings);
        if (!tls) return tls.error();
        endpoint.tls = std::move(*tls);
    }
    endpoint.settings = std::move(settings);
    endpoint.outage = std::move(outage);
    return endpoint;
}

}  // namespace redislock::engine
