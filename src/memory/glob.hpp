// The patterns that redislock passes to SCAN: `*`, `?`, and a backslash before a literal. `[` has no special
// meaning here.
// https://redis.io/docs/latest/commands/keys/
#pragma once

#include <string_view>

namespace redislock::memory {

bool matches_glob(std::string_view pattern, std::string_view text) noexcept;

}  // namespace redislock::memory
