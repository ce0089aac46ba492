// Parses RESP with hiredis, within limits. hiredis calls our functions to create the values, so replies need
// no conversion.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "types/result.hpp"
#include "wire/hiredis_names.h"
#include "wire/reply.hpp"

struct redisReader;

namespace redislock::wire {

/// Limits for a single reply. If one is exceeded, the connection is closed with errc::protocol.
struct reply_limits {
    int depth = 16;
    long long elements = 1 << 20;                ///< including nested ones
    std::size_t bytes = std::size_t{64} << 20U;  ///< total size of all texts
};

/// Builds replies for a hiredis reader owned by the caller. Not movable: hiredis keeps a pointer to it.
class reply_builder {
public:
    explicit reply_builder(reply_limits limits = {}) noexcept : limits_(limits) {}
    reply_builder(const reply_builder&) = delete;
    reply_builder& operator=(const reply_builder&) = delete;

    /// Registers this builder and its limits with `reader`.
    void attach(redisReader& reader) noexcept;

    /// The next complete reply, nullopt if more bytes are needed, or errc::protocol.
    result<std::optional<reply>> next(redisReader& reader);

private:
    friend struct builder_functions;

    reply_limits limits_;
    reply root_;
    long long elements_ = 0;
    std::size_t bytes_ = 0;
    bool too_deep_ = false;
};

}  // namespace redislock::wire
