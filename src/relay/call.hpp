// What the relay needs from Redis. The relay itself is written in Python: redislock/_tools/relay.
//
// On a cluster, the change stream has a part in each slot. So each function sends many requests concurrently,
// and a master that does not answer fails only its own.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "types/result.hpp"

namespace redislock::relay {

struct answers {
    std::map<std::size_t, wire::reply> replies;  ///< by the index of the request; without errors and zeros
    std::optional<error> failure;                ///< of the first request that has failed
};

/// The keys of a call of relay.lua, and its request as JSON.
using script_call = std::pair<std::vector<std::string>, std::string>;

/// Calls relay.lua. The replies are JSON. Each request may run twice.
engine::finishes<answers> call(engine::context& ctx, const std::vector<script_call>& calls);

/// Sends `command`, XLEN or EXISTS, for each key. The replies are integers.
engine::reads<answers> count(engine::context& ctx, const std::string& command,
                             const std::vector<std::string>& keys);

}  // namespace redislock::relay
