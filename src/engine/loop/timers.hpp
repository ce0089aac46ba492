// Timers in a heap whose nodes have four children. Each timer knows its position, so cancelling it is cheap
// and removes it immediately.
#pragma once

#include <cstddef>
#include <vector>

#include "types/clock.hpp"

namespace redislock::engine {

class timer_queue;

/// Calls `on_timer` at a given time. Destroying it cancels it. Many classes inherit from it, so the names of
/// its methods say "timer".
class timer {
public:
    timer() = default;
    timer(const timer&) = delete;
    timer& operator=(const timer&) = delete;
    virtual ~timer();

    bool timer_is_armed() const noexcept { return queue_ != nullptr; }
    nanos timer_due_at() const noexcept { return at_; }
    void cancel_timer() noexcept;

private:
    friend class timer_queue;
    virtual void on_timer() = 0;

    timer_queue* queue_ = nullptr;
    std::size_t position_ = 0;
    nanos at_ = 0;
};

class timer_queue {
public:
    timer_queue() = default;
    timer_queue(const timer_queue&) = delete;
    timer_queue& operator=(const timer_queue&) = delete;
    ~timer_queue();

    /// Starts the timer or changes its time.
    void arm(timer& timer, nanos at);
    /// The time of the earliest timer; `never` if there is none.
    nanos earliest() const noexcept { return heap_.empty() ? never : heap_.front()->at_; }
    /// Calls every timer that is due at `now`, earliest first.
    void run(nanos now);

private:
    friend class timer;
    void remove(timer& timer) noexcept;
    void sift_up(std::size_t position) noexcept;
    void sift_down(std::size_t position) noexcept;
    void put(timer* timer, std::size_t position) noexcept;

    std::vector<timer*> heap_;
};

}  // namespace redislock::engine
