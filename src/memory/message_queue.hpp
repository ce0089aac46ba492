// Messages of PUBLISH for one subscriber, until its event loop fetches them.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/loop/poller.hpp"

namespace redislock::memory {

/// Guarded by the server's mutex.
class message_queue {
public:
    /// If more is pending, all of it is dropped. Redis would disconnect the subscriber: this is the default
    /// of its client-output-buffer-limit for pubsub.
    static constexpr std::size_t max_bytes = std::size_t{32} << 20;

    struct contents {
        bool dropped = false;  ///< messages were dropped before these
        std::vector<std::string> messages;
    };

    explicit message_queue(std::shared_ptr<engine::waker> waker) noexcept : waker_(std::move(waker)) {}

    void push(std::string_view payload) {
        if (bytes_ + payload.size() > max_bytes) {
            pending_.messages.clear();
            pending_.dropped = true;
            bytes_ = 0;
        }
        pending_.messages.emplace_back(payload);
        bytes_ += payload.size() + sizeof(std::string);
        if (pending_.messages.size() == 1) waker_->wake();
    }
    contents take() noexcept {
        bytes_ = 0;
        return std::exchange(pending_, {});
    }

private:
    std::shared_ptr<engine::waker> waker_;
    contents pending_;
    std::size_t bytes_ = 0;
};

}  // namespace redislock::memory
