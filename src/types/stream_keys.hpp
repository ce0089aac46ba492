// The keys of the change stream. A script can write only to one slot of a cluster. So there, the stream has a
// part in each slot: `PREFIX:changes:{N}`, where N is the smallest number whose decimal text has this slot.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace redislock {

/// The URL decides whether the stream has parts, because a call chooses its keys before it connects.
inline constexpr const char* wrong_scheme_advice =
    "the server is a cluster, so the change stream needs a URL that begins with redis+cluster:// or "
    "rediss+cluster://";

class stream_keys {
public:
    /// `name` is `PREFIX:changes`.
    stream_keys(std::string name, bool has_parts);

    /// The stream's only key if it has no parts.
    const std::string& name() const noexcept { return name_; }
    bool has_parts() const noexcept { return !tags_.empty(); }
    /// The key that gets the entries of the account or stock with this key.
    std::string key_for(std::string_view balance_key) const;
    /// In the order of their slots.
    std::vector<std::string> parts() const;

private:
    std::string part(std::uint32_t tag) const;

    std::string name_;
    std::vector<std::uint32_t> tags_;  // N, by slot
};

}  // namespace redislock
