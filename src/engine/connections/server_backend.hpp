// The backend for one server.
#pragma once

#include <functional>
#include <memory>

#include "engine/connections/exclusive_channel.hpp"
#include "engine/connections/liveness_check.hpp"
#include "engine/connections/replicated_channel.hpp"
#include "engine/connections/shared_channel.hpp"
#include "engine/operations/channel.hpp"

namespace redislock::engine {

class server_backend final : public backend {
public:
    /// Fails if TLS is required but cannot be set up. Does not connect. All backends of a client for the same
    /// server should share an `outage`, so that the client logs each outage only once.
    static result<std::unique_ptr<server_backend>> make(
        engine::loop& loop, wire::options settings,
        std::shared_ptr<engine::outage> outage = std::make_shared<engine::outage>());
    server_backend(engine::loop& loop, endpoint endpoint);

    shared_channel& shared() override { return shared_; }
    replicated_channel& replicated() override { return replicated_; }
    std::unique_ptr<channel> make_exclusive(std::string_view key) override;
    std::unique_ptr<subscription> subscribe(std::string channel, subscriber& subscriber) override;
    std::unique_ptr<subscription> subscribe(std::vector<std::string> channels, subscriber& subscriber);
    std::uint32_t max_exclusive() const noexcept override { return endpoint_.settings.max_connections; }
    std::uint32_t max_contenders() const noexcept override { return endpoint_.settings.max_contenders; }
    std::optional<std::uint32_t> default_acks() const noexcept override { return endpoint_.settings.acks; }
    nanos acks_timeout() const noexcept override { return endpoint_.settings.acks_timeout; }
    std::string name() const override { return endpoint_.settings.redacted(); }

    engine::endpoint& endpoint() noexcept { return endpoint_; }
    /// Removes and returns the requests that are not in flight.
    std::deque<request_ptr> take_queued();
    /// Call this if the server is no longer the master. See `connection::discard_replies`.
    void discard_replies();
    /// Call this if `router::may_use` may have a new answer.
    void check_connections_again();
    /// Call this if the server has no slots any more, for example because it was removed.
    void close_silent_connections();
    /// Call this if the host name may lead to another server by now. See `shared_channel::reconnect`.
    void reconnect();
    /// Closes all connections, without logging an outage. The next request connects again.
    void disconnect();
    /// Call this if the server is neither a master nor a replica any more. Its subscriptions choose another
    /// server.
    void on_left_topology() const;

private:
    engine::loop& loop_;
    engine::endpoint endpoint_;
    shared_channel shared_;
    replicated_channel replicated_;
    liveness_check liveness_;
};

}  // namespace redislock::engine
