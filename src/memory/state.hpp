// The data of the memory:// server and of its clients. Guarded by the server's mutex.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "memory/cached_clock.hpp"
#include "memory/keyspace.hpp"
#include "memory/message_queue.hpp"
#include "memory/script_engine.hpp"
#include "wire/request_reader.hpp"

namespace redislock::memory {

struct state {
    state(clock_sources clocks, script_limits max) noexcept : clock(clocks), limits(max) {}

    cached_clock clock;
    keyspace keys{clock};
    script_limits limits;
    std::unique_ptr<script_engine> scripts;               ///< created by the first script
    string_map<std::vector<message_queue*>> subscribers;  ///< by channel; no vector is empty
    std::int64_t last_client_id = 0;
    std::int64_t client_count = 0;
    // Reused by each command, to avoid allocations.
    wire::argument_list arguments;
    wire::argument_list queued_arguments;
};

struct client : watcher {
    std::int64_t id = 0;
    bool in_transaction = false;      ///< between MULTI and EXEC
    bool transaction_failed = false;  ///< a command could not be queued, so EXEC must fail
    std::string queued;               ///< requests in the Redis protocol
    std::uint32_t queued_count = 0;

    void end_transaction() noexcept {
        in_transaction = transaction_failed = false;
        queued.clear();
        queued_count = 0;
    }
};

}  // namespace redislock::memory
