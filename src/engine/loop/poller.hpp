// One file descriptor that represents many: sockets, a timer and a wake-up. It is an epoll set on Linux, a
// kqueue on macOS and BSD. Any event loop can wait for `fileno()`.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "types/clock.hpp"

namespace redislock::engine {

/// Receives the events of a file descriptor.
class pollable {
public:
    virtual ~pollable() = default;
    virtual void on_event(bool readable, bool writable) = 0;
};

/// Wakes a poller from any thread. Does nothing if the poller no longer exists.
class waker {
public:
    virtual ~waker() = default;
    virtual void wake() noexcept = 0;
};

class poller {
public:
    /// Identifies a registration. Events of a removed registration are dropped, even if another thread has
    /// already collected them.
    using token = std::uint64_t;

    poller();
    ~poller();

    int fileno() const noexcept;
    std::shared_ptr<waker> wake_handle() const noexcept;

    /// Reports to `target` when `fd` is readable and, if `write` is true, when it is writable.
    token add(int fd, pollable& target, bool write);
    /// Adds another poller, so that one thread can wait for several. `inner` still owns its descriptor.
    token add(const poller& inner, pollable& target);
    void change(token id, int fd, bool write);
    void remove(token id, int fd) noexcept;

    /// Makes `fileno()` readable at this time; `never` stops the timer.
    void arm(nanos at) noexcept;

    /// Waits for events and collects them. Changes nothing else, so other threads may add and remove
    /// descriptors meanwhile. Returns early after a signal.
    void wait(nanos timeout) noexcept;
    /// Like `wait`, but with a resolution of nanoseconds if `is_exact()`, otherwise milliseconds.
    void wait_exactly(nanos timeout) noexcept;
    bool is_exact() const noexcept;
    /// Whether the last wait collected events.
    bool has_events() const noexcept;
    /// Calls `on_event` for the collected events. Returns true if `wake` was called.
    bool dispatch();

    /// For a forked child: closes all descriptors and frees nothing. It must not remove them from the epoll
    /// set, which it shares with the parent.
    void abandon_after_fork() noexcept;

private:
    struct native;
    struct entry {
        pollable* target = nullptr;
        int fd = -1;                   // to be closed after a fork; -1 if the caller closes it
        std::uint32_t generation = 0;  // grows when the entry is removed, so that old tokens are invalid
    };

    pollable* target_of(token id) const noexcept;
    void close_entries() const noexcept;

    std::unique_ptr<native> native_;
    std::vector<entry> entries_;
    std::vector<std::uint32_t> free_;  // indexes of unused entries
};

}  // namespace redislock::engine
