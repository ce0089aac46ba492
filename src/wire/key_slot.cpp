#include "wire/key_slot.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <string>
#include <string_view>

#include "types/hash_slot.hpp"
#include "wire/request_reader.hpp"

namespace redislock::wire {
namespace {

constexpr std::array<std::string_view, 13> without_key{"PING",   "INFO",      "CONFIG",  "TIME",   "SCAN",
                                                       "MULTI",  "EXEC",      "UNWATCH", "CLIENT", "CLUSTER",
                                                       "ASKING", "SUBSCRIBE", "WAIT"};

// Calls `visit(key)` until it returns false: for all keys of script calls, and for the first key of other
// commands.
template <class Visitor>
void visit_keys(const commands& commands, Visitor visit) {
    request_reader reader(commands.bytes());
    for (std::uint32_t commands_left = commands.count(); commands_left > 0; --commands_left) {
        std::size_t arguments_left = 0;
        std::string_view argument;
        const auto read = [&] {
            --arguments_left;
            return reader.read_argument(argument);
        };
        if (!reader.begin_command(arguments_left) || !read()) return;
        std::size_t keys = 0;
        if (argument == "EVALSHA" || argument == "EVAL") {
            read();  // the script or its SHA-1
            if (!read()) return;
            std::from_chars(argument.data(), argument.data() + argument.size(), keys);
        } else if (arguments_left > 0) {
            keys = std::ranges::contains(without_key, argument) ? 0 : 1;
        }
        for (; keys > 0; --keys) {
            if (!read() || !visit(argument)) return;
        }
        while (commands_left > 1 && arguments_left > 0 && read()) {
        }
    }
}

error cross_slot_error(std::string_view first, std::string_view second) {
    return {errc::cross_slot,
            "the keys '" + std::string(first) + "' and '" + std::string(second) + "'" + cross_slot_advice};
}

}  // namespace

std::string_view first_key(const commands& commands) noexcept {
    std::string_view first;
    visit_keys(commands, [&](std::string_view key) {
        first = key;
        return false;
    });
    return first;
}

result<std::optional<std::uint16_t>> key_slot(const commands& commands) {
    std::string_view first;
    std::string_view shared;  // keys that begin like this have the hash tag of the first
    std::string_view other;   // the first key in another slot
    std::optional<std::uint16_t> slot;
    visit_keys(commands, [&](std::string_view key) {
        if (!slot) {
            first = key;
            slot = hash_slot(key);
            const auto tag = hash_tag(key);
            if (!tag.empty()) shared = {key.data(), static_cast<std::size_t>(tag.end() - key.begin()) + 1};
            return true;
        }
        const bool same_slot = (!shared.empty() && key.starts_with(shared)) || hash_slot(key) == *slot;
        if (!same_slot) other = key;
        return same_slot;
    });
    if (!other.empty()) return cross_slot_error(first, other);
    return slot;
}

}  // namespace redislock::wire
