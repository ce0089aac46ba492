// For operations that concern all keys, such as listing all locks.
#pragma once

#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::engine {

/// The servers that hold the keys: one, or the masters of a cluster.
inline task<result<std::vector<backend*>>> find_masters(context& ctx) {
    // A client finds the nodes of a cluster before its first reply.
    auto pong = co_await ctx.execute(resend::read, "PING");
    if (!pong) co_return std::move(pong.error());
    co_return ctx.server().masters();
}

}  // namespace redislock::engine
