#include "wire/similar_name.hpp"

#include <algorithm>
#include <ranges>
#include <string>
#include <utility>
#include <vector>

namespace redislock::wire {
namespace {

// In lower case, and with '_' for '-'.
std::string first_word(std::string_view text) {
    std::string word;
    for (const char c : text) {
        if (c >= 'a' && c <= 'z') word += c;
        else if (c >= 'A' && c <= 'Z') word += static_cast<char>(c - 'A' + 'a');
        else if (c == '_' || c == '-') word += '_';
        else if (!word.empty()) break;
    }
    return word;
}

// The Levenshtein distance: how many characters must be inserted, removed or replaced.
std::size_t edit_distance(std::string_view from, std::string_view to) {
    auto row = std::ranges::to<std::vector>(std::views::iota(0UZ, to.size() + 1));
    for (const char c : from) {
        std::size_t diagonal = row[0]++;
        for (std::size_t i = 1; i < row.size(); ++i) {
            const std::size_t replaced = diagonal + (c == to[i - 1] ? 0 : 1);
            diagonal = std::exchange(row[i], std::min({replaced, row[i] + 1, row[i - 1] + 1}));
        }
    }
    return row.back();
}

}  // namespace

std::string_view find_similar_name(std::string_view text, std::span<const std::string_view> names) {
    const std::string word = first_word(text);
    std::string_view similar;
    std::size_t smallest = word.size();
    for (const auto name : names) {
        const std::size_t distance = edit_distance(word, name);
        if (distance >= smallest || distance > std::min<std::size_t>(name.size() / 3, 2)) continue;
        similar = name;
        smallest = distance;
    }
    return similar;
}

}  // namespace redislock::wire
