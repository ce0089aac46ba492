#include "types/amount.hpp"

namespace redislock {

result<done> check_range(amount value, std::string_view name, range range) {
    if (value < range.min)
        return {errc::invalid_argument, std::string(name) + " must be at least " + std::to_string(range.min)};
    if (value <= range.max) return done{};
    std::string largest = range.max == max_balance ? "2^53-1" : std::to_string(range.max);
    if (range.max == max_exact_amount) largest = "10^15-1";
    return {errc::invalid_argument, std::string(name) + " must be at most " + largest};
}

std::optional<std::int64_t> parse_integer(std::string_view text) noexcept {
    std::int64_t value = 0;
    const char* end = text.data() + text.size();
    auto [ptr, ec] = std::from_chars(text.data(), end, value);
    if (ec != std::errc{} || ptr != end || text.empty()) return std::nullopt;
    return value;
}

std::optional<amount> parse_canonical(std::string_view text) noexcept {
    if (text.empty() || text.front() < '0' || text.front() > '9') return std::nullopt;
    if (text.front() == '0' && text.size() > 1) return std::nullopt;
    return parse_integer(text);
}

std::optional<amount> parse_balance(std::string_view text) noexcept {
    const bool is_negative = text.starts_with('-');
    const auto value = parse_canonical(text.substr(is_negative ? 1 : 0));
    if (!value || *value > max_balance || (is_negative && *value == 0)) return std::nullopt;
    return is_negative ? -*value : *value;
}

std::string_view take_until(char separator, std::string_view& text) noexcept {
    const auto end = text.find(separator);
    const auto part = text.substr(0, end);
    text = end == std::string_view::npos ? std::string_view{} : text.substr(end + 1);
    return part;
}

}  // namespace redislock
