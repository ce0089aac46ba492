// The event loop of a reactor: time, file descriptors, timers, ready coroutines, and objects to flush before
// the next wait.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "engine/loop/pending_request.hpp"
#include "engine/loop/poller.hpp"
#include "engine/loop/task.hpp"
#include "engine/loop/timers.hpp"
#include "types/clock.hpp"
#include "types/random.hpp"

namespace redislock::engine {

/// `warning_once`: the reader of the log shows each such text only once in a process.
enum class log_level : std::uint8_t { debug, info, warning, warning_once };

struct log_record {
    log_level level;
    std::string text;
};

/// Buffers output, which `flush` writes before the loop waits.
class flushable {
public:
    virtual void flush() = 0;
    bool dirty = false;

protected:
    ~flushable() = default;
};

/// Notified after another thread has woken the loop through the poller's waker.
class wakeable {
public:
    virtual void on_wake() = 0;

protected:
    ~wakeable() = default;
};

class message_dispatcher;

/// An object that may have to be deleted within its own callback. The loop deletes it later.
class disposable {
public:
    virtual ~disposable() = default;
};

class loop {
public:
    explicit loop(clock_source clock = monotonic_now, std::uint64_t seed = random_seed())
        : clock_(clock), random_(seed), polled_at_(clock()) {}
    ~loop();

    nanos now() const noexcept { return clock_(); }
    /// Whether the loop has not polled for more than a second. Stays true until `turn` has handled the events
    /// of that time.
    bool was_idle() const noexcept { return now() - polled_at_ > idle_after; }
    random_source& random() noexcept { return random_; }
    engine::poller& poller() noexcept { return poller_; }
    timer_queue& timers() noexcept { return timers_; }
    ready_queue& ready() noexcept { return ready_; }
    request_pool& requests() noexcept { return requests_; }
    /// A number that no other connection of this loop has.
    std::uint64_t make_connection_id() noexcept { return ++last_connection_id_; }

    /// Counts the lost connections that carried changes, and that the server may not have closed. Their
    /// requests can still arrive at the server.
    std::uint64_t unkilled_connections = 0;
    /// With `fail_fast`: the number of servers to which the loop keeps trying to connect.
    int reconnecting = 0;
    /// With `fail_fast`: one of these attempts has failed since the reactor's last flush.
    bool has_failed_to_connect = false;
    /// With Sentinels: if `was_idle`, `flush` sends nothing until the next turn has read the Sentinels'
    /// announcements.
    bool reads_before_sending = false;

    /// The next `flush` of the loop will flush `target`.
    void mark_dirty(flushable& target);
    /// Must be called before a marked object is destroyed.
    void forget(flushable& target) noexcept;
    void listen_for_wake(wakeable& listener) { wakeable_.push_back(&listener); }
    void stop_listening(wakeable& listener) noexcept { std::erase(wakeable_, &listener); }
    /// Transfers messages from other threads to this loop's queues. The first call creates the dispatcher.
    std::shared_ptr<message_dispatcher> dispatcher();
    void dispose(std::unique_ptr<disposable> object) { disposed_.push_back(std::move(object)); }
    void log(log_level level, std::string text);
    std::vector<log_record> take_log() noexcept { return std::exchange(log_, {}); }
    bool has_log() const noexcept { return !log_.empty(); }

    /// A random pause below a bound that starts at `shortest` and doubles with every attempt, up to
    /// `longest`.
    nanos backoff(std::uint32_t attempt, nanos shortest, nanos longest) noexcept;
    /// The pause between attempts to connect: at most one second.
    nanos reconnect_backoff(std::uint32_t attempt) noexcept {
        return backoff(attempt, 20 * millisecond, second);
    }

    /// Flushes all marked objects. Then sets the poller's timer, so that its descriptor becomes readable at
    /// the earliest deadline.
    void flush();
    /// Call this if no other event loop waits for the poller's descriptor. Then `wait` ends at the earliest
    /// deadline without the poller's timer, which saves a system call.
    void disable_descriptor_timer() noexcept { descriptor_timer_disabled_ = poller_.is_exact(); }
    /// Waits for events, at most for `timeout`.
    void wait(nanos timeout) noexcept;
    /// Handles events, timers and ready coroutines once. Returns true if more coroutines are ready.
    bool turn();
    void delete_disposed() noexcept { disposed_.clear(); }

private:
    static constexpr nanos idle_after = second;

    void dispatch();

    clock_source clock_;
    random_source random_;
    nanos polled_at_;
    request_pool requests_;
    engine::poller poller_;
    timer_queue timers_;
    ready_queue ready_;
    std::vector<flushable*> dirty_;
    std::vector<wakeable*> wakeable_;
    std::shared_ptr<message_dispatcher> dispatcher_;
    std::vector<std::unique_ptr<disposable>> disposed_;
    std::vector<log_record> log_;
    std::uint64_t last_connection_id_ = 0;
    nanos timer_armed_for_ = never;
    bool descriptor_timer_disabled_ = false;
};

}  // namespace redislock::engine
