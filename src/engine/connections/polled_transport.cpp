#include "engine/connections/polled_transport.hpp"

#include <utility>

namespace redislock::engine {
namespace {

constexpr int max_reads = 10'000;  // in one turn of the loop

}  // namespace

polled_transport::polled_transport(engine::loop& loop, const endpoint& endpoint,
                                   std::unique_ptr<wire::transport> socket, transport_owner& owner)
    : loop_(loop),
      endpoint_(endpoint),
      socket_(std::move(socket)),
      owner_(&owner),
      token_(loop.poller().add(socket_->fd(), *this, false)) {}

void polled_transport::close() noexcept {
    if (socket_) loop_.poller().remove(token_, socket_->fd());
    socket_.reset();
}

void polled_transport::on_event(bool readable, bool writable) {
    owner_->on_activity();
    // A full socket accepts more bytes only if the server receives them. A large request can take long.
    if (writable) last_active_at_ = loop_.now();
    if (readable) {
        int reads_left = reads_all_records_ ? max_reads : 1;
        while (reads_left > 0 && read_arrived() && socket_) --reads_left;
    }
    flush();
}

bool polled_transport::read_arrived() {
    const auto received = receive();
    if (socket_ && !received) owner_->on_closed_by_peer(received.error());
    return received && *received > 0;
}

// Reads and handles what has arrived. Returns the number of bytes, or an error if the connection has ended.
result<std::size_t> polled_transport::receive() {
    auto filled = socket_->fill();
    if (filled && *filled > 0) last_active_at_ = loop_.now();
    while (socket_) {
        auto reply = socket_->next();
        if (!reply) {
            owner_->on_invalid_reply(
                {reply.error().code, endpoint_.settings.redacted() + ": " + reply.error().message});
        }
        if (!reply || !*reply) break;
        last_reply_at_ = last_active_at_;
        owner_->on_reply(**reply);
    }
    return filled;
}

void polled_transport::flush() {
    if (!socket_) return;
    const auto written = socket_->flush();
    if (written) {
        poll_for_write(socket_->wants_write());
        return;
    }
    // The server may have sent replies or an error before it closed the connection.
    [[maybe_unused]] const auto ended = receive();
    if (socket_) owner_->on_closed_by_peer(written.error());
}

void polled_transport::poll_for_write(bool wanted) {
    if (std::exchange(polls_for_write_, wanted) != wanted)
        loop_.poller().change(token_, socket_->fd(), wanted);
}

}  // namespace redislock::engine
