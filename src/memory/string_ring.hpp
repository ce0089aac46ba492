// A Redis list: a growing ring buffer of strings. Unused slots keep their memory, so a list that is only
// pushed to and trimmed (a bounded history) does not allocate.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace redislock::memory {

class string_ring {
public:
    std::size_t size() const noexcept { return size_; }

    const std::string& operator[](std::size_t index) const noexcept { return slots_[slot_of(index)]; }

    /// Adds an empty first element and returns it.
    std::string& push_front();

    /// Keeps `count` elements, beginning at index `first`. All of them must exist.
    void trim(std::size_t first, std::size_t count);

private:
    std::size_t slot_of(std::size_t index) const noexcept { return (front_ + index) & (slots_.size() - 1); }
    void reallocate(std::size_t capacity);

    std::vector<std::string> slots_;  // the size is a power of two
    std::size_t front_ = 0;
    std::size_t size_ = 0;
};

}  // namespace redislock::memory
