#include "engine/connections/server_subscription.hpp"

#include <algorithm>
#include <utility>

#include "wire/server_error.hpp"

namespace redislock::engine {
namespace {

constexpr nanos ping_interval = 5 * second;  // sends PING if nothing was received for this time
constexpr nanos ping_timeout = 5 * second;   // limit for the reply to PING
constexpr nanos unknown_server_pause = 20 * millisecond;
constexpr nanos stable_duration = 1 * second;  // a subscription that lasted this long resets the backoff

}  // namespace

server_subscription::server_subscription(engine::loop& loop, std::function<endpoint*()> choose_server,
                                         std::vector<std::string> channels, subscriber& subscriber)
    : loop_(loop),
      choose_server_(std::move(choose_server)),
      channels_(std::move(channels)),
      subscriber_(subscriber) {
    connect();
}

server_subscription::~server_subscription() { loop_.forget(*this); }

void server_subscription::connect() {
    phase_ = phase::connecting;
    endpoint* server = choose_server_();
    if (server == nullptr) {
        phase_ = phase::pausing;
        loop_.timers().arm(*this, loop_.now() + unknown_server_pause);
        return;
    }
    server_ = server->settings.redacted();
    connection_ = std::make_unique<connection>(loop_, *server, static_cast<connection_owner&>(*this), false);
}

void server_subscription::on_ready(connection& /*connection*/) { send_subscribe(); }

void server_subscription::send_subscribe() {
    phase_ = phase::subscribing;
    pinged_at_ = never;
    send(wire::commands().add("SUBSCRIBE", channels_));
    loop_.timers().arm(*this, loop_.now() + ping_interval);
}

void server_subscription::send(const wire::commands& commands) {
    connection_->write_raw(commands.bytes());
    loop_.mark_dirty(*this);
}

void server_subscription::flush() {
    if (connection_) connection_->flush();
}

bool server_subscription::on_push(connection& /*connection*/, const wire::reply& reply) {
    const bool is_push = reply.type == wire::reply::kind::push || reply.type == wire::reply::kind::array;
    if (is_push) handle_push(reply);
    else handle_reply(reply);
    return true;
}

// The server sends ["subscribe", channel, 1] and ["message", channel, payload], and under RESP2 also
// ["pong", ""].
void server_subscription::handle_push(const wire::reply& reply) {
    const auto& items = reply.items;
    if (items.size() != 3 || !std::ranges::contains(channels_, items[1].text)) return;
    const std::string& kind = items[0].text;
    if (kind == "message" && items[2].is_text()) subscriber_.on_message(items[2].text);
    else if (kind == "subscribe") handle_subscribed();
    else if (kind == "unsubscribe")
        connection_->close({errc::connection_failed, "the server ended the subscription"});
}

// Handles an error or, under RESP3, the reply to PING.
void server_subscription::handle_reply(const wire::reply& reply) {
    if (phase_ != phase::subscribing) return;
    if (reply.is_failure()) pause(wire::to_error(reply));
    else connection_->close({errc::protocol, "the server does not answer SUBSCRIBE"});
}

void server_subscription::handle_subscribed() {
    if (phase_ != phase::subscribing) return;
    phase_ = phase::subscribed;
    subscribed_at_ = loop_.now();
    if (failing_) loop_.log(log_level::info, "subscribed again to " + description());
    failing_ = false;
    subscriber_.on_subscribed();
}

void server_subscription::on_timer() {
    if (phase_ != phase::pausing) check_connection();
    else if (connection_) send_subscribe();
    else connect();
}

// A subscriber sends nothing, so it would not notice a lost connection without PING.
void server_subscription::check_connection() {
    const nanos last_reply_at = connection_->last_reply_at();
    if (last_reply_at >= pinged_at_) pinged_at_ = never;
    if (pinged_at_ != never) {
        connection_->close({errc::connection_failed, "the server stopped responding"});
    } else if (loop_.now() < last_reply_at + ping_interval) {
        loop_.timers().arm(*this, last_reply_at + ping_interval);
    } else {
        pinged_at_ = loop_.now();
        send(wire::commands().add("PING"));
        loop_.timers().arm(*this, pinged_at_ + ping_timeout);
    }
}

void server_subscription::on_lost(connection& /*connection*/, const error& reason,
                                  std::deque<request_ptr> /*unanswered*/) {
    if (phase_ == phase::subscribed && loop_.now() - subscribed_at_ >= stable_duration) failures_ = 0;
    loop_.dispose(std::move(connection_));
    pause(reason);
}

// A node that was removed from its cluster still answers PING, but gets no messages from the others.
void server_subscription::on_left_topology(connection& connection) {
    // This is no outage, so neither the connection nor `pause` logs a warning.
    connection.retire(0);
    failing_ = true;
    connection.close({errc::connection_failed, "the node has left the cluster"});
}

void server_subscription::pause(const error& reason) {
    phase_ = phase::pausing;
    loop_.timers().arm(*this, loop_.now() + loop_.reconnect_backoff(failures_++));
    if (!failing_) {
        loop_.log(log_level::warning,
                  "not subscribed to " + description() + " (" + reason.message + "): trying again");
    }
    failing_ = true;
    subscriber_.on_unsubscribed(reason);
}

std::string server_subscription::description() const { return channels_.front() + " on " + server_; }

}  // namespace redislock::engine
