// What the relay needs from Redis. The relay itself is written in Python: redislock/_relay.
#pragma once

#include <string>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "types/result.hpp"

namespace redislock::relay {

/// Calls relay.lua. The request and the result are JSON. Each request may run twice.
engine::task<result<std::string>> call(engine::context& ctx, const std::vector<std::string>& keys,
                                       const std::string& request);

}  // namespace redislock::relay
