// Amounts and balances: signed 64-bit integers in the smallest currency unit, stored as decimal text. Also
// the functions that read and write such texts.
#pragma once

#include <charconv>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>

#include "types/result.hpp"

namespace redislock {

/// A number of cents, items, tokens ...
using amount = std::int64_t;

inline constexpr amount max_amount = std::numeric_limits<amount>::max();

/// 10^15-1: the largest amount that scripts treat as a number. It is exact in Lua, whose numbers are doubles.
inline constexpr amount max_exact_amount = 999'999'999'999'999;

/// 2^53-1: the largest balance. Up to here, Lua's numbers are exact.
inline constexpr amount max_balance = 9'007'199'254'740'991;

/// The numbers from `min` to `max`.
struct range {
    amount min = 0;
    amount max = max_amount;
};

/// The valid values of arguments.
namespace allowed {
inline constexpr range payment{1, max_exact_amount};  ///< also a deposit
inline constexpr range charge{0, max_exact_amount};   ///< a part of what was reserved or paid
inline constexpr range change{-max_exact_amount, max_exact_amount};
inline constexpr range balance{-max_balance, max_balance};
inline constexpr range floor{-max_exact_amount, 0};
inline constexpr range history_limit{0, 1'000'000};
inline constexpr range max_retries{0, 1'000'000};
}  // namespace allowed

/// errc::invalid_argument if the value is outside of the range. The message begins with `name`.
result<done> check_range(amount value, std::string_view name, range range);

/// Parses "0" or digits without a leading zero, at most 2^63-1.
std::optional<amount> parse_canonical(std::string_view text) noexcept;

/// Parses a stored balance, which can be negative: from -(2^53-1) to 2^53-1. The library never writes
/// anything else, so "007", "-0", "12.5", "" and " 5" are corrupt.
std::optional<amount> parse_balance(std::string_view text) noexcept;

/// Parses decimal digits after an optional '-'. Any other character makes the text invalid.
std::optional<std::int64_t> parse_integer(std::string_view text) noexcept;

/// Removes the part of `text` before the first `separator` and returns it. The separator is removed, too.
/// Without a separator, this is the whole text.
std::string_view take_until(char separator, std::string_view& text) noexcept;

/// A number as decimal text. Does not allocate.
class digits {
public:
    explicit digits(std::int64_t value) noexcept
        : size_(static_cast<std::size_t>(std::to_chars(text_, text_ + sizeof text_, value).ptr - text_)) {}
    std::string_view view() const noexcept { return {text_, size_}; }

private:
    char text_[21]{};
    std::size_t size_;
};

}  // namespace redislock
