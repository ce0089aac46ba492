#include "types/hash_slot.hpp"

#include <array>

namespace redislock {
namespace {

// CRC-16/XMODEM: polynomial 0x1021, initial value 0.
constexpr std::array<std::uint16_t, 256> make_crc_table() noexcept {
    std::array<std::uint16_t, 256> table{};
    for (std::uint32_t byte = 0; byte < table.size(); ++byte) {
        std::uint32_t crc = byte << 8U;
        for (int bit = 0; bit < 8; ++bit) crc = (crc << 1U) ^ ((crc & 0x8000U) != 0 ? 0x1021U : 0U);
        table[byte] = static_cast<std::uint16_t>(crc);
    }
    return table;
}

constexpr auto crc_table = make_crc_table();

}  // namespace

std::string_view hash_tag(std::string_view key) noexcept {
    const auto open = key.find('{');
    if (open == std::string_view::npos) return {};
    const auto close = key.find('}', open + 1);
    return close == std::string_view::npos ? std::string_view{} : key.substr(open + 1, close - open - 1);
}

std::uint16_t hash_slot(std::string_view key) noexcept {
    const auto tag = hash_tag(key);
    std::uint32_t crc = 0;
    for (const char character : tag.empty() ? key : tag) {
        crc = (crc << 8U) ^ crc_table[((crc >> 8U) ^ static_cast<unsigned char>(character)) & 0xFFU];
    }
    return crc % slot_count;
}

}  // namespace redislock
