// A latency histogram with bounded memory and at least three significant digits, similar to HdrHistogram by
// Gil Tene (http://hdrhistogram.org).
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "types/clock.hpp"

namespace redislock::load {

/// Values up to 2047 ns have a counter each. Above, each power of two is divided into 1024 counters, so
/// quantiles are exact to 0.05 %. Values above 68.7 s share the last counter. Uses 216 KiB. Not thread-safe.
class histogram {
public:
    histogram() : counts_(counters) {}

    void record(nanos value) noexcept {
        value = std::max<nanos>(value, 0);
        ++counts_[index_of(value)];
        ++count_;
        min_ = std::min(min_, value);
        max_ = std::max(max_, value);
        sum_ += static_cast<double>(value);
    }
    /// Adds the values of another histogram.
    void merge(const histogram& other) noexcept;
    void clear() noexcept;

    /// Encodes the histogram in a few bytes per non-empty counter. The result is "" if nothing was recorded.
    std::string encode() const;
    /// Merges an encoded histogram. Returns false and changes nothing if `text` is invalid.
    bool merge_encoded(std::string_view text);

    std::uint64_t count() const noexcept { return count_; }
    nanos min() const noexcept { return count_ == 0 ? 0 : min_; }  ///< exact; 0 if nothing was recorded
    nanos max() const noexcept { return max_; }                    ///< exact
    double mean() const noexcept { return count_ == 0 ? 0.0 : sum_ / static_cast<double>(count_); }

    /// The nearest-rank quantile: the smallest recorded value with at least `share` (0 to 1) of all values at
    /// or below it. 0 if nothing was recorded.
    nanos quantile(double share) const noexcept;

private:
    static constexpr unsigned exact_bits = 11;  // 2^11 exact counters, then 2^10 per power of two
    static constexpr unsigned value_bits = 36;
    static constexpr nanos largest = (nanos{1} << value_bits) - 1;
    static constexpr std::size_t half = std::size_t{1} << (exact_bits - 1);
    static constexpr std::size_t counters = (value_bits - exact_bits + 2) * half;

    static std::size_t index_of(nanos value) noexcept {
        const auto bits = static_cast<std::uint64_t>(value < largest ? value : largest);
        const auto width = static_cast<unsigned>(std::bit_width(bits));
        const unsigned shift = width > exact_bits ? width - exact_bits : 0;
        return shift * half + static_cast<std::size_t>(bits >> shift);
    }
    static nanos middle_of(std::size_t index) noexcept;

    std::vector<std::uint64_t> counts_;
    std::uint64_t count_ = 0;
    nanos min_ = never;
    nanos max_ = 0;
    double sum_ = 0;
};

}  // namespace redislock::load
