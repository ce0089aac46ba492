// Commands on keys of any type: DEL, PEXPIRE, SCAN and others.
#include <array>
#include <optional>
#include <string>

#include "memory/glob.hpp"
#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {
namespace {

// The time until the key expires, plus `offset` (for rounding, or the current time), in milliseconds.
wire::reply remaining_time(call& call, nanos offset) {
    entry* found = call.server.keys.find(call.argument(1));
    if (found == nullptr) return make_integer(-2);
    if (found->expires_at == never) return make_integer(-1);
    const micros remaining = found->expires_at - call.server.clock.now();
    return make_integer((remaining + offset / microsecond) / (millisecond / microsecond));
}

// Deletes the key if it expires now or in the past.
wire::reply expire_at(call& call, std::int64_t remaining, micros expires_at) {
    const auto key = call.argument(1);
    entry* found = call.server.keys.find(key);
    if (found == nullptr) return make_integer(0);
    if (remaining <= 0) call.server.keys.erase(key);
    else call.server.keys.expire_at(key, *found, expires_at);
    return make_integer(1);
}

std::string_view type_of(entry* entry) noexcept {
    if (entry == nullptr) return "none";
    static constexpr std::array<std::string_view, 5> names{"string", "list", "hash", "zset", "stream"};
    return names[entry->value.index()];
}

// Returns an error message if the options of SCAN are invalid. COUNT is checked, but has no effect.
std::optional<std::string_view> parse_pattern(const call& call, std::string_view& pattern) {
    for (std::size_t i = 2; i < call.arguments.size(); i += 2) {
        if (i + 1 == call.arguments.size()) return syntax_error;
        const auto value = call.argument(i + 1);
        if (is_keyword(call.argument(i), "MATCH")) {
            pattern = value;
        } else if (is_keyword(call.argument(i), "COUNT")) {
            const auto count = parse_number(value);
            if (!count) return not_an_integer;
            if (*count < 1) return syntax_error;
        } else {
            return syntax_error;
        }
    }
    return std::nullopt;
}

}  // namespace

wire::reply run_del(call& call) {
    std::int64_t removed = 0;
    for (std::size_t i = 1; i < call.arguments.size(); ++i) {
        removed += call.server.keys.erase(call.argument(i)) ? 1 : 0;
    }
    return make_integer(removed);
}

wire::reply run_exists(call& call) {
    std::int64_t found = 0;
    for (std::size_t i = 1; i < call.arguments.size(); ++i) {
        found += call.server.keys.find(call.argument(i)) != nullptr ? 1 : 0;
    }
    return make_integer(found);
}

wire::reply run_type(call& call) { return make_status(type_of(call.server.keys.find(call.argument(1)))); }

// Rounded up: a key that still exists never has 0 ms left.
wire::reply run_pttl(call& call) { return remaining_time(call, millisecond - 1); }

wire::reply run_pexpire(call& call) {
    const auto duration = parse_number(call.argument(2));
    if (!duration) return make_error(not_an_integer);
    if (call.arguments.size() > 3)
        return make_error("ERR Unsupported option " + std::string(call.argument(3)));
    const auto expires_at = call.server.clock.after(*duration);
    if (!expires_at) return make_error("ERR invalid expire time in 'pexpire' command");
    return expire_at(call, *duration, *expires_at);
}

wire::reply run_pexpireat(call& call) {
    const auto timestamp = parse_number(call.argument(2));
    if (!timestamp) return make_error(not_an_integer);
    if (call.arguments.size() > 3)
        return make_error("ERR Unsupported option " + std::string(call.argument(3)));
    std::int64_t remaining = 0;
    const nanos now = call.server.clock.wall();
    const auto expires_at =
        *timestamp >= 0 && !__builtin_sub_overflow(*timestamp, now / millisecond, &remaining)
            ? call.server.clock.after(remaining)
            : std::nullopt;
    if (!expires_at) return make_error("ERR invalid expire time in 'pexpireat' command");
    return expire_at(call, remaining, *expires_at - now % millisecond / microsecond);
}

wire::reply run_pexpiretime(call& call) {
    return remaining_time(call, call.server.clock.wall() + millisecond / 2);
}

wire::reply run_persist(call& call) {
    const auto key = call.argument(1);
    entry* found = call.server.keys.find(key);
    const bool had_expiry = found != nullptr && found->expires_at != never;
    if (had_expiry) call.server.keys.expire_at(key, *found, never);
    return make_integer(had_expiry ? 1 : 0);
}

// Returns all keys at once, with cursor 0.
wire::reply run_scan(call& call) {
    const auto cursor = parse_number(call.argument(1));
    if (!cursor || *cursor < 0) return make_error("ERR invalid cursor");
    std::string_view pattern = "*";
    if (const auto error = parse_pattern(call, pattern)) return make_error(*error);
    auto found = make_array();
    if (*cursor == 0) {
        call.server.keys.for_each([&](std::string_view key) {
            if (matches_glob(pattern, key)) found.items.push_back(make_text(key));
        });
    }
    return make_pair(make_text("0"), std::move(found));
}

wire::reply run_dbsize(call& call) {
    return make_integer(static_cast<std::int64_t>(call.server.keys.size()));
}

}  // namespace redislock::memory
