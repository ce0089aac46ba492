#include "engine/connections/connector.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos max_attempt_delay = 250 * millisecond;

}  // namespace

connector::attempt::attempt(connector& parent, std::unique_ptr<wire::transport> transport)
    : parent_(parent),
      transport_(std::move(transport)),
      token_(parent.loop_.poller().add(transport_->fd(), *this, true)) {}

std::unique_ptr<wire::transport> connector::attempt::take_transport() noexcept {
    if (transport_) parent_.loop_.poller().remove(token_, transport_->fd());
    return std::move(transport_);
}

void connector::attempt::on_event(bool /*readable*/, bool writable) {
    if (writable) parent_.finish(*this);  // deletes this object
}

void connector::start(wire::addresses addresses) {
    addresses_ = std::move(addresses);
    try_next_address();
}

void connector::stop() noexcept {
    cancel_timer();
    attempts_.clear();
}

void connector::try_next_address() {
    cancel_timer();
    auto opened = wire::transport::open(endpoint_.settings, addresses_[next_address_++]);
    if (!opened) {
        on_failure(opened.error());
        return;
    }
    attempts_.push_back(std::make_unique<attempt>(*this, std::move(*opened)));
    if (next_address_ == addresses_.size()) return;
    // All attempts begin in the first half of the timeout.
    const nanos share = endpoint_.settings.effective_connect_timeout() / 2 / std::ssize(addresses_);
    loop_.timers().arm(*this, loop_.now() + std::min(max_attempt_delay, share));
}

void connector::finish(attempt& ended) {
    auto transport = ended.take_transport();
    std::erase_if(attempts_, [&](const auto& running) { return running.get() == &ended; });
    const auto connected = transport->established(endpoint_.settings, endpoint_.tls.get());
    if (!connected) {
        on_failure(connected.error());
        return;
    }
    stop();
    owner_.on_connected(std::move(transport));
}

void connector::on_failure(const error& reason) {
    const bool has_next = next_address_ < addresses_.size();
    owner_.on_address_failed(reason, !has_next && attempts_.empty());
    if (has_next) try_next_address();
}

}  // namespace redislock::engine
