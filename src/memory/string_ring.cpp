#include "memory/string_ring.hpp"

#include <utility>

namespace redislock::memory {
namespace {

constexpr std::size_t min_capacity = 4;

}  // namespace

std::string& string_ring::push_front() {
    if (size_ == slots_.size()) reallocate(size_ == 0 ? min_capacity : size_ * 2);
    front_ = slot_of(slots_.size() - 1);
    ++size_;
    slots_[front_].clear();
    return slots_[front_];
}

void string_ring::trim(std::size_t first, std::size_t count) {
    front_ = slot_of(first);
    size_ = count;
    std::size_t capacity = slots_.size();
    while (capacity > min_capacity && size_ < capacity / 4) capacity /= 2;
    if (capacity != slots_.size()) reallocate(capacity);
}

void string_ring::reallocate(std::size_t capacity) {
    std::vector<std::string> slots(capacity);
    for (std::size_t i = 0; i < size_; ++i) slots[i] = std::move(slots_[slot_of(i)]);
    slots_ = std::move(slots);
    front_ = 0;
}

}  // namespace redislock::memory
