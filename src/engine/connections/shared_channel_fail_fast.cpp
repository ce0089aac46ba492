// The part of `shared_channel` for the option `fail_fast`: it finds out whether the server is down, and when
// it is back. The other channels to this server ask it. `request_wait::fail_if_down` decides which calls
// fail.
#include <utility>

#include "engine/connections/shared_channel.hpp"

namespace redislock::engine {

void shared_channel::keep_trying() {
    // If all calls use other channels, nothing would show that this connection is lost.
    if (is_ready() && connection_->empty() &&
        loop_.now() - connection_->last_active_at() > endpoint_.settings.timeout)
        replace(*connection_);
    if (is_ready() || std::exchange(keeps_trying_, true)) return;
    ++loop_.reconnecting;
    loop_.mark_dirty(*this);
}

void shared_channel::stop_trying() {
    if (std::exchange(keeps_trying_, false)) --loop_.reconnecting;
    connect_failure_.clear();
}

void shared_channel::on_failed_attempt(const error& reason) {
    connect_failure_ = reason.message;
    loop_.has_failed_to_connect = true;
    // Other errors, such as a wrong password, fail all calls anyway, and need their own exception.
    if (reason.code != errc::connection_failed) stop_trying();
}

// Whether the next attempt is long overdue, because the event loop runs only during calls. Then the last
// failure no longer counts. Otherwise, calls would end too early for an attempt to succeed.
bool shared_channel::is_late() const noexcept { return loop_.now() - at() > second; }

std::string_view shared_channel::connect_failure(const pending_request& /*request*/) {
    const shared_channel* shared = endpoint_.shared;
    if (shared == nullptr || is_ready() || (shared->armed() && shared->is_late())) return {};
    // In a loop that runs, a newer attempt would have begun: this one would have ended, and so would the
    // pause.
    const nanos longest_attempt = 2 * endpoint_.settings.effective_connect_timeout();
    if (loop_.now() - shared->attempt_began_at_ > longest_attempt + 2 * second) return {};
    return shared->connect_failure_;
}

}  // namespace redislock::engine
