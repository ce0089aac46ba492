#include "types/status.hpp"

namespace redislock {
namespace {

constexpr std::array<std::string_view, status_count> status_names{
    "ok",        "insufficient", "missing", "lock_busy",   "conflict",
    "lock_lost", "overflow",     "partial", "retry_later", "refunded"};

}  // namespace

std::string_view to_string(status value) noexcept { return status_names[static_cast<std::size_t>(value)]; }

std::string_view to_string(strategy value) noexcept {
    return strategy_names[static_cast<std::size_t>(value)];
}

std::optional<status> parse_status(std::string_view name) noexcept {
    return parse_enum<status>(status_names, name);
}

std::optional<strategy> parse_strategy(std::string_view name) noexcept {
    return parse_enum<strategy>(strategy_names, name);
}

}  // namespace redislock
