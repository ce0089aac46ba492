// The lock of an account, for the strategy `lock`: its token, its scripts, and what lost replies require.
#pragma once

#include <string>

#include "accounts/strategies/support/withdrawal.hpp"
#include "engine/operations/undo_guard.hpp"

namespace redislock::accounts {

/// If the lock may still be held when this object is destroyed, for example after an error or a cancellation,
/// it is released in the background. The arguments of the constructor must outlive this object.
class account_lock {
public:
    /// What a request for the lock has found.
    struct attempt {
        bool is_repetition = false;  ///< the idempotency key has a stored result
        engine::batch_replies replies;
    };

    account_lock(engine::context& ctx, const settings& settings, const change& change);

    const std::string key;
    const std::string token;  ///< random, so that it identifies this caller

    bool is_acquired() const noexcept { return is_acquired_; }
    /// Sends a request that begins with `SET key token NX`, with `GET key` and the reads appended.
    engine::task<result<attempt>> send_with_reads(engine::request_ptr request, const withdrawal& withdrawal);
    /// Calls commit_under_lock.lua. True: it has written and released the lock. False: it has done neither.
    engine::task<result<bool>> commit(const withdrawal& withdrawal, const decision& decision);
    /// Calls the ledger, which releases the lock if it was acquired.
    outcome ask_ledger(const withdrawal& withdrawal);
    /// Only releases the lock. Returns `refusal` even if this fails, because nothing was withdrawn.
    outcome release(receipt refusal);

private:
    struct unlock {
        const account_lock& lock;
        void operator()(engine::batch& batch) const;
    };

    engine::context& ctx_;
    const change& change_;
    engine::undo_guard<unlock> guard_;
    bool is_acquired_ = false;
};

}  // namespace redislock::accounts
