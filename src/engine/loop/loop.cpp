#include "engine/loop/loop.hpp"

#include <algorithm>

#include "engine/loop/async_queue.hpp"

namespace redislock::engine {
namespace {

constexpr std::size_t max_log = 256;  // limits the memory if nobody takes the log

}  // namespace

loop::~loop() {
    if (dispatcher_) dispatcher_->close();
}

std::shared_ptr<message_dispatcher> loop::dispatcher() {
    if (!dispatcher_) {
        dispatcher_ = std::make_shared<message_dispatcher>(poller_.wake_handle());
        listen_for_wake(*dispatcher_);
    }
    return dispatcher_;
}

void loop::mark_dirty(flushable& target) {
    if (target.dirty) return;
    target.dirty = true;
    dirty_.push_back(&target);
}

void loop::forget(flushable& target) noexcept {
    // Leaves a null entry, because a flush may be iterating over the list.
    if (target.dirty) std::ranges::replace(dirty_, &target, static_cast<flushable*>(nullptr));
}

void loop::log(log_level level, std::string text) {
    if (log_.size() < max_log) log_.push_back({level, std::move(text)});
}

nanos loop::backoff(std::uint32_t attempt, nanos shortest, nanos longest) noexcept {
    const nanos bound = attempt >= 20 ? longest : std::min(longest, shortest << attempt);
    return 1 + static_cast<nanos>(random_.below(static_cast<std::uint64_t>(bound)));
}

void loop::flush() {
    if (reads_before_sending && was_idle()) {
        poller_.wake_handle()->wake();  // causes a turn, after which the driver flushes again
        return;
    }
    // The order is random. With a fixed order, some callers would have an advantage, and concurrent
    // operations on memory:// would never interleave between WATCH and EXEC. An index is used, because a
    // flush may mark or remove other objects.
    for (std::size_t i = 0; i < dirty_.size(); ++i) {
        const std::size_t remaining = dirty_.size() - i;
        if (remaining > 1)
            std::swap(dirty_[i], dirty_[i + static_cast<std::size_t>(random_.below(remaining))]);
        if (flushable* next = std::exchange(dirty_[i], nullptr)) {  // no stale entry after an exception
            next->dirty = false;
            next->flush();
        }
    }
    dirty_.clear();
    // Set the timer only to an earlier time, to save system calls. If it fires too early, it is set again.
    if (!descriptor_timer_disabled_ && timers_.earliest() < timer_armed_for_) {
        timer_armed_for_ = timers_.earliest();
        poller_.arm(timer_armed_for_);
    }
}

void loop::wait(nanos timeout) noexcept {
    if (!descriptor_timer_disabled_) {
        poller_.wait(timeout);
        return;
    }
    const nanos earliest = timers_.earliest();
    if (timeout > 0 && earliest != never) timeout = std::min(timeout, std::max<nanos>(earliest - now(), 0));
    poller_.wait_exactly(timeout);
}

void loop::dispatch() {
    if (!poller_.dispatch()) return;
    const auto listening = wakeable_;  // a copy, because on_wake may remove listeners
    for (wakeable* listener : listening) listener->on_wake();
}

bool loop::turn() {
    dispatch();
    const nanos current_time = now();
    // If the process was stopped, the last wait has not collected the events of that time.
    if (current_time - polled_at_ > idle_after) {
        poller_.wait(0);
        dispatch();
    }
    polled_at_ = current_time;
    if (polled_at_ >= timer_armed_for_) timer_armed_for_ = never;
    timers_.run(polled_at_);
    ready_.run_batch();
    return !ready_.empty();
}

}  // namespace redislock::engine
