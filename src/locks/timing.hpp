// Durations that are shared by the Lua scripts and the C++ code. Defined in shared/constants.lua.
#pragma once

#include <cstdint>
#include <stdexcept>
#include <string_view>

#include "locks/scripts.hpp"
#include "types/clock.hpp"

namespace redislock::locks {

/// The number that constants.lua assigns to a name. Without such a number, compilation fails.
consteval std::int64_t read_timing(std::string_view name) {
    std::string_view text = scripts::renew.body;  // it includes that file
    text = text.substr(text.find(name)).substr(name.size() + std::string_view(" = ").size());
    std::int64_t value = 0;
    for (; text.at(0) >= '0' && text.at(0) <= '9'; text.remove_prefix(1))
        value = value * 10 + (text[0] - '0');
    if (value == 0) throw std::logic_error("constants.lua assigns no number to this name");
    return value;
}

inline constexpr nanos alive_within = read_timing("ALIVE_WITHIN") * millisecond;

}  // namespace redislock::locks
