// Default settings that several layers need. The bindings pass them to Python.
#pragma once

#include <cstdint>
#include <string_view>

#include "types/clock.hpp"

namespace redislock::defaults {

inline constexpr std::string_view prefix = "redislock";
inline constexpr std::uint32_t history_limit = 100;        ///< entries kept for each account
inline constexpr nanos idempotency_ttl = 86'400 * second;  ///< lifetime of the records of idempotency keys
inline constexpr std::int64_t backlog = 1'000'000;         ///< entries in the change stream
inline constexpr std::uint32_t max_retries = 20;    ///< after the first attempt of an optimistic transaction
inline constexpr std::uint32_t max_contenders = 8;  ///< calls of one reactor that retry on one key
inline constexpr nanos lock_wait = 1 * second;      ///< how long the lock strategy waits for the lock
inline constexpr nanos lock_lease = 5 * second;     ///< lease of the lock strategy

/// Backoff after a conflict: a random pause below a bound that doubles from the first value to the second.
inline constexpr nanos min_conflict_pause = 250 * microsecond;
inline constexpr nanos max_conflict_pause = 16 * millisecond;

}  // namespace redislock::defaults
