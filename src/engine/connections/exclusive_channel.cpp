#include "engine/connections/exclusive_channel.hpp"

#include <algorithm>

#include "engine/connections/admission.hpp"
#include "engine/connections/shared_channel.hpp"
#include "engine/operations/router.hpp"

namespace redislock::engine {

exclusive_channel::exclusive_channel(engine::loop& loop, endpoint& endpoint)
    : loop_(loop), endpoint_(endpoint) {
    connection_ = std::make_unique<connection>(loop_, endpoint_, static_cast<connection_owner&>(*this), true);
    if (endpoint_.shared != nullptr) endpoint_.shared->keep_trying();
}

exclusive_channel::~exclusive_channel() { loop_.forget(*this); }

void exclusive_channel::send(request_ptr request) {
    request->delivery.queued_at = loop_.now();
    pending_.push_back(std::move(request));
    loop_.mark_dirty(*this);
}

void exclusive_channel::flush() {
    if (connection_) connection_->probe_if_idle();
    if (!connection_) {
        for (auto& request : std::exchange(pending_, {})) {
            request->fail({errc::connection_lost, "the connection was lost while it was idle"});
        }
        return;
    }
    if (!connection_->ready() || connection_->congested()) return;
    const nanos now = loop_.now();
    while (!pending_.empty()) {
        admission decided = admit(*pending_.front(), *connection_, endpoint_, loop_);
        if (decided.verdict == admission::verdict::wait) break;
        request_ptr request = std::move(pending_.front());
        pending_.pop_front();
        if (decided.verdict == admission::verdict::untrusted_node) broken_ = true;
        if (decided.reason) request->fail(std::move(*decided.reason));
        else connection_->enqueue(std::move(request), now);
    }
    connection_->flush();
}

void exclusive_channel::on_ready(connection& /*connection*/) { loop_.mark_dirty(*this); }

void exclusive_channel::on_replies(connection& connection, request_ptr request) {
    if (!pending_.empty()) loop_.mark_dirty(*this);
    if (const auto refusal = find_refusal(request->replies, endpoint_.router)) {
        broken_ = true;
        endpoint_.outage->begin_rejected(loop_, endpoint_.settings, refusal->text);
        if (endpoint_.router != nullptr) endpoint_.router->on_refusal(endpoint_, *refusal);
        request->fail({errc::connection_lost, refusal->text});
        return;
    }
    if (connection.discards_replies()) {
        broken_ = true;
        fail_unanswered(*request, "the server is no longer the master");
        return;
    }
    endpoint_.outage->end(loop_, endpoint_.settings, request->batch.policy != resend::read, true);
    request->finish();
}

void exclusive_channel::on_lost(connection& /*connection*/, const error& reason,
                                std::deque<request_ptr> unanswered) {
    broken_ = true;
    loop_.dispose(std::move(connection_));
    if (endpoint_.router != nullptr) endpoint_.router->on_unavailable(endpoint_);
    // Retrying is also pointless if the server refused the handshake, for example the password.
    const bool permanent = endpoint_.seems_unusable(reason) || reason.code != errc::connection_failed;
    for (auto& request : unanswered) fail_unanswered(*request, reason.message);
    for (auto& request : std::exchange(pending_, {})) {
        request->fail({permanent ? reason.code : errc::connection_lost, reason.message});
    }
}

void exclusive_channel::fail_unanswered(pending_request& request, const std::string& reason) {
    request.delivery.in_flight = false;
    if (request.delivery.abandoned) return;
    request.delivery.in_doubt = true;
    if (request.batch.policy == resend::never) {
        request.fail(
            outcome_unknown_error("after EXEC was written but before the reply arrived (" + reason + ")"));
    } else {
        request.fail({errc::connection_lost, reason});
    }
}

void exclusive_channel::abandon(pending_request& request, bool /*timed_out*/) {
    request.listener = nullptr;
    if (request.delivery.in_flight) {
        request.delivery.abandoned = true;
        broken_ = true;  // the pool closes it, so the next owner cannot receive this reply
        connection_->give_up();
        return;
    }
    std::erase_if(pending_,
                  [&](const request_ptr& queued_request) { return queued_request.get() == &request; });
    if (connection_ && !connection_->ready()) connection_.reset();  // a call that fails fast must not connect
}

bool exclusive_channel::reusable() const noexcept {
    return !broken_ && connection_ && connection_->ready() && connection_->empty() && pending_.empty();
}

std::string exclusive_channel::condition(const pending_request& /*request*/) const {
    if (!connection_) return "not connected to " + endpoint_.settings.redacted();
    if (connection_->ready()) return "waiting for " + endpoint_.settings.redacted();
    return "connecting to " + endpoint_.settings.redacted() + " (" + connection_->last_error() + ")";
}

std::string_view exclusive_channel::connect_failure(const pending_request& request) {
    if (endpoint_.shared == nullptr || (connection_ && connection_->ready())) return {};
    return endpoint_.shared->connect_failure(request);
}

}  // namespace redislock::engine
