// Calls the scripts that handle only the usual case of a change: withdraw_lua.lua, and commit_under_lock.lua.
// In other cases, they change nothing, and the caller asks the ledger.
#pragma once

#include <string_view>

#include "accounts/account.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::accounts {

/// Appends the call of withdraw_lua.lua to a batch, and sets the resend policy. `added` is negative for a
/// withdrawal.
void add_short_path(engine::batch& batch, const settings& settings, const change& change, amount added,
                    std::string_view action);

/// Sends the call of such a script for the account with these keys, which must outlive the task.
engine::task<result<wire::reply>> send_short_path(engine::context& ctx, engine::request_ptr call,
                                                  const account_keys& keys);

/// Whether the script has left the request to the ledger.
inline bool asks_ledger(const wire::reply& reply) { return reply.text == "ask_ledger"; }

}  // namespace redislock::accounts
