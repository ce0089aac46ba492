#include "engine/connections/server_backend.hpp"

#include "engine/connections/server_subscription.hpp"

namespace redislock::engine {
namespace {

constexpr nanos lost_after = 250 * millisecond;  // before a server that holds no slots counts as lost

}  // namespace

result<std::unique_ptr<server_backend>> server_backend::make(engine::loop& loop, wire::options settings,
                                                             std::shared_ptr<engine::outage> outage) {
    auto endpoint = make_endpoint(std::move(settings), std::move(outage));
    if (!endpoint) return std::move(endpoint.error());
    return std::make_unique<server_backend>(loop, std::move(*endpoint));
}

server_backend::server_backend(engine::loop& loop, engine::endpoint endpoint)
    : loop_(loop),
      endpoint_(std::move(endpoint)),
      shared_(loop, endpoint_),
      replicated_(loop, endpoint_),
      liveness_(loop, endpoint_, shared_) {
    endpoint_.start_liveness_check = [this] { liveness_.start(); };
    if (endpoint_.settings.fail_fast) endpoint_.shared = &shared_;
}

std::unique_ptr<channel> server_backend::make_exclusive(std::string_view /*key*/) {
    return std::make_unique<exclusive_channel>(loop_, endpoint_);
}

std::unique_ptr<subscription> server_backend::subscribe(std::string channel, subscriber& subscriber) {
    return subscribe(std::vector{std::move(channel)}, subscriber);
}

std::unique_ptr<subscription> server_backend::subscribe(std::vector<std::string> channels,
                                                        subscriber& subscriber) {
    return std::make_unique<server_subscription>(
        loop_, [this] { return &endpoint_; }, std::move(channels), subscriber);
}

std::deque<request_ptr> server_backend::take_queued() {
    auto queued = shared_.take_queued();
    for (auto& request : replicated_.take_queued()) queued.push_back(std::move(request));
    return queued;
}

void server_backend::discard_replies() {
    for (connection* open_connection : endpoint_.open) open_connection->discard_replies();
}

void server_backend::check_connections_again() {
    for (connection* open_connection : endpoint_.open) open_connection->admission.node.forget();
}

void server_backend::close_silent_connections() {
    const nanos now = loop_.now();
    for (connection* open_connection : endpoint_.open) {
        const nanos since = open_connection->unanswered_since();
        if (since != never && now - since > lost_after) open_connection->discard_replies();
    }
}

// Exclusive connections need not be replaced, because each is closed after its first refusal.
void server_backend::reconnect() {
    shared_.reconnect();
    replicated_.reconnect();
}

void server_backend::disconnect() {
    shared_.stop_trying();
    const auto open = endpoint_.open;  // a copy, because a connection that closes removes itself
    for (connection* unused : open) {
        unused->retire(0);
        unused->close({errc::connection_failed, "the server is no longer in use"});
    }
}

void server_backend::on_left_topology() const {
    const auto open = endpoint_.open;  // a copy, because a connection that closes removes itself
    for (connection* open_connection : open) open_connection->on_left_topology();
}

}  // namespace redislock::engine
