// The time limit for calls that must succeed, in tests that use the real clock.
#pragma once

#include "types/clock.hpp"

namespace redislock {

/// Longer than the pauses of an overloaded machine, and shorter than ctest's limit.
inline constexpr nanos long_limit = 120 * second;

}  // namespace redislock
