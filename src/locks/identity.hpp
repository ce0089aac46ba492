// How this process identifies itself on the server, in tokens and keys. A forked child gets a new identity.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

namespace redislock::locks {

/// "host:pid:nonce". The parts contain no colons, slashes or spaces.
std::string process_name();

/// The channel for messages about locks that are handed over to this process: `start`, then
/// "redislock:wake:NONCE". It contains no spaces, because these separate the fields of a waiter's request.
std::string wake_channel(std::string start);

/// "host:pid:nonce:CALLER/RANDOM", plus "/client_name" if there is one. CALLER is the id of a thread,
/// greenlet or task in this process. RANDOM is 128 bits from the operating system, in hexadecimal. Unsafe
/// characters in names are replaced by '_'.
std::string make_token(std::string_view caller, std::string_view client_name);

/// What messages call the holder if the value of a lock's key is not one of our tokens. `_locks/holders.py`
/// has the same text.
inline constexpr std::string_view unknown_owner =
    "an unknown owner (if this key stores your data, give the lock another name)";

/// The owner that a token names, for people: "web-1 pid 4711 (client_name)". Returns `unknown_owner` for
/// a value that is not our token, because it can be a secret.
std::string owner_of(std::string_view token);

/// The number of forks between the first process and this one. Objects that were created in another
/// generation belong to a parent process.
std::uint32_t generation() noexcept;

/// An object of which each forked child gets a new one. It leaks that of its parent, whose mutexes may be
/// locked forever.
template <class T>
class per_process {
public:
    per_process() : current_(new stored) {}
    per_process(const per_process&) = delete;
    per_process& operator=(const per_process&) = delete;
    ~per_process() {
        const auto* last = current_.load(std::memory_order_acquire);
        if (last->made_in == generation()) delete last;  // NOLINT(cppcoreguidelines-owning-memory)
    }

    T& get() {
        auto* found = current_.load(std::memory_order_acquire);
        if (found->made_in == generation()) return found->value;
        auto fresh = std::make_unique<stored>();
        if (current_.compare_exchange_strong(found, fresh.get(), std::memory_order_acq_rel))
            return fresh.release()->value;
        return found->value;
    }

private:
    struct stored {
        const std::uint32_t made_in = generation();
        T value;
    };
    std::atomic<stored*> current_;
};

}  // namespace redislock::locks
