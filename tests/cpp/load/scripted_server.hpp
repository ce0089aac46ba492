// A fake server for tests of the load generator. It answers the script that withdraws as the test
// specifies, and has a fake clock.
#pragma once

#include <charconv>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::load {

/// The fake clock, which advances by `test_tick` whenever it is read.
inline nanos test_time = 0;
inline nanos test_tick = 0;
inline nanos test_clock() noexcept { return test_time += test_tick; }

/// The arguments of a call of the script that withdraws.
struct withdraw_call {
    std::string key;
    std::int64_t amount = 0;  ///< positive
};

/// Returns the reply to a call, e.g. "status=ok balances=97" or "-NOPERM no". With "", the server does not
/// reply.
using reply_function = std::function<std::string(const withdraw_call&)>;

inline withdraw_call parse_evalsha(std::string_view bytes) {
    std::vector<std::string_view> arguments;
    for (std::size_t at = bytes.find('$'); at != std::string_view::npos;) {
        const std::size_t line_end = bytes.find("\r\n", at);
        std::size_t size = 0;
        std::from_chars(bytes.data() + at + 1, bytes.data() + line_end, size);
        arguments.push_back(bytes.substr(line_end + 2, size));
        at = bytes.find('$', line_end + 2 + size);
    }
    withdraw_call call{std::string(arguments.at(3)), 0};
    const std::string_view change = arguments.at(9);  // after four keys, action and name; negative
    std::from_chars(change.data(), change.data() + change.size(), call.amount);
    call.amount = -call.amount;
    return call;
}

class scripted_channel final : public engine::channel, private engine::flushable {
public:
    scripted_channel(engine::loop& loop, reply_function reply)
        : loop_(loop), reply_function_(std::move(reply)) {}
    scripted_channel(const scripted_channel&) = delete;
    scripted_channel& operator=(const scripted_channel&) = delete;
    ~scripted_channel() override { loop_.forget(*this); }

    void send(engine::request_ptr request) override {
        received_.push_back(std::move(request));
        loop_.mark_dirty(*this);
    }
    void abandon(engine::pending_request& request, bool /*timed_out*/) override {
        request.listener = nullptr;
        std::erase_if(received_, [&](const auto& each) { return each.get() == &request; });
    }
    bool reusable() const noexcept override { return true; }
    std::string condition(const engine::pending_request& /*request*/) const override {
        return "waiting for the test";
    }

private:
    void flush() override {
        for (auto& each : std::exchange(received_, {})) {
            each->delivery.in_flight = true;
            std::string text = reply_function_(parse_evalsha(each->batch.commands.bytes()));
            if (text.empty()) {
                unanswered_.push_back(std::move(each));
                continue;
            }
            wire::reply reply;
            reply.type = text.front() == '-' ? wire::reply::kind::failure : wire::reply::kind::text;
            reply.text = text.front() == '-' ? text.substr(1) : text;
            each->replies.push_back(std::move(reply));
            each->finish();
        }
    }

    engine::loop& loop_;
    reply_function reply_function_;
    std::vector<engine::request_ptr> received_;
    std::vector<engine::request_ptr> unanswered_;
};

class scripted_backend final : public engine::backend {
public:
    scripted_backend(engine::loop& loop, reply_function reply) : shared_(loop, std::move(reply)) {}
    engine::channel& shared() override { return shared_; }
    std::unique_ptr<engine::channel> make_exclusive(std::string_view /*key*/) override { return nullptr; }
    std::unique_ptr<engine::subscription> subscribe(std::string /*channel*/,
                                                    engine::subscriber& /*subscriber*/) override {
        return nullptr;
    }
    std::uint32_t max_exclusive() const noexcept override { return 0; }
    std::string name() const override { return "test"; }

private:
    scripted_channel shared_;
};

inline engine::backend_factory make_scripted(reply_function reply) {
    return [reply = std::move(reply)](engine::loop& loop) -> result<std::unique_ptr<engine::backend>> {
        return std::unique_ptr<engine::backend>(std::make_unique<scripted_backend>(loop, reply));
    };
}

}  // namespace redislock::load
