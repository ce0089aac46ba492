// The choice between a real server and memory://. The bindings use it, too, without linking this layer.
#pragma once

#include <memory>
#include <utility>

#include "engine/cluster/routed_backend.hpp"
#include "engine/connections/server_backend.hpp"
#include "engine/drivers/reactor.hpp"
#include "memory/memory_backend.hpp"

namespace redislock {

/// `in_memory` is null unless the URL is memory://. The backends of a client share `outage`.
inline engine::backend_factory make_backend_factory(const wire::options& options,
                                                    const std::shared_ptr<memory::server>& in_memory,
                                                    const std::shared_ptr<engine::outage>& outage) {
    return [=](engine::loop& loop) -> result<std::unique_ptr<engine::backend>> {
        if (in_memory) return memory::memory_backend::make(loop, in_memory, options);
        if (options.scheme != wire::scheme::unix_socket && options.follow_redirections)
            return engine::routed_backend::make(loop, options, outage);
        auto backend = engine::server_backend::make(loop, options, outage);
        if (!backend) return backend.error();
        return std::unique_ptr<engine::backend>(std::move(*backend));
    };
}

}  // namespace redislock
