// The part of `connection` that opens it and authenticates: resolving the host, connecting, the handshake,
// and passwords that change.
#include <algorithm>
#include <utility>

#include "engine/connections/connection.hpp"
#include "engine/operations/router.hpp"

namespace redislock::engine {
namespace {

std::string format_seconds(nanos duration) {
    const auto milliseconds = duration / millisecond;
    std::string text = std::to_string(milliseconds / 1000);
    if (milliseconds % 1000 != 0) {
        std::string rest = std::to_string(1000 + milliseconds % 1000).substr(1);  // three digits
        rest.erase(rest.find_last_not_of('0') + 1);
        text += "." + rest;
    }
    return text + " s";
}

}  // namespace

void connection::on_timer() {
    switch (state_) {
        case state::fresh:
            if (has_login()) resolve_host();
            return;
        case state::ready:
            if (trusted_ && has_waiters()) loop_.timers().arm(*this, loop_.now() + grace_);
            else fail({errc::connection_failed, "the server stopped responding"});
            return;
        case state::dead: return;
        default:
            fail(
                {errc::connection_failed, "cannot connect to " + endpoint_.settings.redacted() + " within " +
                                              format_seconds(endpoint_.settings.effective_connect_timeout()) +
                                              ": " + last_error_.message});
    }
}

void connection::resolve_host() {
    loop_.timers().arm(*this, loop_.now() + endpoint_.settings.effective_connect_timeout());
    state_ = state::resolving;
    if (endpoint_.settings.scheme == wire::scheme::unix_socket) {
        addresses_.assign(1, {});
        try_next_address();
        return;
    }
    last_error_.message = "the host name was not resolved in time";
    lookup_ =
        wire::lookup::start(endpoint_.settings.host, [wake = loop_.poller().wake_handle()] { wake->wake(); });
    loop_.listen_for_wake(*this);
    on_wake();
}

// With `fail_fast`, each step of an attempt gets the whole timeout. If the event loop runs only during calls,
// an attempt makes only one step in each call, and must not fail for this reason. The loop handles events
// before timers, so an attempt times out only if the server has not answered.
void connection::renew_connect_timeout() {
    if (endpoint_.shared == nullptr) return;
    loop_.timers().arm(*this, loop_.now() + endpoint_.settings.effective_connect_timeout());
}

void connection::on_wake() {
    if (state_ != state::resolving || !lookup_->ready()) return;
    loop_.stop_listening(*this);
    auto found = lookup_->take();
    lookup_.reset();
    if (!found) {
        fail(found.error());
        return;
    }
    endpoint_.addresses = addresses_ = std::move(*found);
    last_error_.message = "no answer";
    renew_connect_timeout();
    try_next_address();
}

void connection::try_next_address() {
    while (next_address_ < addresses_.size()) {
        auto opened = wire::transport::open(endpoint_.settings, addresses_[next_address_++]);
        if (!opened) {
            last_error_ = opened.error();
            continue;
        }
        transport_ = std::move(*opened);
        state_ = state::connecting;
        polls_for_write_ = true;
        token_ = loop_.poller().add(transport_->fd(), *this, true);
        return;
    }
    fail(last_error_);
}

// If the connection ends during the handshake, `reason` names neither the server nor the cause. The server
// may have sent the cause as an error reply. A server that requires TLS sends nothing, and neither do
// proxies.
error connection::add_server_name(error reason) const {
    if (state_ != state::handshaking || reason.code != errc::connection_failed) return reason;
    if (!replies_.empty() && replies_.front().is_failure())
        return wire::to_refusal(replies_.front(), endpoint_.settings, handshake_);
    reason.message = "cannot connect to " + endpoint_.settings.redacted() + ": " + reason.message;
    if (endpoint_.tls || !replies_.empty()) return reason;
    reason.message +=
        "; either it wants TLS (rediss://), or it is a proxy that cannot reach its server or refuses the "
        "commands HELLO and CLIENT";
    return reason;
}

void connection::start_handshake() {
    state_ = state::handshaking;
    handshake_.resp3 = endpoint_.resp3;
    handshake_.exclusive = exclusive_;
    handshake_.replicated = owner_->needs_wait();
    // Lost clients stay in endpoint_.lost until this handshake is answered, because another connection must
    // not repeat a request before they are killed. Killing a client twice is harmless.
    handshake_.lost = endpoint_.lost;
    if (authentication_) handshake_.login = authentication_->take();
    const auto handshake = wire::make_handshake(endpoint_.settings, handshake_);
    expected_replies_ = handshake.count();
    replies_.clear();
    transport_->append(handshake.bytes());
    last_error_.message = "connected, but the server did not answer the handshake";
    if (endpoint_.tls) last_error_.message += "; does it speak TLS on this port?";
    flush();
}

void connection::finish_handshake() {
    if (!trusted_) {
        fail({errc::connection_failed, endpoint_.settings.redacted() + " is no longer the master"});
        return;
    }
    auto handshake = wire::read_handshake(endpoint_.settings, handshake_, replies_);
    if (!handshake) {
        refuse(handshake.error());
        return;
    }
    if (handshake->downgrade) {
        loop_.log(log_level::info, endpoint_.settings.redacted() + " does not support HELLO 3: using RESP2");
        endpoint_.resp3 = false;
        start_handshake();
        return;
    }
    if (endpoint_.master_only && handshake->role != "master" && !handshake->role.empty()) {
        fail({errc::connection_failed, endpoint_.settings.redacted() + " is not the master"});
        return;
    }
    if (handshake->mode == "cluster" && endpoint_.router != nullptr) endpoint_.router->on_cluster_detected();
    if (handshake->kill_refused) {
        ++loop_.unkilled_connections;
        loop_.log(log_level::warning, endpoint_.settings.redacted() +
                                          " forbids CLIENT KILL: requests of lost connections may run late");
    }
    if (handshake->name_refused && !endpoint_.outage->warned_of_name.exchange(true)) {
        loop_.log(log_level::warning, endpoint_.settings.redacted() +
                                          " refuses CLIENT SETNAME: CLIENT LIST does not show client_name");
    }
    if (!handshake_.lost.empty()) loop_.log(log_level::debug, "killed lost connections");
    std::erase_if(endpoint_.lost, [this](const wire::lost_client& each) {
        return std::any_of(handshake_.lost.begin(), handshake_.lost.end(),
                           [&](const wire::lost_client& killed) { return killed.id == each.id; });
    });
    handshake_ = {};
    replies_.clear();
    client_id_ = handshake->client_id;
    // With NAT or a proxy, the server sees another address than the local one.
    client_address_ = handshake->address.empty() ? transport_->local_address() : handshake->address;
    endpoint_.ever_connected = true;
    cancel();
    state_ = state::ready;
    ++endpoint_.outage->counts->open;
    if (authentication_) authenticate_again();
    owner_->on_ready(*this);
}

// Returns whether the connection can be opened. Otherwise `on_login_answer` continues.
bool connection::has_login() {
    if (!authentication_ || authentication_->changed()) return true;
    last_error_.message = authentication_->failure();
    authentication_->ask(false);
    return false;
}

// The server has refused the first login. The password may have changed, so the user's function is called
// again.
void connection::refuse(const error& reason) {
    if (!authentication_ || reason.code != errc::authentication ||
        std::exchange(authentication_->asked_again, true)) {
        fail(reason);
        return;
    }
    last_error_ = reason;
    if (authentication_->changed()) start_handshake();
    else authentication_->ask(true);
}

void connection::on_login_answer() {
    const bool changed = authentication_->changed();
    if (state_ == state::ready) {
        authenticate_again();
        flush();
    } else if (state_ == state::fresh) {
        if (changed) resolve_host();
        else
            fail({errc::authentication,
                  "cannot connect to " + endpoint_.settings.redacted() + ": " + authentication_->failure()});
    } else if (state_ == state::handshaking && replies_.size() == expected_replies_) {  // after `refuse`
        if (changed) start_handshake();
        else fail(error(last_error_));
    }
}

// Sends AUTH behind the requests in flight if the login has changed.
void connection::authenticate_again() {
    if (!authentication_->changed()) return;
    if (!subscribed_) {
        append(authentication_->make_request(), loop_.now());
        return;
    }
    const auto login = authentication_->take();
    // Under RESP2, a subscribed connection accepts no AUTH. It keeps its login until it is lost.
    if (endpoint_.resp3) transport_->append(wire::make_auth(*login).bytes());
}

}  // namespace redislock::engine
