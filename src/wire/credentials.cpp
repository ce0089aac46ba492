#include "wire/credentials.hpp"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <utility>
#include <vector>

namespace redislock::wire {

// A forked child leaks its parent's state, whose mutex may be locked forever.
struct credentials::state {
    mutable std::mutex mutex;
    std::condition_variable wanted;
    std::shared_ptr<const login> latest;
    std::atomic<const login*> latest_address = nullptr;  // for `is_latest`, which takes no mutex
    std::string failure = "credentials= has not returned a user name and a password yet";
    std::uint64_t begun = 0;
    std::atomic<std::uint64_t> ended = 0;
    bool asked = false;
    bool stopped = false;
    std::vector<std::weak_ptr<listener>> listeners;

    // Returns the listeners that still exist, to be called without the mutex.
    std::vector<std::shared_ptr<listener>> take_listeners() {
        std::erase_if(listeners, [](const auto& weak_listener) { return weak_listener.expired(); });
        std::vector<std::shared_ptr<listener>> found;
        for (const auto& weak_listener : listeners) {
            if (auto existing = weak_listener.lock()) found.push_back(std::move(existing));
        }
        return found;
    }
};

credentials::credentials() : state_(new state) {}
credentials::~credentials() { delete state_.load(); }

std::shared_ptr<const login> credentials::latest() const {
    const std::scoped_lock lock(current().mutex);
    return current().latest;
}

bool credentials::is_latest(const login* used) const noexcept {
    return used == current().latest_address.load(std::memory_order_acquire);
}

std::uint64_t credentials::ended() const noexcept { return current().ended.load(std::memory_order_acquire); }

std::string credentials::failure() const {
    const std::scoped_lock lock(current().mutex);
    return current().failure;
}

std::uint64_t credentials::ask(bool fresh) {
    state& now = current();
    const std::scoped_lock lock(now.mutex);
    if (!fresh && now.begun > now.ended) return now.begun;
    now.asked = true;
    now.wanted.notify_all();
    return now.begun + 1;
}

void credentials::notify(const std::shared_ptr<listener>& changed) {
    const std::scoped_lock lock(current().mutex);
    current().listeners.push_back(changed);
}

bool credentials::wait(nanos timeout) {
    state& now = current();
    std::unique_lock lock(now.mutex);
    const auto ready = [&] { return now.asked || now.stopped; };
    if (timeout == never) now.wanted.wait(lock, ready);
    else now.wanted.wait_for(lock, std::chrono::nanoseconds(timeout), ready);
    if (now.stopped) return false;
    now.asked = false;
    ++now.begun;
    return true;
}

void credentials::store(login found, bool called) {
    state& now = current();
    std::vector<std::shared_ptr<listener>> listeners;
    {
        const std::scoped_lock lock(now.mutex);
        if (!now.latest || !(*now.latest == found))
            now.latest = std::make_shared<const login>(std::move(found));
        now.latest_address.store(now.latest.get(), std::memory_order_release);
        if (called) now.ended.store(now.begun, std::memory_order_release);
        listeners = now.take_listeners();
    }
    for (const auto& callback : listeners) (*callback)();
}

void credentials::fail(std::string reason) {
    state& now = current();
    std::vector<std::shared_ptr<listener>> listeners;
    {
        const std::scoped_lock lock(now.mutex);
        now.failure = std::move(reason);
        now.ended.store(now.begun, std::memory_order_release);
        listeners = now.take_listeners();
    }
    for (const auto& callback : listeners) (*callback)();
}

void credentials::stop() {
    const std::scoped_lock lock(current().mutex);
    current().stopped = true;
    current().wanted.notify_all();
}

void credentials::reset_after_fork() { state_.store(new state, std::memory_order_release); }

}  // namespace redislock::wire
