// Refuses to begin changes on a server that evicts keys. When such a server is full, it forgets stored
// results and locks: a repeated payment is charged twice, and a lock has two holders.
//
// The first handshake reads the server's setting, and so does the first one after a lost connection, because
// another server may answer. While changes are refused, they cause a new reading, at most once a second.
#pragma once

#include <string>

#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "types/error.hpp"
#include "wire/options.hpp"

namespace redislock::engine {

/// What the connections to one server know of its setting.
class eviction_check {
public:
    /// Whether the next handshake has to read the setting.
    bool is_outdated = true;

    /// `warning` is a result of `wire::eviction_warning`.
    void store(std::string warning, nanos now);
    /// Whether the last reading forbids this request. One that may have been applied must be finished.
    bool forbids(const pending_request& request, const wire::options& server) const noexcept {
        return !warning_.empty() && request.options.begins_change && !request.delivery.in_doubt &&
               !server.allow_eviction;
    }
    /// The request that reads the setting again. Null if the last one is less than a second old.
    request_ptr read_again(engine::loop& loop);
    error refusal(const wire::options& server) const;

private:
    std::string warning_;
    nanos read_at_ = 0;
};

}  // namespace redislock::engine
