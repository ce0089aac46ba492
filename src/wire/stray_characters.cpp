#include "wire/stray_characters.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <format>
#include <span>

namespace redislock::wire {
namespace {

struct character_range {
    char32_t first;
    char32_t last;
};

// The general categories Cc, Z and Cf of Unicode 15.
constexpr auto control_characters = std::to_array<character_range>({{0, 0x1F}, {0x7F, 0x9F}});
constexpr auto space_characters = std::to_array<character_range>({{0x20, 0x20},
                                                                  {0xA0, 0xA0},
                                                                  {0x1680, 0x1680},
                                                                  {0x2000, 0x200A},
                                                                  {0x2028, 0x2029},
                                                                  {0x202F, 0x202F},
                                                                  {0x205F, 0x205F},
                                                                  {0x3000, 0x3000}});
constexpr auto invisible_characters = std::to_array<character_range>(
    {{0xAD, 0xAD},       {0x600, 0x605},     {0x61C, 0x61C},     {0x6DD, 0x6DD},     {0x70F, 0x70F},
     {0x890, 0x891},     {0x8E2, 0x8E2},     {0x180E, 0x180E},   {0x200B, 0x200F},   {0x202A, 0x202E},
     {0x2060, 0x2064},   {0x2066, 0x206F},   {0xFEFF, 0xFEFF},   {0xFFF9, 0xFFFB},   {0x110BD, 0x110BD},
     {0x110CD, 0x110CD}, {0x13430, 0x1343F}, {0x1BCA0, 0x1BCA3}, {0x1D173, 0x1D17A}, {0xE0001, 0xE0001},
     {0xE0020, 0xE007F}});

bool is_among(std::span<const character_range> ranges, char32_t character) noexcept {
    return std::ranges::any_of(ranges, [character](const character_range& range) {
        return range.first <= character && character <= range.last;
    });
}

// Invalid UTF-8 gives arbitrary characters.
std::u32string to_code_points(std::string_view text) {
    std::u32string characters;
    for (const char character : text) {
        const auto byte = static_cast<unsigned char>(character);
        const auto ones = static_cast<unsigned>(std::countl_one(byte));
        const char32_t bits = byte & (0x7FU >> ones);
        if (ones == 1 && !characters.empty()) characters.back() = (characters.back() << 6U) | bits;
        else characters += bits;
    }
    return characters;
}

// For example "U+FEFF".
std::string to_unicode_notation(char32_t character) {
    return std::format("U+{:04X}", static_cast<std::uint32_t>(character));
}

std::optional<std::string> describe_end(const std::string& verb, char32_t character) {
    if (is_among(space_characters, character)) return verb + " with a space; remove it";
    if (!is_among(invisible_characters, character)) return std::nullopt;
    return verb + " with the invisible character " + to_unicode_notation(character) + "; remove it";
}

}  // namespace

bool has_ascii_control_character(std::string_view text) noexcept {
    return std::ranges::any_of(
        text, [](unsigned char byte) { return byte < 0x80 && is_among(control_characters, byte); });
}

std::optional<std::string> find_stray_character(std::string_view text) {
    const auto characters = to_code_points(text);
    if (characters.empty()) return std::nullopt;
    for (const char32_t character : characters) {
        if (is_among(control_characters, character)) return control_character_advice;
    }
    if (auto found = describe_end("begins", characters.front())) return found;
    return describe_end("ends", characters.back());
}

}  // namespace redislock::wire
