// The clocks of the memory:// server. As on Redis, the time does not change while a command or script runs.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>

#include "types/clock.hpp"

namespace redislock::memory {

/// The expiry of keys: a duration, or a point on the monotonic clock, in microseconds. Redis accepts expiry
/// times that are centuries ahead, which would not fit into 64 bits as nanoseconds.
using micros = std::int64_t;

/// Nanoseconds since 1970.
inline nanos wall_now() noexcept {
    return std::chrono::duration_cast<std::chrono::nanoseconds>(
               std::chrono::system_clock::now().time_since_epoch())
        .count();
}

/// The clocks that are read; tests replace them.
struct clock_sources {
    clock_source monotonic = monotonic_now;  ///< for expiry
    clock_source wall = wall_now;            ///< for TIME and stream ids
};

/// Reads both clocks when one of them is first needed, and keeps these times until `refresh`.
class cached_clock {
public:
    explicit cached_clock(clock_sources sources) noexcept : sources_(sources) {}

    void refresh() noexcept { now_ = not_read; }
    micros now() noexcept {
        if (now_ == not_read) read_both();
        return now_;
    }
    nanos wall() noexcept {
        if (now_ == not_read) read_both();
        return wall_;
    }

    /// The monotonic time `ms` milliseconds from now, or now if `ms` is negative. Nothing if the clock of
    /// Redis would overflow: Redis rejects such an expiry. Durations of more than 146,000 years are shortened
    /// to that.
    std::optional<micros> after(std::int64_t ms) noexcept {
        if (ms <= 0) return now();
        if (ms > std::numeric_limits<std::int64_t>::max() - wall() / millisecond) return std::nullopt;
        constexpr micros step = millisecond / microsecond;
        return now() + std::min(ms, longest / step) * step;
    }

private:
    // PEXPIREAT and PEXPIRETIME convert between the clocks, so both must show the same instant. If the thread
    // was paused between the readings, it reads them again. The last attempt counts even if it was paused.
    void read_both() noexcept {
        constexpr nanos max_gap = 100 * microsecond;  // too small to change a time in whole milliseconds
        constexpr int max_attempts = 5;
        for (int attempt = 0; attempt < max_attempts; ++attempt) {
            const nanos start = sources_.monotonic();
            now_ = start / microsecond;
            wall_ = sources_.wall();
            if (sources_.monotonic() - start <= max_gap) return;
        }
    }

    static constexpr micros longest = never / 2;  // can be added to the current time without an overflow
    static constexpr std::int64_t not_read = never;
    clock_sources sources_;
    micros now_ = not_read;
    nanos wall_ = 0;  // valid once `now_` has been read
};

}  // namespace redislock::memory
