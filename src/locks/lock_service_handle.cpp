#include "locks/lock_service_handle.hpp"

#include <algorithm>
#include <utility>

#include "locks/notices.hpp"

namespace redislock::locks {
namespace {

/// The services of this process.
struct service_list {
    std::mutex mutex;
    std::vector<std::pair<server_key, std::weak_ptr<lock_service>>> services;

    std::shared_ptr<lock_service> find(const server_key& server) {
        std::erase_if(services, [](const auto& entry) { return entry.second.expired(); });
        const auto found =
            std::ranges::find_if(services, [&](const auto& entry) { return entry.first == server; });
        return found == services.end() ? nullptr : found->second.lock();
    }
};

// NOLINTNEXTLINE(bugprone-throwing-static-initialization): only without memory
auto& all_services = *new per_process<service_list>;  // never destroyed, like the threads that use it

result<std::shared_ptr<lock_service>> service_for(const server_key& server,
                                                  const engine::backend_factory& factory) {
    auto& list = all_services.get();
    {
        const std::scoped_lock lock(list.mutex);
        if (auto found = list.find(server)) return found;
    }
    auto reactor = engine::reactor::make(factory);  // without the mutex, because memory:// locks its own
    if (!reactor) return std::move(reactor.error());
    auto made = std::make_unique<lock_service>(std::move(*reactor), server.space);
    const std::scoped_lock lock(list.mutex);
    if (auto found = list.find(server)) return found;
    auto* service = made.get();
    auto running = engine::run_in_background(std::move(made));
    if (!running) return std::move(running.error());
    // The background thread deletes the service.
    std::shared_ptr<lock_service> shared(service, [](lock_service* last) { last->retire(); });
    list.services.emplace_back(server, shared);
    return shared;
}

}  // namespace

lock_service* lock_service_handle::listening() {
    auto* found = started();
    return found != nullptr && found->waiters().listening() ? found : nullptr;
}

result<lock_service*> lock_service_handle::start() {
    auto& own = state_.get();
    const std::scoped_lock lock(own.mutex);
    if (own.service) return own.service.get();
    auto found = service_for(server_, factory_);
    if (!found) return std::move(found.error());
    own.service = std::move(*found);
    own.started.store(own.service.get(), std::memory_order_release);
    return own.service.get();
}

queue_entry::queue_entry(lock_service& service, std::shared_ptr<engine::async_queue> queue,
                         const std::vector<lock_keys>& locks)
    : service_(service), number_(service.waiters().add(std::move(queue), locks)), made_in_(generation()) {}

queue_entry::~queue_entry() {
    if (made_in_ == generation()) service_.waiters().remove(number_);
}

void end_all() {
    std::vector<std::shared_ptr<lock_service>> services;
    {
        auto& list = all_services.get();
        const std::scoped_lock lock(list.mutex);
        for (const auto& [server, weak_service] : list.services) {
            if (auto service = weak_service.lock()) services.push_back(std::move(service));
        }
    }
    for (const auto& service : services) service->release_for(nullptr, nullptr);
    engine::stop_background_thread();
    stop_notices();
}

}  // namespace redislock::locks
