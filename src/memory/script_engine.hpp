// Runs the scripts of EVAL with Lua 5.1, as Redis does, in a sandbox with limits on time and memory.
// https://redis.io/docs/latest/develop/programmability/lua-api/
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/clock.hpp"
#include "wire/reply.hpp"

namespace redislock::memory {

struct client;
struct state;

struct script_limits {
    nanos duration = 5 * second;                  ///< a script that runs for longer fails
    std::size_t memory = std::size_t{256} << 20;  ///< bytes for all scripts of a server together
};

/// Guarded by the server's mutex.
class script_engine {
public:
    using strings = std::span<const std::string_view>;

    explicit script_engine(state& server);
    script_engine(const script_engine&) = delete;
    script_engine& operator=(const script_engine&) = delete;
    ~script_engine();

    /// `sha1` in lower case.
    bool contains(std::string_view sha1) const;
    /// Compiles and stores a script. Returns an error reply if that fails.
    std::optional<wire::reply> load(const std::string& sha1, std::string_view body);
    /// Runs a stored script. If it fails, the reply is an error worded like that of Redis.
    wire::reply run(client& client, std::string_view sha1, strings keys, strings arguments);

private:
    struct interpreter;
    std::unique_ptr<interpreter> interpreter_;
};

}  // namespace redislock::memory
