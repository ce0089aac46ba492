// The strategies for withdrawals, each in a file of its own.
//
// Arguments passed by reference must outlive the task.
#pragma once

#include "accounts/account.hpp"
#include "engine/context.hpp"
#include "engine/task.hpp"
#include "types/result.hpp"

namespace redislock::accounts {

using outcome = engine::task<result<receipt>>;

/// One script does everything. One round trip.
outcome withdraw_lua(engine::context& ctx, const settings& settings, const change& change);

/// The same script for any change. `action` appears in the history. With a `lock_token`, the script first
/// checks that this token holds the account's lock, and releases the lock at its end.
outcome change_by_script(engine::context& ctx, const settings& settings, const change& change, amount added,
                         std::string_view action, std::string_view lock_token = {});

/// Acquires the account's lock, then commits with a script that checks that the lock is still held. Two round
/// trips, plus the wait for a busy lock.
outcome withdraw_lock(engine::context& ctx, const settings& settings, const change& change);

/// Reads under WATCH and commits with MULTI ... EXEC. Repeats both after a conflict. Two round trips per
/// attempt.
outcome withdraw_watch(engine::context& ctx, const settings& settings, const change& change);

/// One command, which writes no history. If it does not withdraw, the script decides. One round trip, or two
/// if the account has reservations. Needs Redis 8.8.
outcome withdraw_increx(engine::context& ctx, const settings& settings, const change& change);

/// Reads, computes and writes: loses updates under contention. For comparison only.
outcome withdraw_naive(engine::context& ctx, const settings& settings, const change& change);
outcome deposit_naive(engine::context& ctx, const settings& settings, const change& change);

using withdraw_function = outcome (*)(engine::context&, const settings&, const change&);
/// The function that implements a strategy.
withdraw_function function_of(strategy value) noexcept;

}  // namespace redislock::accounts
