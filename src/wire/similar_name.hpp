// Finds the name that a user has probably meant, for error messages.
#pragma once

#include <span>
#include <string_view>

namespace redislock::wire {

/// The name that most resembles the first word of `text`, or "" if each differs in more than two characters,
/// or in more than a third of them. The names must be in lower case; the case of `text` does not matter.
std::string_view find_similar_name(std::string_view text, std::span<const std::string_view> names);

}  // namespace redislock::wire
