// The part of `connection` that authenticates: the handshake, and passwords that change.
#include <algorithm>
#include <utility>

#include "engine/connection.hpp"
#include "engine/router.hpp"

namespace redislock::engine {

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
