// The rules for a connection on which replies are missing: when it may be lost, and when it is closed because
// of an abandoned change. These functions read no clock and change nothing.
#pragma once

#include <deque>

#include "engine/loop/pending_request.hpp"
#include "types/clock.hpp"

namespace redislock::engine {

/// The unanswered requests of a connection, the oldest first.
using requests_in_flight = std::deque<request_ptr>;

/// No reply is overdue earlier. TCP repeats a lost packet after 200 ms.
inline constexpr nanos min_silence_before_check = 250 * millisecond;

/// When the oldest request was sent; `never` if there is none.
inline nanos unanswered_since(const requests_in_flight& in_flight) noexcept {
    return in_flight.empty() ? never : in_flight.front()->delivery.sent_at;
}

// ---- Silence

struct silence_facts {
    const requests_in_flight& in_flight;
    nanos now = 0;
    nanos last_active_at = 0;          ///< see `polled_transport::last_active_at`
    bool guests_delay_others = false;  ///< see `connection::replace_if_lost`
};

struct silence_verdict {
    bool checks_liveness = false;  ///< the connection may be lost
    bool asks_for_master = false;  ///< another server may have taken over
    nanos judge_again_at = never;
};

/// When to call `judge_silence` first for a request that has just been sent.
nanos first_silence_check_at(const pending_request& request, bool can_fail_over) noexcept;
/// Whether a request has waited for `min_silence_before_check` without any activity of the server.
bool is_reply_overdue(const silence_facts& facts) noexcept;
/// From when on the connection may be lost; `never` if nobody waits.
nanos may_be_lost_at(const silence_facts& facts) noexcept;
silence_verdict judge_silence(const silence_facts& facts, bool can_fail_over) noexcept;
/// Whether a retired connection stays open for its missing replies.
bool has_waiters(const requests_in_flight& in_flight) noexcept;

// ---- Abandoned changes: their callers have timed out or were cancelled

struct abandonment_facts {
    const requests_in_flight& in_flight;
    nanos now = 0;
    nanos last_reply_at = 0;
    bool retired = false;
    bool delays_others = false;  ///< another connection is ready and has something to send
};

/// When the oldest abandoned change was sent; `never` if there is none.
nanos abandoned_change_sent_at(const requests_in_flight& in_flight) noexcept;
/// Whether to close the connection, so that TCP stops sending an abandoned change: its reply is overdue, no
/// caller waits here, and no replies are arriving. Without `delays_others`, an unanswered change with an
/// idempotency key or a request for a lock keeps the connection open.
bool must_close_for_abandoned_change(const abandonment_facts& facts) noexcept;

}  // namespace redislock::engine
