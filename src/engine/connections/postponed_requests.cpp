#include "engine/connections/postponed_requests.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos check_interval = 5 * millisecond;

}  // namespace

postponed_requests::~postponed_requests() {
    if (check_request_) check_request_->listener = nullptr;
}

void postponed_requests::add(request_ptr request) {
    request->replies.clear();
    request->delivery.in_flight = false;
    waiting_.push_back(std::move(request));
    if (!check_request_ && !timer_is_armed()) loop_.timers().arm(*this, loop_.now() + check_interval);
}

void postponed_requests::remove(const pending_request& request) {
    std::erase_if(waiting_, [&](const request_ptr& postponed) { return postponed.get() == &request; });
}

bool postponed_requests::contains(const pending_request& request) const noexcept {
    return std::any_of(waiting_.begin(), waiting_.end(),
                       [&](const request_ptr& postponed) { return postponed.get() == &request; });
}

std::deque<request_ptr> postponed_requests::take() { return std::exchange(waiting_, {}); }

void postponed_requests::on_timer() {
    if (waiting_.empty()) return;
    check_request_ = loop_.requests().take();
    check_ = waiting_.front()->batch.required;
    check_request_->batch.add_check_of(*check_);
    check_request_->listener = this;
    channel_.send(check_request_);
}

// If the check has failed, the requests will fail for the same reason, or are sent to another server.
void postponed_requests::on_complete(pending_request& check) {
    const bool is_ready = !check.is_refused_by(*check_);
    check_request_ = {};
    if (!is_ready) {
        loop_.timers().arm(*this, loop_.now() + check_interval);
        return;
    }
    for (auto& request : take()) {
        if (request->options.expires_at > loop_.now()) channel_.send(std::move(request));
    }
}

}  // namespace redislock::engine
