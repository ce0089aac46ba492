// A Redis stream: an append-only log of entries, ordered by id.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace redislock::memory {

/// The time of an entry, in milliseconds since 1970, and its number within that millisecond.
struct stream_id {
    std::uint64_t ms = 0;
    std::uint64_t seq = 0;
    auto operator<=>(const stream_id&) const = default;
};

std::string to_text(stream_id id);
/// Parses "1732222222222-3". If the second number is missing, it is `default_seq`.
std::optional<stream_id> parse_stream_id(std::string_view text, std::uint64_t default_seq = 0) noexcept;

struct stream {
    std::map<stream_id, std::vector<std::string>> entries;  ///< each with alternating fields and values
    stream_id last_id;

    std::size_t size() const noexcept { return entries.size(); }
    /// The id for an entry that is added now.
    stream_id next_id(std::uint64_t now_ms) const noexcept {
        return now_ms > last_id.ms ? stream_id{now_ms, 0} : stream_id{last_id.ms, last_id.seq + 1};
    }
};

}  // namespace redislock::memory
