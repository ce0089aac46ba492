#include "locks/waiter_registry.hpp"

#include <algorithm>
#include <charconv>
#include <span>
#include <utility>

#include "engine/cluster/masters.hpp"
#include "locks/calls.hpp"
#include "locks/identity.hpp"
#include "locks/timing.hpp"
#include "types/random.hpp"

namespace redislock::locks {
namespace {

constexpr nanos refresh_interval = alive_within / 3;  // two refreshes can fail without consequences
constexpr nanos topology_interval = 2 * second;       // see `check_silence`

}  // namespace

waiter_registry::waiter_registry(engine::reactor& reactor, const key_space& space)
    : reactor_(reactor), channel_(wake_channel(space.start())), process_(process_name()) {}

std::uint64_t waiter_registry::add(std::shared_ptr<engine::async_queue> queue,
                                   const std::vector<lock_keys>& locks) {
    bool first = false;
    std::uint64_t number = 0;
    {
        const std::scoped_lock guard(mutex_);
        first = waiters_.empty() && !refreshing_;
        // Random, because several services can listen on the same channel, also in processes that were
        // started from a snapshot of this one.
        number = random_seed() >> 1U;  // a command can contain only signed numbers
        auto& added = waiters_[number];
        added.position = ++last_position_;
        added.queue = std::move(queue);
        for (const auto& lock : locks) {
            added.locks.push_back(lock.key);
            ++locks_.try_emplace(lock.key, awaited_lock{lock, 0}).first->second.waiters;
        }
    }
    if (first) reactor_.loop().poller().wake_handle()->wake();
    return number;
}

void waiter_registry::remove(std::uint64_t number) {
    const std::scoped_lock guard(mutex_);
    const auto found = waiters_.find(number);
    if (found == waiters_.end()) return;
    for (const auto& key : found->second.locks) {
        const auto lock = locks_.find(key);
        if (lock != locks_.end() && --lock->second.waiters == 0) locks_.erase(lock);
    }
    waiters_.erase(found);
}

// ---- messages to waiters

void waiter_registry::notify(std::uint64_t number, std::string message) {
    const std::scoped_lock guard(mutex_);
    const auto found = waiters_.find(number);
    if (found != waiters_.end()) found->second.queue->post(std::move(message));
}

void waiter_registry::ask_again(const std::string* lock) {
    std::vector<const waiter*> found;
    for (const auto& [number, candidate] : waiters_) {
        if (lock == nullptr || std::ranges::contains(candidate.locks, *lock)) found.push_back(&candidate);
    }
    // So that they repeat their requests in the order in which they came.
    std::ranges::sort(found, {}, &waiter::position);
    for (const auto* found_waiter : found) found_waiter->queue->post("again");
}

// ---- in the background thread

void waiter_registry::on_wake() {
    bool waiting = false;
    {
        const std::scoped_lock guard(mutex_);
        waiting = !waiters_.empty();
        refreshing_ = refreshing_ || waiting;
    }
    if (waiting && !timer_is_armed()) keep_listening();
}

void waiter_registry::keep_listening() {
    if (!subscription_) subscription_ = reactor_.server().subscribe(channel_, *this);
    arm_timer();
}

void waiter_registry::on_restart() {
    subscription_.reset();
    refreshes_pending_ = 0;
    arm_timer();
    on_unsubscribed({});
}

void waiter_registry::arm_timer() {
    reactor_.loop().timers().arm(*this, reactor_.loop().now() + refresh_interval);
}

// If callers wait and no message arrives, the subscription may be on a node that has left its cluster. Only
// the topology shows this.
void waiter_registry::check_silence() {
    const nanos now = reactor_.loop().now();
    if (now - silent_since_ < topology_interval) return;
    silent_since_ = now;
    engine::refresh_topology(reactor_.server());
}

void waiter_registry::on_message(std::string_view payload) {
    silent_since_ = reactor_.loop().now();
    deliver(payload);
}

// The payload is "NUMBER MESSAGE". The number identifies the waiter.
void waiter_registry::deliver(std::string_view payload) {
    std::uint64_t number = 0;
    const char* end = payload.data() + payload.size();
    const auto [at, failed] = std::from_chars(payload.data(), end, number);
    if (failed == std::errc{} && at != end) notify(number, std::string(at + 1, end));
}

// Messages that were published earlier are lost, so all waiters repeat their requests.
void waiter_registry::on_subscribed() {
    silent_since_ = reactor_.loop().now();
    const std::scoped_lock guard(mutex_);
    ask_again();
    listening_since_ = reactor_.loop().now();
    listening_.store(true, std::memory_order_release);  // last, see acquisition::join
}

void waiter_registry::on_unsubscribed(const error& /*reason*/) {
    if (!listening_.exchange(false, std::memory_order_acq_rel)) return;
    const std::scoped_lock guard(mutex_);
    ask_again();
}

void waiter_registry::on_timer() {
    std::vector<lock_keys> locks;
    {
        const std::scoped_lock guard(mutex_);
        refreshing_ = !waiters_.empty();
        if (!refreshing_) return;  // the next waiter wakes the thread
        locks.reserve(locks_.size());
        for (const auto& [key, awaited] : locks_) locks.push_back(awaited.keys);
        // A new master may lack the last waiters, so all of them repeat their requests.
        const std::uint32_t failovers = reactor_.server().failovers();
        if (std::exchange(failovers_, failovers) != failovers) ask_again();
    }
    keep_listening();
    if (refreshes_pending_ > 0) return;  // the server is slow: do not add to its load
    check_silence();
    const std::string process = access == key_access::only_declared ? "" : process_;  // see refresh.lua
    for (std::size_t from = 0; from < locks.size(); from += locks_per_refresh_) {
        const auto part = std::span(locks).subspan(from, std::min(locks_per_refresh_, locks.size() - from));
        reactor_.submit(
            std::make_shared<refresh_request>(std::vector(part.begin(), part.end()), channel_, process));
        ++refreshes_pending_;
    }
}

void waiter_registry::on_refreshed(refresh_request& request) {
    --refreshes_pending_;
    if (is_cross_slot(request.outcome())) locks_per_refresh_ = 1;
    if (!request.outcome()) return;  // the next refresh returns the same information
    const auto& replies = *request.outcome();
    for (std::size_t i = 0; i < replies.size() && i < request.locks().size(); ++i) {
        const auto& items = replies[i].items;
        if (items.empty()) continue;
        // Without a subscription, for example if an ACL forbids the channel, waiters have to poll.
        if (items[0].integer == 0 || !listening()) {
            const std::scoped_lock guard(mutex_);
            ask_again(&request.locks()[i].key);
        }
        for (const auto& message : std::span(items).subspan(1))
            deliver(message.text);  // they may have been lost
    }
}

}  // namespace redislock::locks
