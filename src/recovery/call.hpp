// What the relay needs from Redis. The relay itself is written in Python: redislock/_recovery.
#pragma once

#include <string>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "types/result.hpp"

namespace redislock::recovery {

/// Calls relay.lua. The request and the result are JSON. Each request may run twice.
engine::task<result<std::string>> call(engine::context& ctx, const std::vector<std::string>& keys,
                                       const std::string& request);

/// Whether the server that gets the requests for `key` is the master according to most Sentinels, or most
/// masters of a cluster. A replaced master does not know this itself. True if there is only one server.
engine::task<result<bool>> is_master(engine::context& ctx, const std::string& key);

}  // namespace redislock::recovery
