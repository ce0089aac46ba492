// Connects the engine to a memory:// server of this process.
#pragma once

#include <deque>
#include <memory>
#include <string>

#include "engine/loop/loop.hpp"
#include "engine/operations/channel.hpp"
#include "memory/server.hpp"
#include "wire/options.hpp"

namespace redislock::memory {

/// Each flush runs all pending requests, in the order in which they were sent. The event loop resumes their
/// coroutines later, so other operations can send requests between two requests of one operation, as with a
/// real server.
class memory_channel final : public engine::channel, private engine::flushable {
public:
    memory_channel(engine::loop& loop, std::shared_ptr<server> server, const std::string& name);
    memory_channel(const memory_channel&) = delete;
    memory_channel& operator=(const memory_channel&) = delete;
    ~memory_channel() override;

    void send(engine::request_ptr request) override;
    void abandon(engine::pending_request& request, bool timed_out) override;
    bool reusable() const noexcept override { return pending_.empty(); }
    std::string condition(const engine::pending_request& /*request*/) const override {
        return "waiting for " + name_;
    }

private:
    void flush() override;
    void run(locked_server& server, engine::pending_request& request);

    engine::loop& loop_;
    session session_;
    const std::string& name_;
    std::vector<engine::request_ptr> pending_;
    std::vector<engine::request_ptr> running_;  // used only by `flush`; a member to avoid allocations
};

class memory_backend final : public engine::backend {
public:
    /// Of `options`, only the URL, `max_connections` and `max_contenders` are used.
    static std::unique_ptr<engine::backend> make(engine::loop& loop, std::shared_ptr<server> server,
                                                 const wire::options& options);

    engine::channel& shared() override { return shared_; }
    std::unique_ptr<engine::channel> make_exclusive(std::string_view key) override;
    std::unique_ptr<engine::subscription> subscribe(std::string channel,
                                                    engine::subscriber& subscriber) override;
    std::uint32_t max_exclusive() const noexcept override { return max_exclusive_; }
    std::uint32_t max_contenders() const noexcept override { return max_contenders_; }
    bool is_in_memory() const noexcept override { return true; }
    std::string name() const override { return name_; }

private:
    memory_backend(engine::loop& loop, std::shared_ptr<server> server, const wire::options& options);

    engine::loop& loop_;
    std::shared_ptr<server> server_;
    std::string name_;
    std::uint32_t max_exclusive_;
    std::uint32_t max_contenders_;
    memory_channel shared_;
};

}  // namespace redislock::memory
