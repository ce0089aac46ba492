#include "types/error.hpp"

namespace redislock {

error outcome_unknown_error(std::string_view moment) {
    return {errc::outcome_unknown, "the connection was lost " + std::string(moment) +
                                       ": the change may or may not have been applied; an idempotency_key "
                                       "makes retrying safe"};
}

error with_cause(error failure, const std::string& last_loss) {
    const bool late = failure.code == errc::timed_out || is_unknown_outcome(failure.code);
    if (late && !last_loss.empty()) failure.message += " (" + last_loss + ")";
    return failure;
}

std::string_view to_string(errc code) noexcept {
    switch (code) {
        case errc::invalid_argument: return "invalid_argument";
        case errc::configuration: return "configuration";
        case errc::connection_failed: return "connection_failed";
        case errc::timed_out: return "timed_out";
        case errc::outcome_unknown: return "outcome_unknown";
        case errc::protocol: return "protocol";
        case errc::authentication: return "authentication";
        case errc::no_permission: return "no_permission";
        case errc::server_refused: return "server_refused";
        case errc::server_busy: return "server_busy";
        case errc::redirected: return "redirected";
        case errc::not_replicated: return "not_replicated";
        case errc::partly_applied: return "partly_applied";
        case errc::cross_slot: return "cross_slot";
        case errc::corrupt_balance: return "corrupt_balance";
        case errc::wrong_type: return "wrong_type";
        case errc::idempotency_mismatch: return "idempotency_mismatch";
        case errc::connection_lost: return "connection_lost";
        case errc::cancelled: return "cancelled";
        case errc::closed: return "closed";
    }
    return "unknown";
}

}  // namespace redislock
