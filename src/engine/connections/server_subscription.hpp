// A subscription to a Pub/Sub channel of a real server. It has its own connection, detects a server that no
// longer responds, and subscribes again after every failure.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "engine/connections/connection.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::engine {

class server_subscription final : public subscription,
                                  private connection_owner,
                                  private flushable,
                                  private timer {
public:
    /// The subscriber is never called within this constructor. It is notified of every failed attempt, and
    /// must not destroy the subscription in such a call.
    ///
    /// `choose_server` is called before each attempt to connect. It returns null if no server is known yet.
    server_subscription(engine::loop& loop, std::function<endpoint*()> choose_server,
                        std::vector<std::string> channels, subscriber& subscriber);
    ~server_subscription() override;

private:
    enum class phase : std::uint8_t {
        pausing,      ///< the timer starts the next attempt, on the existing connection if there is one
        connecting,   ///< waiting for on_ready
        subscribing,  ///< SUBSCRIBE was sent
        subscribed,
    };

    void on_ready(connection& connection) override;
    void on_replies(connection& /*connection*/, request_ptr /*request*/) override {}  // it sends no requests
    bool on_push(connection& connection, const wire::reply& reply) override;
    void on_lost(connection& connection, const error& reason, std::deque<request_ptr> unanswered) override;
    void on_left_topology(connection& connection) override;
    void on_timer() override;
    void flush() override;

    void connect();
    void send_subscribe();
    void send(const wire::commands& commands);
    void handle_push(const wire::reply& reply);
    void handle_reply(const wire::reply& reply);
    void handle_subscribed();
    void check_connection();
    void pause(const error& reason);
    std::string description() const;

    engine::loop& loop_;
    const std::function<endpoint*()> choose_server_;
    const std::vector<std::string> channels_;
    subscriber& subscriber_;
    std::unique_ptr<connection> connection_;
    std::string server_;  // the name of the current server
    phase phase_ = phase::pausing;
    std::uint32_t failures_ = 0;
    nanos subscribed_at_ = 0;
    nanos pinged_at_ = never;  // when an unanswered PING was sent
    bool failing_ = false;     // from a failure until the next success; only the first failure is logged
};

}  // namespace redislock::engine
