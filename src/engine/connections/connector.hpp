// Opens a socket to one of the addresses of a host. An address may drop packets, as filtered IPv6 does. So
// the next attempt begins after a short time, while the earlier ones continue. The first that succeeds is
// used. https://www.rfc-editor.org/rfc/rfc8305#section-5
#pragma once

#include <memory>
#include <vector>

#include "engine/connections/endpoint.hpp"
#include "engine/loop/loop.hpp"
#include "wire/options.hpp"
#include "wire/resolve.hpp"
#include "wire/transport.hpp"

namespace redislock::engine {

class connector_owner {
public:
    virtual void on_connected(std::unique_ptr<wire::transport> transport) = 0;
    /// One address has failed. `is_last`: no other attempt runs or follows.
    virtual void on_address_failed(const error& reason, bool is_last) = 0;

protected:
    ~connector_owner() = default;
};

class connector final : private timer {
public:
    connector(engine::loop& loop, const endpoint& endpoint, connector_owner& owner) noexcept
        : loop_(loop), endpoint_(endpoint), owner_(owner) {}

    /// Call this once. The owner may be notified of failures within this call.
    void start(wire::addresses addresses);
    /// Ends all attempts, without notifying the owner.
    void stop() noexcept;

private:
    class attempt final : public pollable {
    public:
        attempt(connector& parent, std::unique_ptr<wire::transport> transport);
        attempt(const attempt&) = delete;
        attempt& operator=(const attempt&) = delete;
        ~attempt() override { take_transport(); }
        std::unique_ptr<wire::transport> take_transport() noexcept;
        void on_event(bool readable, bool writable) override;

    private:
        connector& parent_;
        std::unique_ptr<wire::transport> transport_;
        poller::token token_;
    };

    void on_timer() override { try_next_address(); }
    void try_next_address();
    void finish(attempt& ended);
    void on_failure(const error& reason);

    engine::loop& loop_;
    const endpoint& endpoint_;
    connector_owner& owner_;
    wire::addresses addresses_;
    std::size_t next_address_ = 0;
    std::vector<std::unique_ptr<attempt>> attempts_;
};

}  // namespace redislock::engine
