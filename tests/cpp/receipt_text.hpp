// The text forms of the results of accounts, for tests.
#pragma once

#include <cstddef>
#include <string>

#include "accounts/budgets.hpp"

namespace redislock::accounts {

/// "ok 97", "=ok 97" for a replayed result, or "ok 97 created".
inline std::string to_text(const receipt& receipt) {
    std::string text = receipt.replayed ? "=" : "";
    text += to_string(receipt.status);
    if (receipt.balance) text += " " + std::to_string(*receipt.balance);
    if (receipt.created) text += " created";
    return text;
}

/// "ok 70 130 moved -3 3", "insufficient - 10 by 1": the budget with index 1 refused; or "partial 0 confirmed
/// 50 lacks 5".
inline std::string to_text(const budget_receipt& receipt) {
    std::string text = to_text(static_cast<const accounts::receipt&>(receipt));
    for (const auto& balance : receipt.balances) text += " " + (balance ? std::to_string(*balance) : "-");
    if (receipt.state != request_state::none)
        text.append(" ").append(request_state_names[static_cast<std::size_t>(receipt.state)]);
    else if (!receipt.amounts.empty()) text += " moved";
    for (const auto each : receipt.amounts) text += " " + std::to_string(each);
    for (const auto each : receipt.shortfalls) text += " lacks " + std::to_string(each);
    if (receipt.refused_by) text += " by " + std::to_string(*receipt.refused_by);
    return text;
}

}  // namespace redislock::accounts
