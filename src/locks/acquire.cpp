#include "locks/acquire.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/operations/undo_guard.hpp"
#include "locks/calls.hpp"
#include "locks/identity.hpp"
#include "locks/listing.hpp"
#include "locks/scripts.hpp"
#include "wire/server_error.hpp"

namespace redislock::locks {
namespace {

// A waiter that gets no message for this long repeats its request. A refresh replaces a lost message much
// earlier, but only for waiters that are still in the queue.
constexpr nanos longest_silence = 20 * second;
constexpr nanos subscribe_timeout = 1 * second;
constexpr nanos poll_interval = 50 * millisecond;  // of a caller that cannot enter the queue

constexpr std::string_view foreign_mark = " foreign";  // see the reply of acquire.lua

/// The state of one attempt to acquire a lock. `acquisition::step` acts on each state and chooses the next
/// one:
///
///     requesting -> held | joining | polling | queued | requesting | leaving | deadlock | not_acquired
///     joining    -> requesting | polling
///     polling    -> requesting
///     queued     -> claiming | requesting | leaving
///     claiming   -> held | requesting | leaving
///     leaving    -> not_acquired
///
/// The only way to `held` is `on_held`: the server has granted the whole lease, and it has not ended.
enum class acquisition_state : std::uint8_t {
    requesting,  ///< ask for the lock; if it is busy, a registered waiter enters the queue
    joining,     ///< the lock is busy: subscribe to messages before entering the queue
    polling,     ///< on this server, a caller that wants several locks cannot enter their queues: pause
    queued,      ///< wait for a message
    claiming,    ///< the lock was handed over with a short lease: ask for the full one
    leaving,     ///< the timeout expired: leave the queue
    // Final states:
    held,
    deadlock,
    not_acquired,
};

class acquisition {
public:
    acquisition(engine::context& ctx, lock_service_handle& service,
                const std::shared_ptr<const target>& target, const acquire_options& options,
                const std::string& token)
        : ctx_(ctx),
          service_(service),
          target_(target),
          options_(options),
          token_(token),
          undo_(ctx, undo_timeout, undo{*this}) {}

    engine::task<result<acquire_result>> run();

private:
    using state = acquisition_state;
    static constexpr nanos undo_timeout = 30 * second;

    // Sent if the attempt ends early, by an error or a cancellation: leaves the queue and releases the lock.
    struct undo {
        const acquisition& self;
        void operator()(engine::batch& batch) const {
            call_release(self.ctx_, batch, *self.target_, self.token_);
        }
    };

    engine::task<result<done>> step();
    engine::task<result<done>> request();
    engine::task<result<done>> warn();
    engine::task<result<done>> join();
    engine::task<result<done>> check_key_access(waiter_registry& waiters);
    engine::task<result<done>> poll();
    engine::task<result<done>> wait_for_message();
    engine::task<result<done>> claim();
    engine::task<result<done>> leave();

    void register_waiter(lock_service& service);
    result<done> on_reply(const wire::reply& reply, nanos sent_at);
    result<done> on_held(std::string_view fences, nanos sent_at);
    void warn_of_foreign_value();
    /// Whether an earlier request may have entered the queue or acquired the lock.
    bool is_known_to_server() const noexcept { return queue_entry_ || !fences_.empty(); }
    void request_again() noexcept { state_ = time_left() > 0 ? state::requesting : state::leaving; }
    bool may_enter_queue(const waiter_registry& waiters) const noexcept;
    result<acquire_result> finish();
    nanos time_left() const noexcept {
        return options_.wait == never ? never : options_.wait - ctx_.elapsed();
    }
    nanos until_warning() const noexcept {
        return warned_ || options_.warn_after == never ? never : options_.warn_after - ctx_.elapsed();
    }

    engine::context& ctx_;
    lock_service_handle& service_;
    const std::shared_ptr<const target>& target_;
    const acquire_options& options_;
    const std::string& token_;
    state state_ = state::requesting;

    // While the lock is held:
    std::vector<std::int64_t> fences_;
    nanos deadline_ = 0;  // the lease cannot end earlier

    // While the caller waits:
    std::string channel_;
    std::shared_ptr<engine::async_queue> messages_;
    std::string ticket_ = "0";  // the server's time (us) at which the caller entered the queue
    bool warned_ = false;
    bool finds_deadlocks_ = false;
    bool polls_ = false;

    engine::undo_guard<undo> undo_;
    std::optional<queue_entry> queue_entry_;
    std::vector<blocked_owner> cycle_;
};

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
    std::string_view text = reply.text;
    if (text.ends_with(foreign_mark)) {
        text.remove_suffix(foreign_mark.size());
        warn_of_foreign_value();
    }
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

// If the key stores data, the lock never becomes free. But the value can also be the token of another
// library, so a client warns only once.
void acquisition::warn_of_foreign_value() {
    if (options_.warn_after == never || !service_.note_foreign_value()) return;
    ctx_.loop().log(engine::log_level::warning,
                    "the lock " + target_->words() + " is held by " + std::string(unknown_owner));
}

// The reply to a request for the whole lease has arrived. If it took as long as the lease, another caller may
// have the lock by now.
result<done> acquisition::on_held(std::string_view fences, nanos sent_at) {
    fences_ = to_fences(fences, target_->locks.size());
    if (fences_.empty()) return wire::unexpected_reply(fences);
    deadline_ = deadline_of(sent_at, options_.lease);
    if (ctx_.loop().now() < deadline_) state_ = state::held;
    else request_again();
    return done{};
}

// ---- joining

void acquisition::register_waiter(lock_service& service) {
    finds_deadlocks_ = options_.find_deadlocks && service.waiters().access == key_access::any;
    channel_ = service.waiters().channel();
    messages_ = engine::async_queue::make(ctx_.loop());
    queue_entry_.emplace(service, messages_, target_->locks);
}

// The script that releases one of several locks hands over all of them, but declares only the keys of one.
bool acquisition::may_enter_queue(const waiter_registry& waiters) const noexcept {
    return target_->locks.size() == 1 || waiters.access == key_access::any;
}

engine::task<result<done>> acquisition::check_key_access(waiter_registry& waiters) {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    call_undeclared(ctx_, request->batch, target_->locks.front());
    auto reply = co_await ctx_.execute(std::move(request));
    if (reply && reply->integer != 1) co_return done{};  // unknown; the next request gets the server's error
    // If an ACL forbids the key, the scripts continue without it.
    if (reply || reply.error().code == errc::no_permission) {
        waiters.access = key_access::any;
    } else if (reply.error().code != errc::server_refused && !is_cross_slot(reply)) {
        co_return std::move(reply.error());
    } else if (waiters.access.exchange(key_access::only_declared) != key_access::only_declared) {
        ctx_.loop().log(engine::log_level::warning,
                        ctx_.server().name() +
                            " refuses keys that a script has not declared: deadlocks between callers are not "
                            "detected, and multi_lock polls instead of waiting in the queue");
    }
    co_return done{};
}

engine::task<result<done>> acquisition::join() {
    auto service = service_.start();
    if (!service) co_return std::move(service.error());
    auto& waiters = (*service)->waiters();
    // Even if the answer is known. Otherwise this caller would overtake those that still wait for theirs.
    auto checked = co_await check_key_access(waiters);
    if (!checked) co_return checked;
    if (!may_enter_queue(waiters)) {
        polls_ = true;
        state_ = state::polling;
        co_return done{};
    }
    register_waiter(**service);
    // Subscribe before entering the queue: a hand-over that is published earlier would be missed. When the
    // subscription starts, all registered waiters get the message "again". If it started before we
    // registered, send this message ourselves: it arrives after those of earlier callers, so we do not
    // overtake them.
    if (service_.listening() != nullptr) messages_->post("again");
    ctx_.set_timeout(never);
    auto subscribed = co_await ctx_.receive(messages_, std::min(time_left(), subscribe_timeout));
    if (!subscribed) co_return std::move(subscribed.error());
    while (messages_->has_messages()) messages_->take();  // "again", sent when the subscription started
    state_ = state::requesting;
    co_return done{};
}

// ---- polling

engine::task<result<done>> acquisition::poll() {
    if (until_warning() <= 0) co_return co_await warn();
    ctx_.set_timeout(never);
    auto slept = co_await ctx_.sleep(std::clamp<nanos>(time_left(), 0, poll_interval));
    state_ = state::requesting;
    co_return slept;
}

// ---- queued

// Messages are "again" and "handed" (waiter_registry.hpp).
engine::task<result<done>> acquisition::wait_for_message() {
    if (time_left() <= 0) {
        state_ = state::leaving;
        co_return done{};
    }
    if (until_warning() <= 0) co_return co_await warn();
    const nanos wait = std::min({time_left(), until_warning(), longest_silence});
    ctx_.set_timeout(never);
    auto received = co_await ctx_.receive(messages_, wait);
    if (!received) co_return std::move(received.error());
    if (!*received) {
        if (until_warning() > 0) request_again();
        co_return done{};
    }
    std::string message = std::move(**received);
    while (message == "again" && messages_->has_messages()) message = *messages_->take();
    if (message == "handed") state_ = state::claiming;
    else request_again();
    co_return done{};
}

engine::task<result<done>> acquisition::warn() {
    warned_ = true;
    ctx_.set_timeout(std::min(options_.round_trip, time_left()));
    const selection wanted{.max_holders = described_holders, .max_waiters = 0, .tokens = {token_}};
    const auto found = co_await inspect(ctx_, target_->locks, wanted);
    ctx_.restart_timeout(never);  // after a timeout, the caller continues to wait
    if (!found) co_return done{};
    for (const auto& lock : *found) {  // meanwhile, this caller may have got the lock
        if (std::ranges::any_of(lock.holders, [&](const holder_info& listed_holder) {
                return listed_holder.token == token_;
            }))
            co_return done{};
    }
    std::string text = "waiting for " + std::to_string(ctx_.elapsed() / second) + " s for ";
    for (const auto& lock : *found) text += (&lock == found->data() ? "" : ", ") + describe(lock);
    ctx_.loop().log(engine::log_level::warning, std::move(text));
    co_return done{};
}

// ---- claiming

engine::task<result<done>> acquisition::claim() {
    ctx_.set_timeout(options_.round_trip);
    auto request = ctx_.make_request();
    request->batch.policy = engine::resend::idempotent;
    request->batch.evalsha(scripts::claim, all_keys(target_->locks), token_, options_.lease / millisecond,
                           letter_of(target_->kind), channel_, waits_prefix(ctx_, target_->locks.front()));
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

// ---- the state machine

engine::task<result<done>> acquisition::step() {
    switch (state_) {
        case state::joining: return join();
        case state::polling: return poll();
        case state::queued: return wait_for_message();
        case state::claiming: return claim();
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
    auto lock = std::make_shared<held_lock>(target_, token_, fences_, deadline_, options_.lease);
    lock->client = &service_;
    lock->reports_loss = options_.report_loss;
    lock->acks = ctx_.acks();
    lock->holds = options_.holds;
    const bool renewing = options_.renew && options_.lease != no_lease;
    const bool watching = options_.report_loss && options_.lease != no_lease;
    if (!renewing && !watching) return acquire_result{std::move(lock), {}};
    auto service = service_.start();
    if (!service) {
        undo_.arm(ctx_.make_request());
        return std::move(service.error());
    }
    if (renewing && ctx_.inbox != nullptr) lock->acquired_by = ctx_.inbox->weak_from_this();
    const nanos renew_until = options_.max_hold == never ? never : ctx_.loop().now() + options_.max_hold;
    (*service)->leases().add(lock, renewing, renew_until);
    return acquire_result{std::move(lock), {}};
}

}  // namespace

engine::task<result<acquire_result>> acquire(engine::context& ctx, lock_service_handle& service,
                                             const std::shared_ptr<const target>& target,
                                             const acquire_options& options, const std::string& token) {
    acquisition attempt(ctx, service, target, options, token);
    auto ended = co_await attempt.run();
    co_return ended;
}

}  // namespace redislock::locks
