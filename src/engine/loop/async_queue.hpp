// Messages from any thread to a coroutine. Queues are created in the thread of their loop. All queues of a
// loop share one dispatcher, so the loop looks only at queues with new messages. Threads share nothing but
// the dispatcher's list of posted messages, which a mutex protects.
#pragma once

#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "engine/loop/loop.hpp"

namespace redislock::engine {

class message_dispatcher;

class queue_listener {
public:
    virtual void on_message() = 0;

protected:
    ~queue_listener() = default;
};

/// Receives messages for one coroutine, which awaits them with `context::receive`. All functions except
/// `post` must be called in the loop's thread. Any thread may release the last reference.
class async_queue final : public std::enable_shared_from_this<async_queue> {
public:
    static std::shared_ptr<async_queue> make(engine::loop& loop);
    async_queue(const async_queue&) = delete;
    async_queue& operator=(const async_queue&) = delete;

    /// Can be called from any thread. Does nothing if the loop no longer exists. Runs no callbacks.
    void post(std::string message);

    bool has_messages() const noexcept { return !messages_.empty(); }
    /// Removes and returns the oldest message.
    std::optional<std::string> take();

    queue_listener* listener = nullptr;  ///< the coroutine's current wait, if any

private:
    friend class message_dispatcher;
    explicit async_queue(std::shared_ptr<message_dispatcher> dispatcher) noexcept
        : dispatcher_(std::move(dispatcher)) {}
    void deliver(std::string message);

    const std::shared_ptr<message_dispatcher> dispatcher_;
    std::list<std::string> messages_;  // a list, because an empty one allocates nothing
};

/// Transfers messages from other threads to the queues of one loop. The queues keep it alive, so it can
/// outlive the loop.
class message_dispatcher : public wakeable {
public:
    explicit message_dispatcher(std::shared_ptr<waker> wake) noexcept : waker_(std::move(wake)) {}
    virtual ~message_dispatcher() = default;

    void post(std::shared_ptr<async_queue> queue, std::string message);
    /// Called when the loop is destroyed: drops undelivered and later messages.
    void close() noexcept;
    /// Delivers the messages. Called in the loop's thread.
    void on_wake() override;

private:
    struct posted_message {
        std::shared_ptr<async_queue> queue;
        std::string message;
    };

    const std::shared_ptr<waker> waker_;
    std::mutex mutex_;
    std::vector<posted_message> posted_;
    bool closed_ = false;
};

}  // namespace redislock::engine
