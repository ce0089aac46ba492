// The leases of this process's locks on one server: renews them and notices losses.
//
// Renewals use the connection of the lock service. But the server may refuse new connections, for example
// because a password has changed. So a renewal that gets no answer there is sent through the connection of
// the client that has acquired the lock.
#pragma once

#include <cstddef>
#include <memory>
#include <mutex>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/loop/async_queue.hpp"
#include "engine/loop/timers.hpp"
#include "locks/held_lock.hpp"
#include "locks/requests.hpp"

namespace redislock::locks {

/// Part of a `lock_service`. The first group of functions may be called from any thread; they only change
/// records under the mutex and wake the background thread, which does the rest.
class lease_registry final : private engine::timer {
public:
    explicit lease_registry(engine::reactor& reactor) : reactor_(reactor) {}

    // ---- from any thread

    /// Renews a lock's lease until `renew_until`, or with `renew` false only notices its end.
    void add(const std::shared_ptr<held_lock>& lock, bool renew, nanos renew_until);
    /// True if a renewal of this lock is in flight. Then `queue` gets a message after the reply.
    bool notify_after_reply(const held_lock& lock, const std::shared_ptr<engine::async_queue>& queue);
    /// Stops renewing this lock. True if a renewal is in flight: then `queue` gets a message after the reply.
    bool remove(const held_lock& lock, const std::shared_ptr<engine::async_queue>& queue);
    /// Stops renewing a lock that was released.
    void forget(const held_lock& lock);
    /// The renewed locks that end with this client; null: with any client.
    std::vector<std::shared_ptr<held_lock>> ending_with(const void* client);
    /// Call this after the lease was changed: adapts the time of the next renewal.
    void reschedule(const held_lock& lock);

    // ---- in the background thread

    void on_wake() { arm_timer(); }
    void on_replies(renew_request& request);
    /// No request will be answered, see `engine::reactor::on_restart`.
    void on_restart();

private:
    struct lease_record {
        std::weak_ptr<held_lock> lock;  // if it has expired, the lease just ends
        const held_lock* key = nullptr;
        bool renew = false;
        nanos renew_until = never;
        nanos due_at = 0;
        bool reply_pending = false;
        std::vector<std::shared_ptr<engine::async_queue>> reply_queues;  // notified after the reply
        // Set by `remove`: also notified after the reply, which ends the record.
        std::shared_ptr<engine::async_queue> remove_queue;
    };

    void on_timer() override;
    void remove_record(const held_lock* lock);
    void schedule(lease_record& record, nanos due_at);
    /// Schedules the renewal or end of the current lease. True if the background thread must be woken for it.
    bool schedule_lease(lease_record& record, const held_lock& lock);
    void collect_due(std::vector<std::shared_ptr<held_lock>>& to_renew,
                     std::vector<std::shared_ptr<held_lock>>& ended);
    /// Notifies those who wait for the request of this record. False if the record has to be erased.
    static bool end_request(lease_record& record);
    /// Handles the reply for one lock. True if the lock is lost.
    bool handle_reply(renew_request& request, std::size_t index);
    void note_outcome(renew_request& request);
    void renew_through_clients(const renew_request& failed);
    void arm_timer();
    void wake_thread() { reactor_.loop().poller().wake_handle()->wake(); }

    engine::reactor& reactor_;
    std::size_t renewals_per_call_ = 1000;  // 1 after a cluster refused a call for locks in several slots
    bool has_warned_ = false;  // of a failed renewal, since the last one that needed no second attempt

    std::mutex mutex_;  // guards all members below
    std::unordered_map<const held_lock*, lease_record> records_;
    std::set<std::pair<nanos, const held_lock*>> due_;
    nanos armed_for_ = never;  // when the timer expires; only earlier leases must wake the thread
};

}  // namespace redislock::locks
