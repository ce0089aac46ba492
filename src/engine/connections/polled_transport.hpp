// A transport in the event loop: writes when the socket accepts bytes, and passes each reply to its owner.
#pragma once

#include <memory>

#include "engine/connections/endpoint.hpp"
#include "engine/loop/loop.hpp"
#include "wire/transport.hpp"

namespace redislock::engine {

/// Within each of these calls, the owner may close the transport or hand it over, but must not destroy it.
class transport_owner {
public:
    /// The socket has become readable or writable. Called before anything is read.
    virtual void on_activity() {}
    virtual void on_reply(wire::reply& reply) = 0;
    /// The replies that arrived before were passed to `on_reply`. The owner must close the transport.
    virtual void on_closed_by_peer(const error& reason) = 0;
    /// The server has sent something that is no reply. The owner must close the transport.
    virtual void on_invalid_reply(const error& reason) = 0;

protected:
    ~transport_owner() = default;
};

class polled_transport final : private pollable {
public:
    polled_transport(engine::loop& loop, const endpoint& endpoint, std::unique_ptr<wire::transport> socket,
                     transport_owner& owner);
    polled_transport(const polled_transport&) = delete;
    polled_transport& operator=(const polled_transport&) = delete;
    ~polled_transport() override { close(); }

    /// The new owner gets all further replies, also those that have been read already.
    void hand_over(transport_owner& owner) noexcept { owner_ = &owner; }
    /// Must not be used after `close`.
    wire::transport& socket() noexcept { return *socket_; }
    /// Whether bytes are buffered that the socket has not accepted yet.
    bool congested() const noexcept { return socket_ && socket_->has_unwritten(); }
    nanos last_reply_at() const noexcept { return last_reply_at_; }
    /// When the server last sent bytes, or received a part of a large request.
    nanos last_active_at() const noexcept { return last_active_at_; }

    /// Writes as many buffered bytes as the socket accepts, and the others later.
    void flush();
    /// Reads without waiting for an event. Returns whether any bytes had arrived.
    bool read_arrived();
    /// With TLS, one read returns one record. After this call, each event reads all records.
    void read_all_records() noexcept { reads_all_records_ = endpoint_.tls != nullptr; }
    /// Does not notify the owner.
    void close() noexcept;

private:
    void on_event(bool readable, bool writable) override;
    result<std::size_t> receive();
    void poll_for_write(bool wanted);

    engine::loop& loop_;
    const endpoint& endpoint_;
    std::unique_ptr<wire::transport> socket_;  // null after `close`
    transport_owner* owner_;
    const poller::token token_;
    bool polls_for_write_ = false;
    bool reads_all_records_ = false;
    nanos last_reply_at_ = 0;
    nanos last_active_at_ = 0;
};

}  // namespace redislock::engine
