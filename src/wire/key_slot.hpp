// Finds the keys of commands, so that a cluster client knows where to send them. Only knows the commands that
// this library sends.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "types/result.hpp"
#include "wire/command.hpp"

namespace redislock::wire {

/// The end of each message of errc::cross_slot, after the keys.
inline constexpr const char* cross_slot_advice =
    " are in different hash slots of the cluster; give their names a common hash tag, as in '{group}:a' and "
    "'{group}:b', or use separate calls; for money, see 'Transfers and orders across masters' in "
    "docs/how-to/payments.md";

/// The first key of these commands. Empty if there is none, as with PING.
std::string_view first_key(const commands& commands) noexcept;

/// The hash slot of the keys, if there are any. Fails with errc::cross_slot if they are in different slots.
result<std::optional<std::uint16_t>> key_slot(const commands& commands);

}  // namespace redislock::wire
