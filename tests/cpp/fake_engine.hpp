// A fake backend and a fake clock. The test inspects the requests that were sent and replies to them; nothing
// happens by itself.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/operations/channel.hpp"
#include "engine/operations/operation.hpp"
#include "reply_text.hpp"

namespace redislock::engine {

inline nanos fake_time = 1000 * second;
inline nanos fake_now() noexcept { return fake_time; }

class fake_channel final : public channel {
public:
    explicit fake_channel(std::vector<fake_channel*>* channels = nullptr) : channels_(channels) {
        if (channels_ != nullptr) channels_->push_back(this);
    }
    fake_channel(const fake_channel&) = delete;
    fake_channel& operator=(const fake_channel&) = delete;
    ~fake_channel() override {
        if (channels_ != nullptr) std::erase(*channels_, this);
    }

    void send(request_ptr request) override { sent.push_back(std::move(request)); }
    void abandon(pending_request& request, bool timed_out) override {
        abandoned.emplace_back(timed_out ? "timed out" : "cancelled");
        request.listener = nullptr;
        if (request.delivery.in_flight) {
            request.delivery.abandoned = true;
            usable = false;
        } else {
            std::erase_if(sent, [&](const request_ptr& pending) { return pending.get() == &request; });
        }
    }
    bool reusable() const noexcept override { return usable; }
    std::string condition(const pending_request& /*request*/) const override {
        return "waiting for the test";
    }

    /// Marks all requests as written to the connection.
    void write() const {
        for (const auto& request : sent) {
            request->delivery.in_flight = true;
            request->delivery.sent_on = 1;
        }
    }
    /// The commands of the oldest request as text: "GET k | TIME".
    std::string oldest() const { return sent.empty() ? "" : to_words(sent.front()->batch.commands.bytes()); }
    /// Completes the oldest request.
    void answer(std::vector<wire::reply> replies) {
        auto request = take();
        request->replies = std::move(replies);
        request->finish();
    }
    void answer(wire::reply reply) { answer(std::vector<wire::reply>{std::move(reply)}); }
    void fail(errc code, std::string message, bool in_doubt = false) {
        auto request = take();
        request->delivery.in_doubt = in_doubt;
        request->fail({code, std::move(message)});
    }

    static std::string to_words(std::string_view bytes) {
        std::string text;
        for (std::size_t at = 0; at < bytes.size();) {
            const bool is_command_start = bytes[at] == '*';
            const std::size_t size = std::stoul(std::string(bytes.substr(at + 1, 20)));
            at = bytes.find("\r\n", at) + 2;
            if (is_command_start) {
                text += text.empty() ? "" : " |";
                continue;
            }
            text += text.empty() ? "" : " ";
            text += bytes.substr(at, size);
            at += size + 2;
        }
        return text;
    }

    std::deque<request_ptr> sent;
    std::vector<std::string> abandoned;  ///< why each request was abandoned
    bool usable = true;

private:
    request_ptr take() {
        auto request = std::move(sent.front());
        sent.pop_front();
        return request;
    }
    std::vector<fake_channel*>* channels_;
};

class fake_backend final : public backend {
public:
    fake_channel& shared() override { return shared_; }
    std::unique_ptr<channel> make_exclusive(std::string_view /*key*/) override {
        ++made;
        return std::make_unique<fake_channel>(&exclusive);
    }
    std::unique_ptr<subscription> subscribe(std::string /*channel*/, subscriber& /*subscriber*/) override {
        return nullptr;
    }
    std::uint32_t max_exclusive() const noexcept override { return limit; }
    std::uint32_t max_contenders() const noexcept override { return contenders; }
    std::optional<std::uint32_t> default_acks() const noexcept override { return acks; }
    std::string name() const override { return "test"; }

    std::optional<std::uint32_t> acks;
    std::uint32_t limit = 2;
    std::uint32_t contenders = defaults::max_contenders;
    int made = 0;                          ///< number of exclusive channels created so far
    std::vector<fake_channel*> exclusive;  ///< existing channels, oldest first

private:
    fake_channel shared_;
};

/// A reactor with the fake backend and the fake clock.
struct fake_reactor {
    explicit fake_reactor(std::uint32_t connections = 2) {
        fake_time = 1000 * second;
        auto factory = [this, connections](engine::loop&) -> result<std::unique_ptr<backend>> {
            auto created = std::make_unique<fake_backend>();
            created->limit = connections;
            server = created.get();
            return std::unique_ptr<backend>(std::move(created));
        };
        core = std::move(*reactor::make(factory, fake_now));
    }

    /// Runs the reactor until all coroutines wait.
    void settle() const {
        do core->pump(0);
        while (core->has_work() && core->take_finished().empty());
    }
    /// Advances the clock.
    void pass(nanos duration) const {
        fake_time += duration;
        settle();
    }
    template <class Operation, class... Arguments>
    std::shared_ptr<Operation> submit(Arguments&&... arguments) const {
        auto made = std::make_shared<Operation>(std::forward<Arguments>(arguments)...);
        core->submit(made);
        settle();
        return made;
    }
    fake_channel& shared() const { return server->shared(); }

    std::unique_ptr<reactor> core;
    fake_backend* server = nullptr;
};

// Base class and coroutine type of operations that return text.
using text_operation = operation_of<std::string>;
using text_task = task<result<std::string>>;

/// The result of an operation that returns text, or "code: message" if it failed.
template <class Operation>
std::string outcome_of(Operation& operation) {
    if (!operation.finished()) return "still running";
    auto& outcome = operation.outcome();
    return outcome ? *outcome : std::string(to_string(outcome.error().code)) + ": " + outcome.error().message;
}

/// The error code at the beginning of a text from `outcome_of`.
inline std::string code_of(const std::string& text) { return text.substr(0, text.find(':')); }

/// An operation that runs the coroutine which a function returns.
template <class T, class Function>
class function_call final : public operation_of<T> {
public:
    explicit function_call(Function function)
        : operation_of<T>(5 * second, intent::begin), function_(std::move(function)) {}

private:
    task<result<T>> body(context& ctx) override { return function_(ctx); }

    Function function_;
};

/// The result of a function that sends one request, if these are the replies.
template <class T, class Function>
result<T> answer_to(Function function, std::vector<wire::reply> replies) {
    const fake_reactor fake;
    const auto call = fake.submit<function_call<T, Function>>(std::move(function));
    fake.shared().answer(std::move(replies));
    fake.settle();
    return std::move(call->outcome());
}

}  // namespace redislock::engine
