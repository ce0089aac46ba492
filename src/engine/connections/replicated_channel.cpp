#include "engine/connections/replicated_channel.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "engine/operations/acks.hpp"
#include "engine/operations/router.hpp"
#include "wire/key_slot.hpp"

namespace redislock::engine {
void replicated_channel::send(request_ptr request) {
    pending_.push_back(std::move(request));
    loop_.mark_dirty(*this);
}

// The connection of `earlier` is the right one, because the server handles its requests in order.
void replicated_channel::send_after(request_ptr request, const pending_request& earlier) {
    connection_.send_after(std::move(request), earlier);
}

void replicated_channel::flush() {
    if (wait_ || (pending_.empty() && answered_.empty())) return;
    const auto& first = answered_.empty() ? pending_.front() : answered_.front().request;
    const std::string key(wire::first_key(first->batch.commands));
    std::uint32_t acks = 0;
    for (const auto& each : pending_) acks = std::max(acks, each->options.acks);
    for (const auto& each : answered_) acks = std::max(acks, each.request->options.acks);
    for (auto& each : std::exchange(pending_, {})) {
        each->ack_listener = this;
        connection_.send(std::move(each));
    }
    wait_ = loop_.requests().take();
    add_wait(*wait_, key, acks, endpoint_.settings.acks_timeout);
    wait_->listener = this;
    connection_.send(wait_);
}

void replicated_channel::on_complete(pending_request& request) {
    if (&request == wait_.get()) {
        on_confirmed(*std::exchange(wait_, {}));
        return;
    }
    const auto failed = [](const wire::reply& each) { return each.is_failure(); };
    if (request.failure || std::any_of(request.replies.begin(), request.replies.end(), failed)) {
        request.finish();
        return;
    }
    answered_.push_back({request_ptr(&request), request.delivery.in_doubt});
    request.delivery.in_doubt = true;  // until it is confirmed
    if (!wait_) loop_.mark_dirty(*this);
}

void replicated_channel::on_confirmed(const pending_request& wait) {
    if (!pending_.empty()) loop_.mark_dirty(*this);
    const bool slot_moved = !wait.failure && wire::read_refusal(wait.replies.front());
    const auto moved_slot = wire::key_slot(wait.batch.commands);
    for (auto& each : std::exchange(answered_, {})) {
        // A new connection may lead to another server, which lacks the change.
        const bool lost = wait.failure || each.request->delivery.sent_on != wait.delivery.sent_on;
        // If this connection has written the change itself, the reply to WAIT is enough.
        const bool written = !lost && each.request->batch.policy == resend::never;
        if (lost || (slot_moved && !written)) {
            if (!lost && *wire::key_slot(each.request->batch.commands) != *moved_slot) {
                answered_.push_back(std::move(each));  // needs another WAIT, with the SET in another slot
                loop_.mark_dirty(*this);
            } else if (auto again = reset(std::move(each.request))) {
                send_again(std::move(again));
            }
            continue;
        }
        each.request->delivery.in_doubt = each.in_doubt;
        const auto& first = written ? wait.replies.back() : wait.replies.front();
        const auto confirmed = check_acks(first, wait.replies.back(), each.request->options.acks);
        if (confirmed) each.request->finish();
        else each.request->fail(confirmed.error());
    }
}

// Prepares an answered request that must be sent again. If it must not, it fails, and the result is null.
request_ptr replicated_channel::reset(request_ptr request) {
    request->replies.clear();
    if (request->batch.policy != resend::never) return request;
    request->fail(outcome_unknown_error("before replicas had acknowledged the change"));
    return {};
}

void replicated_channel::send_again(request_ptr request) {
    if (endpoint_.router == nullptr || !endpoint_.router->resend(endpoint_, request, {}))
        send(std::move(request));
}

void replicated_channel::abandon(pending_request& request, bool timed_out) {
    const auto is_request = [&](const request_ptr& each) { return each.get() == &request; };
    request.listener = nullptr;
    request.ack_listener = nullptr;
    if (std::erase_if(pending_, is_request) > 0) return;
    if (std::erase_if(answered_, [&](const answered_request& each) { return is_request(each.request); }) > 0)
        return;
    connection_.abandon(request, timed_out);
}

std::string replicated_channel::condition(const pending_request& request) const {
    const bool answered = std::any_of(answered_.begin(), answered_.end(),
                                      [&](const auto& each) { return each.request.get() == &request; });
    if (answered) return "waiting for the replicas of " + endpoint_.settings.redacted();
    return connection_.condition(request);
}

bool replicated_channel::is_refused(const pending_request& request) const {
    return connection_.is_refused(request);
}

std::deque<request_ptr> replicated_channel::take_queued() {
    auto taken = connection_.take_queued();
    for (auto& each : std::exchange(pending_, {})) taken.push_back(std::move(each));
    if (!wait_ || wait_->delivery.in_flight) return taken;
    // The connection was lost during the WAIT.
    connection_.abandon(*std::exchange(wait_, {}), false);
    for (auto& each : std::exchange(answered_, {})) {
        if (auto again = reset(std::move(each.request))) taken.push_back(std::move(again));
    }
    return taken;
}

}  // namespace redislock::engine
