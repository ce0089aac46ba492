// A client's access to the lock service of its server.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/loop/async_queue.hpp"
#include "locks/identity.hpp"
#include "locks/lock_service.hpp"
#include "locks/target.hpp"
#include "wire/options.hpp"

namespace redislock::locks {

/// Identifies a server. Clients with equal values share a lock service.
struct server_key {
    wire::options settings;               ///< see `wire::options::destination`
    const void* memory_server = nullptr;  ///< for memory://
    key_space space;                      ///< each prefix has its own channel

    bool operator==(const server_key&) const = default;
};

/// Starts the lock service when it is first needed and keeps it running, so that the client's locks are
/// renewed. Thread-safe.
class lock_service_handle {
public:
    lock_service_handle(server_key server, engine::backend_factory factory)
        : server_(std::move(server)), factory_(std::move(factory)) {}

    const key_space& space() const noexcept { return server_.space; }
    /// The service, started if necessary.
    result<lock_service*> start();
    /// The service, or null if it was not started.
    lock_service* started() { return state_.get().started.load(std::memory_order_acquire); }
    /// The client is closing: from now on, its callers acquire no lock.
    void close() noexcept { closed_.store(true); }
    bool closed() const noexcept { return closed_.load(); }
    /// The service if it is subscribed to the messages for its waiters, otherwise null.
    lock_service* listening();
    /// Notes that a lock's key stores a value that is not a known token. Returns true only the first time.
    bool note_foreign_value() noexcept { return !has_met_foreign_value_.exchange(true); }

private:
    struct state {
        std::mutex mutex;
        std::shared_ptr<lock_service> service;         // guarded by the mutex, set once
        std::atomic<lock_service*> started = nullptr;  // the same service, readable without the mutex
    };

    const server_key server_;
    const engine::backend_factory factory_;
    per_process<state> state_;
    std::atomic<bool> closed_ = false;
    std::atomic<bool> has_met_foreign_value_ = false;
};

/// Registers a caller as a waiter with the lock service, until this object is destroyed.
class queue_entry {
public:
    queue_entry(lock_service& service, std::shared_ptr<engine::async_queue> queue,
                const std::vector<lock_keys>& locks);
    queue_entry(const queue_entry&) = delete;
    queue_entry& operator=(const queue_entry&) = delete;
    ~queue_entry();

    /// Identifies the caller in messages.
    std::uint64_t number() const noexcept { return number_; }

private:
    lock_service& service_;
    std::uint64_t number_;
    std::uint32_t made_in_;
};

/// Releases the renewed locks that end with a client, waits for that for at most one second, and ends the
/// background thread. Call this when the process ends. A second call does no harm, and a forked child ends
/// only its own locks.
void end_all();

}  // namespace redislock::locks
