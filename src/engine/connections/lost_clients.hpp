// The connections to one server that were lost with changes in flight. The server must not run their requests
// after those that are sent from now on. So each connection kills the lost clients first, until one
// connection has received the reply to CLIENT KILL. Killing a client twice is harmless.
#pragma once

#include <cstdint>
#include <vector>

#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "wire/handshake.hpp"

namespace redislock::engine {

class lost_clients {
public:
    /// Counts those that cannot be killed in `loop::unkilled_connections`.
    void add(const wire::lost_client& client, engine::loop& loop);
    /// The server has answered the CLIENT KILL for these.
    void forget(const std::vector<wire::lost_client>& killed);
    const std::vector<wire::lost_client>& to_kill() const noexcept { return clients_; }
    /// Grows with each client that is added.
    std::uint64_t ever_added() const noexcept { return ever_added_; }
    /// CLIENT KILL for all of them, for a connection that is ready. A handshake has its own.
    request_ptr make_kill_request(engine::loop& loop);

private:
    std::vector<wire::lost_client> clients_;
    std::uint64_t ever_added_ = 0;
};

}  // namespace redislock::engine
