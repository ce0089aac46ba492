#include "engine/operations/context.hpp"

#include <algorithm>
#include <format>

#include "wire/server_error.hpp"

namespace redislock::engine {

wait::~wait() {
    if (ctx_.current_ == this) ctx_.current_ = nullptr;
}

bool wait::suspend(std::coroutine_handle<> handle) {
    handle_ = handle;
    ctx_.current_ = this;
    interrupted_ = ctx_.interrupted_;
    if (interrupted_) resume();
    return !interrupted_;
}

void wait::resume() {
    if (ctx_.current_ == this) ctx_.current_ = nullptr;
    if (handle_) ctx_.loop().ready().push(std::exchange(handle_, {}));
}

const wire::reply* batch_replies::failure() const noexcept {
    for (const auto& reply : request_->replies) {
        if (reply.is_failure()) return &reply;
    }
    return nullptr;
}

// ---- send

request_wait::~request_wait() {
    if (waiting_for_reply_) request_->listener = nullptr;  // the request outlives this listener
    if (request_) note_delivery();
}

void request_wait::note_delivery() noexcept {
    if (request_->delivery.sent_on != 0 && request_->batch.policy != resend::read) ctx_.sent_change_ = true;
}

void request_wait::await_suspend(std::coroutine_handle<> handle) {
    if (ctx_.interrupted_)
        request_->failure = ctx_.interruption_error(*ctx_.interrupted_, channel_.condition(*request_));
    if (!suspend(handle)) return;
    waiting_for_reply_ = true;
    ++ctx_.stats_.round_trips;
    ctx_.stats_.statements += request_->batch.commands.count();
    request_->listener = this;
    request_->options.intent = ctx_.sent_change_ ? intent::finish : ctx_.intent_;
    if (ctx_.timer_is_armed())
        request_->options.deadline = std::min(request_->options.deadline, ctx_.timer_due_at());
    channel_.send(request_);
    fail_if_down();
}

// The rule of the option `fail_fast`. It is applied to each new request, and after each failed attempt to
// connect.
void request_wait::fail_if_down() {
    if (!waiting_for_reply_ || ctx_.keeps_waiting || request_->delivery.sent_on != 0) return;
    const std::string_view reason = channel_.connect_failure(*request_);
    if (reason.empty()) return;
    const std::string text = "nothing was sent: fail_fast is set, and the last attempt to connect failed: ";
    give_up({errc::connection_failed, text + std::string(reason)}, false);
}

void request_wait::on_complete(pending_request& /*request*/) {
    waiting_for_reply_ = false;
    if (ctx_.added_latency_ == 0) resume();
    else ctx_.loop().timers().arm(*this, ctx_.loop().now() + ctx_.added_latency_);
}

void request_wait::interrupt(errc reason) {
    if (!waiting_for_reply_) {  // the reply has arrived, but the simulated latency is not over
        cancel_timer();
        resume();
        return;
    }
    const bool unknown =
        request_->is_change() && (request_->delivery.in_flight || request_->delivery.in_doubt);
    auto error = ctx_.interruption_error(reason, channel_.condition(*request_));
    if (unknown) {
        error.code = errc::outcome_unknown;
        error.message += "; the request was written, so it may or may not have been applied";
    }
    give_up(std::move(error), reason == errc::timed_out);
}

void request_wait::give_up(error reason, bool timed_out) {
    waiting_for_reply_ = false;
    note_delivery();
    channel_.abandon(*request_, timed_out);
    request_ = ctx_.make_request();  // the channel still owns the old request
    request_->failure = std::move(reason);
    resume();
}

result<batch_replies> request_wait::take_replies() {
    note_delivery();
    if (request_->delivery.in_doubt && request_->is_change()) ctx_.in_doubt = true;
    if (request_->delivery.sent_on != 0) ctx_.keeps_waiting = true;
    if (request_->failure) return std::move(*request_->failure);
    return batch_replies(std::move(request_));
}

result<wire::reply> execute_wait::await_resume() {
    auto replies = take_replies();
    if (!replies) return std::move(replies.error());
    wire::reply& reply = (*replies)[0];
    if (!reply.is_failure()) return std::move(reply);
    // For a `recorded` request, the operation itself decides whether the outcome is unknown, because some
    // error replies show what has happened.
    if (ctx_.in_doubt && replies->policy() == resend::harmless)
        return outcome_unknown_error("before the reply arrived, and the repetition failed (" + reply.text +
                                     ")");
    return wire::to_error(reply);
}

// ---- exclusive

connection_wait::~connection_wait() {
    if (queued_) pool_.remove_waiter(*this);
}

void connection_wait::await_suspend(std::coroutine_handle<> handle) {
    if (!suspend(handle)) return;
    queued_ = true;
    pool_.request(*this, key_);
}

void connection_wait::on_connection(std::unique_ptr<channel> channel, bool watching) {
    queued_ = false;
    connection_ = exclusive_connection(pool_, std::move(channel));
    connection_.watching = watching;
    resume();
}

void connection_wait::interrupt(errc reason) {
    interrupted_ = reason;
    pool_.remove_waiter(*this);
    queued_ = false;
    resume();
}

result<exclusive_connection> connection_wait::await_resume() {
    if (interrupted_)
        return ctx_.interruption_error(
            *interrupted_,
            "waiting for one of the exclusive connections; for many accounts, raise max_connections, but for "
            "one hot account, use withdraw_lua");
    return std::move(connection_);
}

// ---- sleep

void sleep_wait::await_suspend(std::coroutine_handle<> handle) {
    if (!suspend(handle)) return;
    ctx_.loop().timers().arm(*this, ctx_.loop().now() + duration_);
}

void sleep_wait::interrupt(errc reason) {
    interrupted_ = reason;
    cancel_timer();
    resume();
}

result<done> sleep_wait::await_resume() {
    if (interrupted_) return ctx_.interruption_error(*interrupted_, "waiting before another attempt");
    return done{};
}

// ---- receive

receive_wait::~receive_wait() {
    if (queue_->listener == this) queue_->listener = nullptr;
}

void receive_wait::await_suspend(std::coroutine_handle<> handle) {
    if (!suspend(handle)) return;
    if (queue_->has_messages()) {
        resume();
        return;
    }
    queue_->listener = this;
    if (receive_timeout_ != never) ctx_.loop().timers().arm(*this, ctx_.loop().now() + receive_timeout_);
}

void receive_wait::stop() {
    queue_->listener = nullptr;
    cancel_timer();
    resume();
}

void receive_wait::interrupt(errc reason) {
    interrupted_ = reason;
    stop();
}

result<std::optional<std::string>> receive_wait::await_resume() {
    if (interrupted_) return ctx_.interruption_error(*interrupted_, std::string(condition_));
    return queue_->take();
}

// ---- context

void context::begin(nanos timeout, engine::intent intent, std::uint32_t acks) {
    acks_ = acks;
    begun_at_ = loop_.now();
    timeout_ = timeout;
    interrupted_.reset();
    in_doubt = keeps_waiting = sent_change_ = false;
    unkilled_at_begin_ = loop_.unkilled_connections;
    stats_ = {};
    intent_ = intent;
    if (timeout != never) loop_.timers().arm(*this, begun_at_ + timeout);
}

void context::set_timeout(nanos timeout) {
    if (interrupted_) return;
    timeout_ = timeout;
    if (timeout == never) cancel_timer();
    else loop_.timers().arm(*this, loop_.now() + timeout);
}

void context::restart_timeout(nanos timeout) {
    if (interrupted_ == errc::timed_out) interrupted_.reset();
    set_timeout(timeout);
}

void context::detach(request_ptr request, nanos timeout, const pending_request* earlier) {
    loop_.requests().begin_cleanup(*request, loop_.now() + timeout);
    sent_cleanup_ = true;
    stats_.statements += request->batch.commands.count();
    if (earlier == nullptr) backend_.shared().send(std::move(request));
    else if (earlier->options.acks > 0) backend_.replicated().send_after(std::move(request), *earlier);
    else backend_.shared().send_after(std::move(request), *earlier);
}

void context::handle_late_replies(pending_request& request, std::function<void(pending_request&)> handle) {
    if (!request.delivery.in_flight) return;
    loop_.requests().begin_cleanup(request, never);
    sent_cleanup_ = true;
    request.on_late_replies = std::move(handle);
}

void context::interrupt(errc reason) {
    if (interrupted_) return;
    interrupted_ = reason;
    cancel_timer();
    if (current_ != nullptr) current_->interrupt(reason);
}

error context::interruption_error(errc reason, const std::string& condition) const {
    const errc code = in_doubt ? errc::outcome_unknown : reason;
    if (reason == errc::cancelled) return {code, "cancelled while " + condition};
    if (reason == errc::closed) return {code, "the client was closed while " + condition};
    const std::string refusal = backend_.refusal();
    const bool adds_refusal = !condition.contains(refusal);
    return {code, std::format("timed out after {:g} s, {}{}", static_cast<double>(timeout_) / 1e9, condition,
                              adds_refusal ? "; " + refusal : "")};
}

}  // namespace redislock::engine
