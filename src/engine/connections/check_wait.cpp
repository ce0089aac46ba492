#include "engine/connections/check_wait.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos check_interval = 5 * millisecond;

}  // namespace

check_wait::~check_wait() {
    if (check_) check_->listener = nullptr;
}

void check_wait::add(request_ptr request) {
    request->replies.clear();
    request->delivery.in_flight = false;
    waiting_.push_back(std::move(request));
    if (!check_ && !armed()) loop_.timers().arm(*this, loop_.now() + check_interval);
}

void check_wait::remove(const pending_request& request) {
    std::erase_if(waiting_, [&](const request_ptr& each) { return each.get() == &request; });
}

bool check_wait::contains(const pending_request& request) const noexcept {
    return std::any_of(waiting_.begin(), waiting_.end(),
                       [&](const request_ptr& each) { return each.get() == &request; });
}

std::deque<request_ptr> check_wait::take() { return std::exchange(waiting_, {}); }

void check_wait::on_timer() {
    if (waiting_.empty()) return;
    check_ = loop_.requests().take();
    called_ = waiting_.front()->batch.check;
    check_->batch.add_check(*called_);
    check_->listener = this;
    channel_.send(check_);
}

// If the check has failed, the requests will fail for the same reason, or are sent to another server.
void check_wait::on_complete(pending_request& check) {
    const bool is_ready = !check.is_refused_by(*called_);
    check_ = {};
    if (!is_ready) {
        loop_.timers().arm(*this, loop_.now() + check_interval);
        return;
    }
    for (auto& each : take()) {
        if (each->options.expires_at > loop_.now()) channel_.send(std::move(each));
    }
}

}  // namespace redislock::engine
