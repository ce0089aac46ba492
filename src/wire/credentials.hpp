// A user name and a password that can change while connections use them.
//
// A function of the user returns them. It is called in a thread of its own, never in the thread of a
// connection: connections ask for a call, and are notified when it has ended.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "types/clock.hpp"

namespace redislock::wire {

/// Never printed.
struct login {
    std::string username;
    std::string password;
    bool operator==(const login&) const = default;
};

/// Shared by all connections of the clients with the same function. Thread-safe.
class credentials {
public:
    using listener = std::function<void()>;

    credentials();
    credentials(const credentials&) = delete;
    credentials& operator=(const credentials&) = delete;
    ~credentials();

    // ---- for connections

    /// The latest login; null if there was none yet.
    std::shared_ptr<const login> latest() const;
    /// Whether `latest` would return this login. Does not block.
    bool is_latest(const login* used) const noexcept;
    /// The number of the last call that has ended. Does not block.
    std::uint64_t ended() const noexcept;
    /// Why the last call failed.
    std::string failure() const;
    /// Asks for a call, and returns its number. If `fresh`, it is one that has not begun yet.
    std::uint64_t ask(bool fresh);
    /// Calls `changed` from another thread after each call and each new login, as long as it exists.
    void notify(const std::shared_ptr<listener>& changed);

    // ---- for the thread that calls the function

    /// Waits until a connection asks for a call, at most for `timeout`. Returns false after `stop`.
    bool wait(nanos timeout);
    /// Stores a login. `called`: it is the result of the call, which has ended.
    void store(login found, bool called);
    /// The call has failed. The last login remains in use.
    void fail(std::string reason);
    void stop();

    /// For a forked child, in which that thread does not exist: forgets everything.
    void reset_after_fork();

private:
    struct state;
    state& current() const noexcept { return *state_.load(std::memory_order_acquire); }

    std::atomic<state*> state_;
};

}  // namespace redislock::wire
