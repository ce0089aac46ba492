// What a caller wants to lock: names, kind of lock, and the keys on the server.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "types/clock.hpp"
#include "types/keys.hpp"
#include "types/result.hpp"

namespace redislock::locks {

/// The seven keys of one lock, all in one hash slot. keys.lua describes them.
struct lock_keys {
    explicit lock_keys(std::string_view lock_name, const key_space& space = {});

    std::string name;   ///< for results and messages
    std::string start;  ///< see `key_space::start`
    std::string key;    ///< `name` in keys.lua
    std::string queue;
    std::string waiters;
    std::string alive;
    std::string fence;
    std::string holders;
    std::string absent;
};

enum class kind : char { mutex = 'm', permit = 'p', reader = 'r', writer = 'w' };

/// The kind as an argument of the scripts.
std::string_view letter_of(kind kind) noexcept;

struct target {
    /// One lock of any kind, or several mutexes, which are acquired all or none.
    static result<target> make(const std::vector<std::string>& names, locks::kind kind,
                               std::uint32_t limit = 1, const key_space& space = {});

    std::vector<lock_keys> locks;
    locks::kind kind = locks::kind::mutex;
    std::uint32_t limit = 1;  ///< of a semaphore
    std::string packed_keys;  ///< "LENGTH:KEY" for each lock; empty if there is only one
    /// Not for mutexes: how long the last fencing token is stored after the last holder has released the
    /// lock. 0: as long as for other locks (constants.lua).
    nanos keep_fence = 0;

    /// The names for messages: "'a', 'b' and 'c'".
    std::string words() const;
    /// The second key that must not expire while the lock is held. The scripts for leases extend it, too.
    const std::string& lifetime_key(const lock_keys& lock) const noexcept {
        return kind == kind::mutex ? lock.fence : lock.holders;
    }
};

}  // namespace redislock::locks
