#include "types/stream_keys.hpp"

#include <limits>
#include <utility>

#include "types/hash_slot.hpp"

namespace redislock {
namespace {

std::vector<std::uint32_t> smallest_number_of_each_slot() {
    constexpr auto not_found = std::numeric_limits<std::uint32_t>::max();
    std::vector<std::uint32_t> numbers(slot_count, not_found);
    for (std::uint32_t number = 0, found = 0; found < slot_count; ++number) {
        std::uint32_t& smallest = numbers[hash_slot(std::to_string(number))];
        if (smallest != not_found) continue;
        smallest = number;
        ++found;
    }
    return numbers;
}

}  // namespace

stream_keys::stream_keys(std::string name, bool has_parts) : name_(std::move(name)) {
    if (has_parts) tags_ = smallest_number_of_each_slot();
}

std::string stream_keys::key_for(std::string_view balance_key) const {
    return has_parts() ? part(tags_[hash_slot(balance_key)]) : name_;
}

std::vector<std::string> stream_keys::parts() const {
    std::vector<std::string> keys;
    keys.reserve(tags_.size());
    for (const std::uint32_t tag : tags_) keys.push_back(part(tag));
    return keys;
}

std::string stream_keys::part(std::uint32_t tag) const { return name_ + ":{" + std::to_string(tag) + "}"; }

}  // namespace redislock
