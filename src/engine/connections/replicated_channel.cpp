#include "engine/connections/replicated_channel.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "engine/operations/acks.hpp"
#include "engine/operations/router.hpp"
#include "types/hash_slot.hpp"
#include "wire/key_slot.hpp"

namespace redislock::engine {
namespace {

std::uint16_t slot_of(const pending_request& request) {
    return hash_slot(wire::first_key(request.batch.commands));
}

// Whether an answered request has applied something, and must not be applied again.
bool has_written(const pending_request& request) {
    const auto shows_no_change = request.batch.shows_no_change;
    return request.batch.policy == resend::never &&
           (shows_no_change == nullptr || !shows_no_change(request.replies.back()));
}

bool is_new_change(const request_ptr& request) noexcept { return request->begins_or_removes(); }

}  // namespace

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
    for (const auto& request : pending_) acks = std::max(acks, request->options.acks);
    for (const auto& answer : answered_) acks = std::max(acks, answer.request->options.acks);
    const bool finishes_nothing = answered_.empty() && std::ranges::all_of(pending_, is_new_change);
    for (auto& request : std::exchange(pending_, {})) {
        request->ack_listener = this;
        connection_.send(std::move(request));
    }
    wait_ = loop_.requests().take();
    add_wait(*wait_, key, acks, endpoint_.settings.acks_timeout);
    // It writes a key, so a protected server must refuse it together with the changes. The check for eviction
    // lets this intent pass, and so never separates a change from its WAIT.
    if (finishes_nothing) wait_->options.intent = intent::remove;
    wait_->listener = this;
    connection_.send(wait_);
}

void replicated_channel::on_complete(pending_request& request) {
    if (&request == wait_.get()) {
        on_confirmed(*std::exchange(wait_, {}));
        return;
    }
    if (request.failure || std::ranges::any_of(request.replies, &wire::reply::is_failure)) {
        request.finish();
        return;
    }
    answered_.push_back({request_ptr(&request), request.delivery.in_doubt});
    request.delivery.in_doubt = true;  // until replicas have acknowledged it
    if (!wait_) loop_.mark_dirty(*this);
}

void replicated_channel::on_confirmed(const pending_request& wait) {
    if (!pending_.empty()) loop_.mark_dirty(*this);
    for (auto& answered : std::exchange(answered_, {})) confirm(std::move(answered), wait);
}

// Ends a request according to the replies to SET and WAIT, or repeats it.
void replicated_channel::confirm(answered_request answered, const pending_request& wait) {
    pending_request& request = *answered.request;
    // A new connection may lead to another server, which lacks the change.
    if (wait.failure || request.delivery.sent_on != wait.delivery.sent_on) {
        send_again(reset(std::move(answered)));
        return;
    }
    const wire::reply& wait_reply = wait.replies.back();
    const auto refusal = wire::read_refusal(wait.replies.front());
    // If this connection has written the change itself, the reply to WAIT is enough.
    if (!refusal || (has_written(request) && !wait_reply.is_failure())) {
        request.delivery.in_doubt = answered.in_doubt;
        const auto& first = request.batch.policy == resend::never ? wait_reply : wait.replies.front();
        const auto confirmed = check_acks(first, wait_reply, request.options.acks);
        if (confirmed) request.finish();
        else request.fail(confirmed.error());
    } else if (!wait_reply.is_failure() && endpoint_.can_fail_over() && slot_of(request) != slot_of(wait)) {
        answered_.push_back(std::move(answered));  // needs another WAIT, with the SET in another slot
        loop_.mark_dirty(*this);
    } else {
        send_again(reset(std::move(answered)));  // the slot has moved, or the server is a replica now
    }
}

// Prepares an answered request that must be sent again. If repeating the request is not safe, the request
// fails, and the result is null.
request_ptr replicated_channel::reset(answered_request answered) {
    pending_request& request = *answered.request;
    const bool may_repeat = !has_written(request);
    request.replies.clear();
    if (!may_repeat) {
        request.fail(outcome_unknown_error("before replicas had acknowledged the change"));
        return {};
    }
    if (request.batch.policy == resend::never) request.delivery.in_doubt = false;
    return std::move(answered.request);
}

void replicated_channel::send_again(request_ptr request) {
    if (!request) return;
    if (endpoint_.router == nullptr || !endpoint_.router->resend(endpoint_, request, {}))
        send(std::move(request));
}

void replicated_channel::abandon(pending_request& request, bool timed_out) {
    const auto is_request = [&](const request_ptr& queued_request) {
        return queued_request.get() == &request;
    };
    request.listener = nullptr;
    request.ack_listener = nullptr;
    if (std::erase_if(pending_, is_request) > 0) return;
    if (std::erase_if(answered_, [&](const answered_request& answer) { return is_request(answer.request); }) >
        0)
        return;
    connection_.abandon(request, timed_out);
}

std::string replicated_channel::condition(const pending_request& request) const {
    const bool answered =
        std::ranges::any_of(answered_, [&](const auto& answer) { return answer.request.get() == &request; });
    if (answered) return "waiting for the replicas of " + endpoint_.settings.redacted();
    return connection_.condition(request);
}

std::deque<request_ptr> replicated_channel::take_queued() {
    auto taken = connection_.take_queued();
    for (auto& request : std::exchange(pending_, {})) taken.push_back(std::move(request));
    if (!wait_ || wait_->delivery.in_flight) return taken;
    // The connection was lost during the WAIT.
    connection_.abandon(*std::exchange(wait_, {}), false);
    for (auto& answer : std::exchange(answered_, {})) {
        if (auto again = reset(std::move(answer))) taken.push_back(std::move(again));
    }
    return taken;
}

}  // namespace redislock::engine
