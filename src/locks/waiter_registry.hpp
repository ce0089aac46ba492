// Lists the callers of this process that wait for locks on one server. Receives the server's messages for
// them, and tells the server four times a second that they are alive: this request is called a refresh.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/loop/async_queue.hpp"
#include "engine/loop/timers.hpp"
#include "locks/requests.hpp"
#include "locks/target.hpp"

namespace redislock::locks {

/// Whether a server lets scripts use keys that they have not declared. The detection of deadlocks needs this,
/// and so does a caller that waits in the queues of several locks.
enum class key_access : std::uint8_t { unknown, any, only_declared };

/// Part of a `lock_service`. All waiters of a process share one subscription for each server and prefix.
class waiter_registry final : private engine::subscriber, private engine::timer {
public:
    waiter_registry(engine::reactor& reactor, const key_space& space);

    // ---- from any thread

    /// Whether the subscription is active, so that messages published now arrive.
    bool listening() const noexcept { return listening_.load(std::memory_order_acquire); }
    /// Whether the subscription has been active for some time, so that all callers that waited for it have
    /// entered their queues. Before that, a caller that enters a queue immediately could overtake them.
    bool settled(nanos now) const noexcept { return now - listening_since_.load() > second; }
    /// The channel for messages to this process.
    const std::string& channel() const noexcept { return channel_; }

    /// Callers find this out before they wait.
    std::atomic<key_access> access = key_access::unknown;

    /// Registers a caller that waits for these locks. Returns the number that identifies it in messages.
    /// `queue` gets "handed" when the locks were handed to the caller with a short lease. The caller then has
    /// to claim the whole lease. After "again", it has to repeat its request.
    std::uint64_t add(std::shared_ptr<engine::async_queue> queue, const std::vector<lock_keys>& locks);
    void remove(std::uint64_t number);

    // ---- in the background thread

    void on_wake();
    void on_refreshed(refresh_request& request);
    /// Ends the subscription until the next refresh, see `engine::reactor::on_restart`.
    void on_restart();

private:
    struct waiter {
        std::uint64_t position = 0;  // in the order of their calls
        std::shared_ptr<engine::async_queue> queue;
        std::vector<std::string> locks;
    };
    struct awaited_lock {
        lock_keys keys;
        std::size_t waiters = 0;
    };

    void on_message(std::string_view payload) override;
    void on_subscribed() override;
    void on_unsubscribed(const error& reason) override;
    /// Sends a refresh.
    void on_timer() override;
    void arm_timer();
    void keep_listening();
    void check_silence();
    void deliver(std::string_view payload);
    void notify(std::uint64_t number, std::string message);
    /// Sends "again" to all waiters, or to those for one lock. The caller holds the mutex.
    void ask_again(const std::string* lock = nullptr);

    engine::reactor& reactor_;
    const std::string channel_;
    std::uint32_t failovers_ = 0;  // see `engine::backend`
    const std::string process_;    // see identity.hpp
    std::atomic<bool> listening_ = false;
    std::atomic<nanos> listening_since_ = 0;
    std::unique_ptr<engine::subscription> subscription_;
    nanos silent_since_ = 0;  // the last message, or the last time that `check_silence` acted
    std::size_t refreshes_pending_ = 0;
    std::size_t locks_per_refresh_ = 200;  // 1 after a cluster refused a call for locks in several slots

    std::mutex mutex_;                                   // guards all members below
    std::unordered_map<std::uint64_t, waiter> waiters_;  // by number
    std::uint64_t last_position_ = 0;
    std::unordered_map<std::string, awaited_lock> locks_;  // by key
    bool refreshing_ = false;  // the timer is armed, so `add` need not wake the background thread
};

}  // namespace redislock::locks
