#include "engine/connections/missing_replies.hpp"

#include <algorithm>

namespace redislock::engine {
namespace {

constexpr nanos max_silence_before_check = 5 * second;
constexpr nanos liveness_check_interval = 1 * second;
// The longest pause between two replies of a server that is catching up after a stall.
constexpr nanos max_catch_up_pause = 100 * millisecond;

// A quarter of the time that the caller has, so that the request can be repeated if the connection is lost.
nanos silence_before_check(const pending_request& request) noexcept {
    if (request.is_wait()) return request.options.may_take + min_silence_before_check;
    return std::clamp((request.options.deadline - request.delivery.sent_at) / 4, min_silence_before_check,
                      max_silence_before_check);
}

// `never` if no request is in flight.
nanos silent_since(const silence_facts& facts) noexcept {
    return std::max(facts.last_active_at, unanswered_since(facts.in_flight));
}

bool has_caller(const request_ptr& request) noexcept {
    return request->listener != nullptr && request->listener->has_caller();
}

// Whether the server should run this request even if nobody waits for it. Requests for locks have the policy
// `idempotent`. Changes with a key or id, such as `confirm`, have the policy `recorded`.
bool should_arrive(const request_ptr& request) noexcept {
    const resend policy = request->batch.policy;
    return request->options.cleanup || policy == resend::idempotent || policy == resend::recorded;
}

}  // namespace

nanos first_silence_check_at(const pending_request& request, bool can_fail_over) noexcept {
    const bool checks_early = can_fail_over && !request.is_wait();
    return request.delivery.sent_at +
           (checks_early ? min_silence_before_check : silence_before_check(request));
}

bool is_reply_overdue(const silence_facts& facts) noexcept {
    return !facts.in_flight.empty() && facts.now - silent_since(facts) >= min_silence_before_check;
}

// A lost connection is closed, and then the outcome of requests that cannot be repeated is unknown. So such
// requests get as much time as possible: if any is in flight, the longest `silence_before_check` among them
// counts. Otherwise, the shortest among all requests counts.
nanos may_be_lost_at(const silence_facts& facts) noexcept {
    if (facts.in_flight.empty()) return never;
    nanos shortest = facts.guests_delay_others ? min_silence_before_check : never;
    nanos longest_of_changes = 0;
    const bool holds_others_back = abandoned_change_sent_at(facts.in_flight) != never;
    for (const auto& request : facts.in_flight) {
        // If the server has not answered a repeated request either, this request may just be slow, so it
        // causes no check. There are two exceptions: the duration of WAIT is known, and an abandoned change
        // holds back requests on other connections, which cannot wait so long.
        const bool may_take_long = request->delivery.in_doubt && !request->is_wait() && !holds_others_back;
        if (request->listener == nullptr || may_take_long) continue;
        const nanos silence = silence_before_check(*request);
        if (request->batch.policy == resend::never)
            longest_of_changes = std::max(longest_of_changes, silence);
        else shortest = std::min(shortest, silence);
    }
    const nanos silence = longest_of_changes > 0 ? longest_of_changes : shortest;
    return silence == never ? never : silent_since(facts) + silence;
}

silence_verdict judge_silence(const silence_facts& facts, bool can_fail_over) noexcept {
    const nanos lost_at = may_be_lost_at(facts);
    if (lost_at == never) return {};
    silence_verdict verdict;
    verdict.checks_liveness = lost_at <= facts.now;
    verdict.judge_again_at = verdict.checks_liveness ? facts.now + liveness_check_interval : lost_at;
    if (can_fail_over && !facts.in_flight.front()->is_wait()) {
        // Find out about a new master long before the callers' timeouts.
        verdict.asks_for_master = is_reply_overdue(facts);
        verdict.judge_again_at = std::min(verdict.judge_again_at, facts.now + min_silence_before_check);
    }
    return verdict;
}

// Callers that wait keep a retired connection open. Each caller has a timeout, so the connection is closed
// eventually. The client's own requests, such as WAIT, have no timeout, and `may_be_lost_at` may ignore them
// once they were repeated. So such a repeated request does not count here, and is sent again on the next
// connection.
bool has_waiters(const requests_in_flight& in_flight) noexcept {
    return std::ranges::any_of(in_flight, [](const request_ptr& request) {
        const bool could_wait_forever = request->delivery.in_doubt && request->options.deadline == never;
        return request->listener != nullptr && !could_wait_forever;
    });
}

nanos abandoned_change_sent_at(const requests_in_flight& in_flight) noexcept {
    for (const auto& request : in_flight) {
        if (request->delivery.abandoned && request->is_change()) return request->delivery.sent_at;
    }
    return never;
}

bool must_close_for_abandoned_change(const abandonment_facts& facts) noexcept {
    const nanos sent_at = abandoned_change_sent_at(facts.in_flight);
    if (sent_at == never || std::ranges::any_of(facts.in_flight, has_caller)) return false;
    const bool is_overdue = facts.retired || facts.now - sent_at >= min_silence_before_check;
    const bool is_catching_up = facts.now - facts.last_reply_at < max_catch_up_pause;
    if (!is_overdue || is_catching_up) return false;
    // Closing resets the connection, and then a stalled server runs only some of the waiting requests. The
    // server could miss a confirmation, or grant a lock and miss its release.
    return facts.delays_others || std::ranges::none_of(facts.in_flight, should_arrive);
}

}  // namespace redislock::engine
