// Tries commands, to find out whether a server allows them. `redislock health --features` chooses them.
#pragma once

#include <string>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "types/result.hpp"
#include "wire/reply.hpp"

namespace redislock::server_checks {

/// Sends a command that may run twice. An error reply is an error.
engine::finishes<wire::reply> try_command(engine::context& ctx, const std::vector<std::string>& command);

/// Opens a connection for transactions, and watches the key.
engine::reads<wire::reply> try_watch(engine::context& ctx, const std::string& key);

/// Subscribes to the channel. The result is always true.
engine::reads<bool> try_subscribe(engine::context& ctx, const std::string& channel);

}  // namespace redislock::server_checks
