// Every change of a budget ends in `settle`, so that no caller takes a doubtful result for a refusal.
#pragma once

#include <concepts>
#include <optional>
#include <utility>

#include "accounts/account.hpp"
#include "engine/operations/context.hpp"

namespace redislock::accounts {

/// The error if the reply to an earlier attempt was lost, and the final result does not show whether that
/// attempt was applied.
std::optional<error> find_doubt(const engine::context& ctx, const receipt& receipt);
std::optional<error> find_doubt(const engine::context& ctx, const error& failure);

/// Completes the result of a change: sets `elapsed`, and replaces uncertain results by outcome_unknown.
template <std::derived_from<receipt> Receipt>
result<Receipt> settle(const engine::context& ctx, result<Receipt> change_result) {
    auto doubt = change_result ? find_doubt(ctx, *change_result) : find_doubt(ctx, change_result.error());
    if (doubt) return std::move(*doubt);
    if (change_result) change_result->elapsed = ctx.elapsed();
    return change_result;
}

}  // namespace redislock::accounts
