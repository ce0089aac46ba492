// The fixture and the commands for tests of repeated requests.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

#include "scripted_peer.hpp"

namespace redislock::engine {

struct resending : connected_test {};

inline constexpr std::string_view by_hash = "EVALSHA 0123456789abcdef0123456789abcdef01234567 1 k";
inline constexpr std::string_view by_source = "EVAL return 1 1 k";
inline constexpr std::string_view no_script = "-NOSCRIPT No matching script.\r\n";

inline std::string joined(std::initializer_list<std::string_view> commands) {
    std::string text;
    for (const auto each : commands) text.append(text.empty() ? "" : " | ").append(each);
    return text;
}

}  // namespace redislock::engine
