#include "accounts/settle.hpp"

#include <string>

namespace redislock::accounts {
namespace {

// Results that do not show whether an earlier attempt was applied.
bool is_uncertain(status value) noexcept {
    return value == status::lock_busy || value == status::conflict || value == status::lock_lost;
}

bool is_certain(errc code) noexcept {
    return code == errc::idempotency_mismatch || code == errc::corrupt_balance || code == errc::wrong_type ||
           is_unknown_outcome(code);
}

}  // namespace

std::optional<error> find_doubt(const engine::context& ctx, const error& failure) {
    if (!ctx.in_doubt || is_certain(failure.code)) return std::nullopt;
    return error{errc::outcome_unknown,
                 "the reply to an earlier attempt was lost, and the next attempt failed (" + failure.message +
                     "): the change may or may not have been applied"};
}

std::optional<error> find_doubt(const engine::context& ctx, const receipt& receipt) {
    // No record would keep the earlier attempt of a refused order or refund from succeeding.
    const bool may_succeed = receipt.is_unstored_refusal && ctx.may_arrive_late();
    if (!may_succeed && (!ctx.in_doubt || !is_uncertain(receipt.status))) return std::nullopt;
    const char* advice =
        may_succeed
            ? ": the earlier attempt may still arrive and succeed, even after another refusal; ask outcome() "
              "later, and allow CLIENT KILL to prevent this"
            : ": the change may or may not have been applied; try again with the same idempotency key";
    return error{errc::outcome_unknown,
                 "the reply to an earlier attempt was lost, and the next attempt returned " +
                     std::string(to_string(receipt.status)) + advice};
}

}  // namespace redislock::accounts
