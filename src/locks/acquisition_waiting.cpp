// The steps of an acquisition in which the caller prepares to wait for a busy lock, and waits.
#include <algorithm>
#include <utility>

#include "locks/acquisition.hpp"
#include "locks/calls.hpp"
#include "locks/listing.hpp"

namespace redislock::locks {
namespace {

// A waiter that gets no message for this long repeats its request. A refresh replaces a lost message much
// earlier, but only for waiters that are still in the queue.
constexpr nanos longest_silence = 20 * second;
constexpr nanos subscribe_timeout = 1 * second;
constexpr nanos poll_interval = 50 * millisecond;  // of a caller that cannot enter the queue

}  // namespace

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
        if (std::any_of(lock.holders.begin(), lock.holders.end(),
                        [&](const holder_info& each) { return each.token == token_; }))
            co_return done{};
    }
    std::string text = "waiting for " + std::to_string(ctx_.elapsed() / second) + " s for ";
    for (const auto& each : *found) text += (&each == found->data() ? "" : ", ") + describe(each);
    ctx_.loop().log(engine::log_level::warning, std::move(text));
    co_return done{};
}

}  // namespace redislock::locks
