#include "locks/acquire.hpp"

#include <algorithm>
#include <utility>

#include "locks/acquisition.hpp"
#include "locks/calls.hpp"
#include "locks/scripts.hpp"
#include "wire/server_error.hpp"

namespace redislock::locks {

// ---- requesting

engine::task<result<done>> acquisition::request() {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    request->batch.policy = engine::resend::idempotent;
    const bool waiting = queue_entry_.has_value();
    request->batch.evalsha(scripts::acquire, all_keys(target_->locks), token_, options_.lease / millisecond,
                           letter_of(target_->kind), target_->limit, options_.barging, waiting,
                           finds_deadlocks_, channel_, waiting ? queue_entry_->number() : 0, ticket_,
                           target_->packed_keys, waits_prefix(ctx_, target_->locks.front()));
    const nanos sent_at = ctx_.loop().now();
    const nanos left = time_left();
    if (left > 0 && left != never) request->options.deadline = sent_at + left;
    undo_.arm(request);  // from now on the server may give us the lock, even if the reply is lost
    auto replies = co_await ctx_.send(request);
    if (!replies) {
        if (request->delivery.sent_on == 0 && !is_known_to_server()) undo_.disarm();  // nothing was sent
        co_return std::move(replies.error());
    }
    co_return on_reply((*replies)[0], sent_at);
}

result<done> acquisition::on_reply(const wire::reply& reply, nanos sent_at) {
    if (reply.is_failure()) {
        if (!is_known_to_server()) undo_.disarm();  // the failed script changed nothing
        auto refusal = wire::to_error(reply);
        if (queue_entry_ && refusal.code == errc::server_refused) {  // the server's settings may have changed
            auto allowed = key_access::any;
            service_.started()->waiters().access.compare_exchange_strong(allowed, key_access::unknown);
        }
        if (refusal.code == errc::wrong_type)  // one of the other keys of the lock
            refusal.message = "cannot acquire " + target_->words() + ": " + refusal.message;
        return with_acl_rule(std::move(refusal), target_->locks);
    }
    if (reply.items.size() >= 4 && reply.items[0].text == "deadlock") {
        for (std::size_t i = 1; i + 2 < reply.items.size(); i += 3) {
            const std::string& key = reply.items[i + 1].text;
            cycle_.push_back({reply.items[i].text, service_.space().name_of(key).value_or(key),
                              to_number(reply.items[i + 2].text)});
        }
        state_ = state::deadlock;
        return done{};
    }
    const std::string_view text = reply.text;
    if (text == "busy" && !queue_entry_) {
        undo_.disarm();
        if (time_left() <= 0) state_ = state::not_acquired;
        else state_ = polls_ ? state::polling : state::joining;
    } else if (text.starts_with("held ")) {
        return on_held(text.substr(5), sent_at);
    } else if (text.starts_with("queued ") && to_number(text.substr(7)) > 0 && queue_entry_) {
        state_ = state::queued;
        ticket_ = text.substr(7);
    } else if (text.starts_with("kind ")) {
        if (!is_known_to_server()) undo_.disarm();
        return kind_error(*target_, text.substr(5));
    } else {
        return wire::unexpected_reply(text);
    }
    return done{};
}

result<done> acquisition::on_held(std::string_view fences, nanos sent_at) {
    fences_ = to_fences(fences, target_->locks.size());
    if (fences_.empty()) return wire::unexpected_reply(fences);
    on_granted(sent_at, options_.stored_as.empty() ? state::held : state::storing);
    return done{};
}

// The reply to a request for the whole lease has arrived. If it took as long as the lease, another caller may
// have the lock by now.
void acquisition::on_granted(nanos sent_at, state next) noexcept {
    deadline_ = deadline_of(sent_at, options_.lease);
    if (ctx_.loop().now() < deadline_) state_ = next;
    else request_again();
}

// ---- claiming

engine::task<result<done>> acquisition::claim() {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    call_claim(ctx_, request->batch, *target_, token_, options_.lease, channel_);
    const nanos sent_at = ctx_.loop().now();
    undo_.arm(request);
    auto reply = co_await ctx_.execute(request);
    if (reply && reply->text.starts_with("held "))
        co_return on_held(std::string_view(reply->text).substr(5), sent_at);
    if (reply && reply->text != "lost") co_return wire::unexpected_reply(reply->text);
    if (!reply && (reply.error().code != errc::timed_out || time_left() <= 0))
        co_return std::move(reply.error());
    ctx_.restart_timeout(options_.round_trip);
    request_again();  // too late; the caller returns to the queue with its ticket
    co_return done{};
}

// ---- storing

engine::task<result<done>> acquisition::store_token() {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    call_claim(ctx_, request->batch, *target_, token_, options_.lease, channel_, options_.stored_as);
    const nanos sent_at = ctx_.loop().now();
    undo_.arm(request);
    stored_until_ = deadline_;
    auto reply = co_await ctx_.execute(request);
    if (!reply) co_return std::move(reply.error());
    // "stored": the lock already stores the chosen token. If this request was sent twice, the first one
    // stored it. But if our lease has ended, another caller may have stored the same token.
    const bool stored_by_us =
        request->delivery.in_doubt && reply->text == "stored" && ctx_.loop().now() < stored_until_;
    if (reply->text.starts_with("held ") || stored_by_us) {
        on_granted(sent_at, state::held);
    } else if (reply->text == "stored" || reply->text == "lost") {
        stored_until_ = 0;
        request_again();
    } else {
        co_return wire::unexpected_reply(reply->text);
    }
    co_return done{};
}

// ---- leaving

// If the lock was handed over in the meantime, this hands it over to the next waiter.
engine::task<result<done>> acquisition::leave() {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    call_release(ctx_, request->batch, *target_, token_);
    auto replies = co_await ctx_.send(std::move(request));
    if (!replies) co_return std::move(replies.error());
    if (replies->failure() == nullptr) undo_.disarm();  // a busy server refuses it, and undo repeats it
    state_ = state::not_acquired;
    co_return done{};
}

// Sent if the attempt ends early, by an error or a cancellation: leaves the queue and releases the lock.
void acquisition::add_undo(engine::batch& batch) const {
    call_release(ctx_, batch, *target_, token_);
    if (ctx_.loop().now() >= stored_until_) return;
    batch.use_eval();
    call_release(ctx_, batch, *target_, options_.stored_as, std::to_string(fences_.front()));
}

// ---- the state machine

engine::task<result<done>> acquisition::step() {
    switch (state_) {
        case state::joining: return join();
        case state::polling: return poll();
        case state::queued: return wait_for_message();
        case state::claiming: return claim();
        case state::storing: return store_token();
        case state::leaving: return leave();
        default: return request();
    }
}

engine::task<result<acquire_result>> acquisition::run() {
    // With an existing subscription, the first request can enter the queue.
    auto* service = options_.wait > 0 ? service_.listening() : nullptr;
    if (service != nullptr && service->waiters().settled(ctx_.loop().now()) &&
        service->waiters().access != key_access::unknown && may_enter_queue(service->waiters()))
        register_waiter(*service);
    while (state_ < state::held) {
        auto stepped = co_await step();
        if (stepped) continue;
        // While a long script blocks the server, it refuses all requests: repeat this step later.
        if (stepped.error().code != errc::server_busy || time_left() <= 0)
            co_return std::move(stepped.error());
        ctx_.set_timeout(never);
        auto slept = co_await ctx_.sleep(std::min(time_left(), busy_pause));
        if (!slept) co_return std::move(slept.error());
    }
    co_return finish();
}

// Passes the held lock to the lock service, which renews it if necessary, and notices its loss.
result<acquire_result> acquisition::finish() {
    if (state_ == state::not_acquired) return acquire_result{};
    // Another caller may have got the lock because closing the client has released it.
    if (service_.closed()) return error{errc::closed, "the client was closed while the caller waited"};
    undo_.disarm();
    if (state_ == state::deadlock) return acquire_result{nullptr, std::move(cycle_)};
    const auto& stored = options_.stored_as.empty() ? token_ : options_.stored_as;
    auto lock = std::make_shared<held_lock>(target_, stored, fences_, deadline_, options_.lease);
    lock->client = &service_;
    lock->reports_loss = options_.report_loss;
    lock->acks = ctx_.acks();
    lock->holds = options_.holds;
    lock->shares_token = !options_.stored_as.empty();
    const bool renewing = options_.renew && options_.lease != no_lease;
    const bool watching = options_.report_loss && options_.lease != no_lease;
    if (!renewing && !watching) return acquire_result{std::move(lock), {}};
    auto service = service_.start();
    if (!service) {
        undo_.arm(ctx_.make_request());
        return std::move(service.error());
    }
    const nanos renew_until = options_.max_hold == never ? never : ctx_.loop().now() + options_.max_hold;
    (*service)->leases().add(lock, renewing, renew_until);
    return acquire_result{std::move(lock), {}};
}

engine::task<result<acquire_result>> acquire(engine::context& ctx, lock_service_handle& service,
                                             const std::shared_ptr<const target>& target,
                                             const acquire_options& options, const std::string& token) {
    acquisition attempt(ctx, service, target, options, token);
    auto ended = co_await attempt.run();
    co_return ended;
}

}  // namespace redislock::locks
