// A connection to the server: resolves the host, connects, does the handshake and carries requests. It never
// reconnects; the owner creates a new one instead.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "engine/connections/admission.hpp"
#include "engine/connections/authentication.hpp"
#include "engine/connections/connector.hpp"
#include "engine/connections/eviction.hpp"
#include "engine/connections/outage.hpp"
#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "wire/handshake.hpp"
#include "wire/options.hpp"
#include "wire/resolve.hpp"
#include "wire/transport.hpp"

namespace redislock::engine {

class connection;
class liveness_check;
class router;
class shared_channel;

/// What all connections of a server_backend share.
struct endpoint {
    wire::options settings;
    std::shared_ptr<wire::tls_context> tls;
    bool resp3 = true;                    ///< false after the server refused HELLO
    bool ever_connected = false;          ///< whether any connection has completed its handshake
    std::vector<wire::lost_client> lost;  ///< until the server has answered their CLIENT KILL
    std::uint64_t ever_lost = 0;          ///< how many clients were added to `lost`
    std::vector<connection*> open;        ///< all connections that have not failed
    liveness_check* liveness = nullptr;   ///< started by connections on which replies are missing
    /// With `fail_fast`: the channel whose attempts to connect show whether the server is down.
    shared_channel* shared = nullptr;
    nanos abandoned_since = 0;  ///< set by `connection::give_up`, for the liveness check
    /// When the client sent the last request of a caller that the server has answered.
    std::optional<nanos> served_at;
    std::optional<nanos> succeeded_at;  ///< the same for an answer without an error
    std::shared_ptr<engine::outage> outage;
    eviction_check eviction;
    engine::router* router = nullptr;    ///< if there can be several servers
    std::vector<std::string> addresses;  ///< the numeric addresses of the host
    bool master_only = false;            ///< refuse to use a server that has become a replica

    /// Whether another attempt is pointless after a connection has failed for this reason: if no attempt has
    /// ever succeeded, the settings are probably wrong. But if the server has too many clients
    /// (`maxclients`), a connection that is being made at the same time may succeed.
    bool seems_unusable(const error& reason) const noexcept;
};

class connection_owner {
public:
    /// Whether its connections carry changes that replicas must acknowledge.
    virtual bool needs_wait() const noexcept { return false; }
    virtual void on_ready(connection& connection) = 0;
    /// All replies to this request have arrived. The connection no longer holds it.
    virtual void on_replies(connection& connection, request_ptr request) = 0;
    /// The connection has failed with `unanswered` requests in flight. The owner must pass the
    /// connection to loop::dispose.
    virtual void on_lost(connection& connection, const error& reason, std::deque<request_ptr> unanswered) = 0;
    /// A reply arrived that belongs to no request: a push or, under RESP2, a Pub/Sub message. If this returns
    /// false, the connection is closed.
    virtual bool on_push(connection& /*connection*/, const wire::reply& reply) {
        return reply.type == wire::reply::kind::push;
    }
    /// The reply to an abandoned change may be overdue. The owner should call `close_if_abandoned` in its
    /// next flush, because by then the interrupted operation has sent what undoes its request.
    virtual void on_overdue(connection& /*connection*/) {}
    /// The server is neither a master with slots nor a replica of one. The owner may close the connection.
    virtual void on_left_topology(connection& /*connection*/) {}

protected:
    ~connection_owner() = default;
};

class connection final : public disposable,
                         private pollable,
                         private timer,
                         private wakeable,
                         private connector_owner {
public:
    /// Starts connecting. The owner is notified by on_ready or on_lost, but never within this call.
    connection(engine::loop& loop, endpoint& endpoint, connection_owner& owner, bool exclusive);
    ~connection() override;

    std::uint64_t id() const noexcept { return id_; }
    bool ready() const noexcept { return state_ == state::ready; }
    /// See `wire::handshake_result::node_id`.
    const std::optional<std::string>& node_id() const noexcept { return node_id_; }
    /// Why the connection is not ready.
    const std::string& last_error() const noexcept { return last_error_.message; }
    bool empty() const noexcept { return in_flight_.empty(); }
    /// Whether bytes are buffered that the socket has not accepted yet.
    bool congested() const noexcept { return transport_ && transport_->has_unwritten(); }
    /// When the last reply arrived.
    nanos last_reply_at() const noexcept { return last_reply_at_; }
    /// When the server last sent bytes, or received a part of a large request.
    nanos last_active_at() const noexcept { return last_active_at_; }
    /// When the oldest unanswered request was sent; `never` if there is none.
    nanos unanswered_since() const noexcept {
        return in_flight_.empty() ? never : in_flight_.front()->delivery.sent_at;
    }

    /// Buffers a request; `flush` sends it. `now` is the loop's time. The request of a caller needs `admit`
    /// first.
    void enqueue(request_ptr request, nanos now);
    /// Buffers commands that belong to no request. Their replies are passed to on_push.
    void write_raw(std::string_view bytes) {
        subscribed_ = true;
        transport_->append(bytes);
    }
    void flush();
    /// Closes the connection. Calls on_lost before it returns.
    void close(const error& reason) { fail(reason); }
    /// Checks whether the server has closed a connection that was idle. Call this before writing, because
    /// writing to a closed connection makes the outcome unknown.
    void probe_if_idle();

    /// Whether callers wait for replies, but the server has shown no activity for so long that the connection
    /// may be lost. Reads first what has arrived.
    bool is_silent();
    /// Whether a guest's request (see inbox.hpp) is unanswered, and the server has shown no activity for a
    /// while.
    bool has_overdue_guest() const noexcept;
    /// Call this if a request waits because of `has_overdue_guest`. Liveness checks follow until the guest's
    /// request is answered. The connection is closed only if a new connection works.
    void replace_if_lost();
    /// Call this before destroying a connection because its caller has given up. If it was silent, this
    /// starts a liveness check, because other connections may be lost, too.
    void give_up();
    /// A change is abandoned if its caller has timed out or was cancelled. Returns when the oldest unanswered
    /// one was sent; `never` if there is none.
    nanos abandoned_change_sent_at() const noexcept;
    /// Call this after a change on this connection was abandoned, so that `on_overdue` follows.
    void watch_abandoned_change();
    /// Closes the connection if the reply to an abandoned change is overdue and no caller waits here, so that
    /// TCP stops sending the change. Reads first what has arrived. Set `delays_others` if another connection
    /// is ready and has something to send. Without `delays_others`, an unanswered change with an idempotency
    /// key or a request for a lock keeps the connection open. The connection always stays open while replies
    /// are arriving.
    void close_if_abandoned(bool delays_others);
    /// Buffers CLIENT KILL for the lost connections (`endpoint::lost`), if more were lost since this
    /// connection has last sent CLIENT KILL.
    void kill_lost_clients();
    /// Gives the connection to another owner, and cancels `retire`.
    void hand_over(connection_owner& owner) noexcept;

    /// Call this for a connection that was replaced. It closes when all requests are answered, or after
    /// `grace` if nobody waits for the missing replies.
    void retire(nanos grace);
    bool retired() const noexcept { return retired_; }
    /// Call this if the server is no longer the master: it may discard the changes that it still
    /// acknowledges. The connection closes soon, and until then `trusted` is false.
    void distrust();
    bool trusted() const noexcept { return trusted_; }
    /// Tells the owner, see `connection_owner::on_left_topology`.
    void on_left_topology() { owner_->on_left_topology(*this); }

    admission_state admission;  ///< for `admit`

private:
    enum class state : std::uint8_t { fresh, resolving, connecting, handshaking, ready, dead };

    void on_event(bool readable, bool writable) override;
    void on_timer() override;
    void on_wake() override;
    void resolve_host();
    void renew_connect_timeout();
    void connect(wire::addresses addresses);
    void on_connected(std::unique_ptr<wire::transport> transport) override;
    void on_address_failed(const error& reason, bool is_last) override;
    void start_handshake();
    void finish_handshake();
    result<std::size_t> receive();
    result<std::size_t> receive_all();
    void read_replies();
    void handle_reply(wire::reply& reply);
    void append(request_ptr request, nanos now);
    void update_poller();
    void fail(const error& reason);
    void on_closed_by_peer(const error& reason);
    error add_server_name(error reason) const;
    bool read_arrived();
    bool has_waiters() const noexcept;
    bool is_abandoned(bool delays_others) const noexcept;
    nanos silent_at() const noexcept;
    void check_silence();
    void remember_lost_client();
    bool has_login();
    void refuse(const error& reason);
    void on_login_answer();
    void authenticate_again();

    /// Expires when replies may be late. Replies do not restart this timer, so it often expires too early.
    class reply_timer final : public timer {
    public:
        explicit reply_timer(connection& connection) noexcept : connection_(connection) {}

    private:
        void on_timer() override { connection_.check_silence(); }
        connection& connection_;
    };

    engine::loop& loop_;
    const std::uint64_t id_;
    endpoint& endpoint_;
    connection_owner* owner_;
    state state_ = state::fresh;
    bool exclusive_;
    bool retired_ = false;
    bool trusted_ = true;
    bool polls_for_write_ = false;
    bool subscribed_ = false;  // carries commands that belong to no request
    std::shared_ptr<wire::lookup> lookup_;
    connector connector_{loop_, endpoint_, *this};
    error last_error_{errc::connection_failed, "no answer yet"};
    std::unique_ptr<wire::transport> transport_;
    poller::token token_ = 0;
    wire::handshake_request handshake_;
    std::size_t expected_replies_ = 0;
    std::vector<wire::reply> replies_;
    std::int64_t client_id_ = 0;
    std::string client_address_;
    std::optional<std::string> node_id_;
    bool has_ended_on_server_ = false;
    std::uint64_t known_lost_ = 0;  // `endpoint::ever_lost` when this connection last sent CLIENT KILL
    std::deque<request_ptr> in_flight_;
    std::size_t guests_ = 0;            // in `in_flight_`
    bool guests_delay_others_ = false;  // see `replace_if_lost`
    nanos last_reply_at_ = 0;
    nanos last_active_at_ = 0;
    nanos grace_ = 0;
    reply_timer reply_timer_{*this};
    std::unique_ptr<authentication> authentication_;  // null if the password cannot change
};

}  // namespace redislock::engine
