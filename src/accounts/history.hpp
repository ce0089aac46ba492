// How long a history may become. The rule is that of ledger/history.lua.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "accounts/account.hpp"

namespace redislock::accounts {

/// The limit as an argument of a script. Lua's `tonumber` makes nil of "default".
inline std::string history_argument(const settings& settings) {
    return settings.history_limit ? std::to_string(*settings.history_limit) : "default";
}

/// The last argument of the LTRIM that must follow the LPUSH of one entry; empty if none is needed. `length`
/// is that of the history before the LPUSH.
inline std::optional<std::int64_t> last_kept_entry(const settings& settings, std::uint64_t length) {
    const double longest = 1.1 * settings.history_length();
    if (static_cast<double>(length + 1) <= longest) return std::nullopt;
    if (!settings.history_limit && static_cast<double>(length) > longest) return -2;
    return std::int64_t{settings.history_length()} - 1;
}

}  // namespace redislock::accounts
