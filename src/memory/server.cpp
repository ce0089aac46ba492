#include "memory/server.hpp"

#include <pthread.h>

#include <algorithm>
#include <map>
#include <string>

#include "memory/commands.hpp"

namespace redislock::memory {

// Finds servers by name, and locks all servers during a fork, so that the child gets them in a consistent
// state. To avoid deadlocks, no other code locks two servers, or locks the registry while it has locked a
// server.
class server_registry {
public:
    void add(server& server) {
        const std::scoped_lock lock(mutex_);
        servers_.push_back(&server);
    }
    void remove(server& server) noexcept {
        const std::scoped_lock lock(mutex_);
        std::erase(servers_, &server);
    }
    std::shared_ptr<server> named(std::string_view name) {
        {
            const std::scoped_lock lock(names_mutex_);
            const auto found = names_.find(name);
            if (found != names_.end()) return found->second;
        }
        auto created = std::make_shared<server>();  // locks mutex_; only lock_all locks both mutexes
        const std::scoped_lock lock(names_mutex_);
        return names_.try_emplace(std::string(name), std::move(created)).first->second;
    }

    void lock_all() {
        names_mutex_.lock();
        mutex_.lock();
        for (server* registered_server : servers_) registered_server->mutex_.lock();
    }
    void unlock_all() {
        for (server* registered_server : servers_) registered_server->mutex_.unlock();
        mutex_.unlock();
        names_mutex_.unlock();
    }
    void unlock_all_in_child() {
        // The subscribers belong to the parent, whose loops must not be woken.
        for (server* registered_server : servers_) registered_server->state_.subscribers.clear();
        unlock_all();
    }

private:
    std::mutex names_mutex_;
    std::map<std::string, std::shared_ptr<server>, std::less<>> names_;
    std::mutex mutex_;
    std::vector<server*> servers_;
};

namespace {

// NOLINTNEXTLINE(bugprone-throwing-static-initialization): only without memory
auto& registry = *new server_registry;  // never destroyed, because servers may outlive static objects

void lock_servers() { registry.lock_all(); }
void unlock_servers() { registry.unlock_all(); }
void unlock_servers_in_child() { registry.unlock_all_in_child(); }
[[maybe_unused]] const int atfork_error =
    pthread_atfork(lock_servers, unlock_servers, unlock_servers_in_child);

}  // namespace

std::shared_ptr<server> server::named(std::string_view name) {
    if (name.empty()) return std::make_shared<server>();
    return registry.named(name);
}

server::server(clock_sources clocks, script_limits limits) : state_(clocks, limits) { registry.add(*this); }

server::~server() { registry.remove(*this); }

session::session(std::shared_ptr<memory::server> server) : server_(std::move(server)) {
    const std::scoped_lock lock(server_->mutex_);
    client_.id = ++server_->state_.last_client_id;
    ++server_->state_.client_count;
}

session::~session() {
    const std::scoped_lock lock(server_->mutex_);
    server_->state_.keys.unwatch(client_);
    --server_->state_.client_count;
}

void locked_server::execute(session& session, std::string_view bytes, std::vector<wire::reply>& replies) {
    memory::execute(state_, session.client_, bytes, replies);
}

void locked_server::subscribe(std::string_view channel, message_queue& queue) {
    state_.subscribers.try_emplace(std::string(channel)).first->second.push_back(&queue);
}

// May find no subscription, because a forked child deletes them all.
void locked_server::unsubscribe(std::string_view channel, message_queue& queue) noexcept {
    const auto found = state_.subscribers.find(channel);
    if (found == state_.subscribers.end()) return;
    std::erase(found->second, &queue);
    if (found->second.empty()) state_.subscribers.erase(found);
}

}  // namespace redislock::memory
