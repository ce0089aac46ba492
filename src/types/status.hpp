// The expected results of an operation on an account, and the strategies.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

namespace redislock {

/// Expected results. Failures are errors, see types/error.hpp.
enum class status : std::uint8_t {
    ok,            ///< applied
    insufficient,  ///< the balance is smaller than the amount; nothing changed
    missing,       ///< there is no such account; nothing changed
    lock_busy,     ///< others held the account's lock until the wait timed out
    conflict,      ///< another client changed the account during every attempt
    lock_lost,     ///< the account's lock expired before the commit; nothing changed
    overflow,      ///< a deposit would exceed 2^53-1; nothing changed
    partial,       ///< a confirmation charged only a part, or a refund returned only a part
    retry_later,   ///< the change stream is full; nothing changed
    refunded,      ///< this charge was applied earlier, and then refunded completely; nothing changed
};

inline constexpr std::size_t status_count = 10;

/// How a balance or a stock is changed.
enum class strategy : std::uint8_t { lua, lock, watch, naive };

inline constexpr std::array all_strategies{strategy::lua, strategy::lock, strategy::watch, strategy::naive};
/// Their names, in the same order.
inline constexpr std::array<std::string_view, all_strategies.size()> strategy_names{"lua", "lock", "watch",
                                                                                    "naive"};

/// Returns the enumerator with this name. `names` is in the order of the enumerators.
template <class Enum, std::size_t N>
std::optional<Enum> parse_enum(const std::array<std::string_view, N>& names, std::string_view name) noexcept {
    for (std::size_t i = 0; i < N; ++i) {
        if (names[i] == name) return static_cast<Enum>(i);
    }
    return std::nullopt;
}

std::string_view to_string(status value) noexcept;
std::string_view to_string(strategy value) noexcept;
std::optional<status> parse_status(std::string_view name) noexcept;
std::optional<strategy> parse_strategy(std::string_view name) noexcept;

}  // namespace redislock
