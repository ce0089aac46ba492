// The one step that decides whether a request may be written to a connection that is ready. Its rules, in
// this order:
//
// 1. In a test run, requests that begin or remove something go only to test servers (`server_guard`).
// 2. A node that the cluster's map does not trust gets only the client's questions (`router::may_use`).
// 3. A server that evicts keys gets nothing that begins something (eviction.hpp).
// 4. A change that cannot be repeated does not queue behind a renewal that is overdue (`inbox`).
//
// This step never closes a connection, because its caller still uses it.
#pragma once

#include <cstdint>
#include <optional>

#include "engine/connections/connection.hpp"
#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "types/error.hpp"

namespace redislock::engine {

struct admission {
    enum class verdict : std::uint8_t {
        write,
        wait,            ///< decide again after the next reply on this connection, or on a new connection
        refuse,          ///< the request fails with `reason`
        untrusted_node,  ///< for `reason`; another node may get the request, or this node later
    };
    admission::verdict verdict = verdict::write;
    std::optional<error> reason = std::nullopt;
};

/// Returns an error if a client with these settings must not begin or remove anything. Must be thread-safe.
using server_guard = std::optional<error> (*)(const wire::options& client);
/// For all clients of the process. At first, there is no guard.
void set_server_guard(server_guard guard) noexcept;

/// May buffer a reading of the eviction policy on the connection, so the caller must flush it.
admission admit(const pending_request& request, connection& target, endpoint& server, engine::loop& loop);

}  // namespace redislock::engine
