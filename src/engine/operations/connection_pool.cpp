#include "engine/operations/connection_pool.hpp"

#include <algorithm>

namespace redislock::engine {

void exclusive_connection::release() noexcept {
    if (channel_) pool_->return_channel(std::move(channel_), watching);
    watching = false;
}

void connection_pool::request(connection_waiter& waiter, std::string_view key) {
    const backend* server = backend_.server_of(key);
    for (std::size_t i = idle_.size(); i-- > 0;) {
        if (idle_[i].channel->peer != server) continue;
        auto next = std::move(idle_[i]);
        idle_.erase(idle_.begin() + static_cast<std::ptrdiff_t>(i));
        if (!next.channel->reusable()) continue;
        ++in_use_;
        waiter.on_connection(std::move(next.channel), next.watching);
        return;
    }
    if (in_use_ < backend_.max_exclusive()) {
        if (in_use_ + idle_.size() >= backend_.max_exclusive()) idle_.erase(idle_.begin());
        ++in_use_;
        auto made = backend_.make_exclusive(key);
        made->peer = server;
        waiter.on_connection(std::move(made), false);
        return;
    }
    waiters_.push_back({&waiter, key});
    longest_queue_ = std::max(longest_queue_, waiters_.size());
}

void connection_pool::remove_waiter(connection_waiter& waiter) noexcept {
    std::erase_if(waiters_, [&](const queued_waiter& queued) { return queued.waiter == &waiter; });
}

void connection_pool::return_channel(std::unique_ptr<channel> channel, bool watching) noexcept {
    --in_use_;
    if (channel->reusable()) idle_.push_back({std::move(channel), watching});
    if (waiters_.empty()) return;
    const queued_waiter next = waiters_.front();
    waiters_.pop_front();
    request(*next.waiter, next.key);
}

}  // namespace redislock::engine
