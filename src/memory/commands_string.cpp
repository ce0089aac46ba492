// Commands on strings: GET, SET, INCRBY and others.
#include <limits>
#include <optional>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"
#include "types/amount.hpp"

namespace redislock::memory {
namespace {

constexpr std::int64_t min_integer = std::numeric_limits<std::int64_t>::min();

struct set_options {
    bool only_new = false;
    bool only_existing = false;
    std::optional<std::string_view> duration;  ///< the argument of PX
};

// Returns false if the options are unknown or contradict each other.
bool parse_options(const call& call, set_options& options) {
    for (std::size_t i = 3; i < call.arguments.size(); ++i) {
        const auto option = call.argument(i);
        if (is_keyword(option, "NX") && !options.only_existing) {
            options.only_new = true;
        } else if (is_keyword(option, "XX") && !options.only_new) {
            options.only_existing = true;
        } else if (is_keyword(option, "PX") && i + 1 < call.arguments.size()) {
            options.duration = call.argument(++i);
        } else {
            return false;
        }
    }
    return true;
}

wire::reply add(call& call, std::int64_t increment) {
    const auto key = call.argument(1);
    entry* found = call.server.keys.find(key);
    std::int64_t value = 0;
    if (found != nullptr) {
        if (found->as_string() == nullptr) return make_error(wrong_type);
        const auto stored = parse_number(*found->as_string());
        if (!stored) return make_error(not_an_integer);
        value = *stored;
    }
    if (__builtin_add_overflow(value, increment, &value)) {
        return make_error("ERR increment or decrement would overflow");
    }
    if (found == nullptr) {
        call.server.keys.set(key, digits(value).view());
    } else {
        found->as_string()->assign(digits(value).view());
        call.server.keys.touch(key);
    }
    return make_integer(value);
}

}  // namespace

wire::reply run_get(call& call) {
    entry* found = call.server.keys.find(call.argument(1));
    if (found == nullptr) return make_nil();
    if (found->as_string() == nullptr) return make_error(wrong_type);
    return make_text(*found->as_string());
}

wire::reply run_set(call& call) {
    set_options options;
    if (!parse_options(call, options)) return make_error(syntax_error);
    micros expires_at = never;
    if (options.duration) {
        const auto duration = parse_number(*options.duration);
        if (!duration) return make_error(not_an_integer);
        const auto end = call.server.clock.after(*duration);
        if (*duration <= 0 || !end) return make_error("ERR invalid expire time in 'set' command");
        expires_at = *end;
    }
    const auto key = call.argument(1);
    const bool exists = call.server.keys.find(key) != nullptr;
    if (exists ? options.only_new : options.only_existing) return make_nil();
    call.server.keys.set(key, call.argument(2), expires_at);
    return make_ok();
}

wire::reply run_incrby(call& call) {
    const auto increment = parse_number(call.argument(2));
    return increment ? add(call, *increment) : make_error(not_an_integer);
}

wire::reply run_decrby(call& call) {
    const auto increment = parse_number(call.argument(2));
    if (!increment) return make_error(not_an_integer);
    if (*increment == min_integer) return make_error("ERR decrement would overflow");
    return add(call, -*increment);
}

}  // namespace redislock::memory
