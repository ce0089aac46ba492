// The part of `connection` that opens it: resolves the host, tries its addresses, and limits the time.
#include <utility>

#include "engine/connection.hpp"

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
        return wire::to_refusal(replies_.front(), endpoint_.settings);
    reason.message = "cannot connect to " + endpoint_.settings.redacted() + ": " + reason.message;
    if (endpoint_.tls || !replies_.empty()) return reason;
    reason.message +=
        "; either it wants TLS (rediss://), or it is a proxy that cannot reach its server or refuses the "
        "commands HELLO and CLIENT";
    return reason;
}

}  // namespace redislock::engine
