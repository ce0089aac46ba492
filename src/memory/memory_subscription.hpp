// A subscription to one pub/sub channel of a memory:// server.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "engine/loop/loop.hpp"
#include "engine/operations/channel.hpp"
#include "memory/message_queue.hpp"
#include "memory/server.hpp"

namespace redislock::memory {

/// Create, use and destroy it in the loop's thread, and destroy it before the loop. The subscriber may
/// destroy it during a callback.
class memory_subscription final : public engine::subscription, private engine::wakeable {
public:
    memory_subscription(engine::loop& loop, std::shared_ptr<server> server, std::string channel,
                        engine::subscriber& subscriber);
    memory_subscription(const memory_subscription&) = delete;
    memory_subscription& operator=(const memory_subscription&) = delete;
    ~memory_subscription() override;

private:
    void on_wake() override;

    engine::loop& loop_;
    std::shared_ptr<server> server_;
    const std::string channel_;
    engine::subscriber& subscriber_;
    message_queue queue_;
    bool subscribed_reported_ = false;
    bool* destroyed_ = nullptr;  // a variable of the running on_wake; the destructor sets it
};

}  // namespace redislock::memory
