// Acquires a lock, or waits for it in its queue.
//
// The protocol is implemented by the Lua files in scripts/; begin with shared/keys.lua. It follows Redis's
// advice on locks (https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/) and adds a
// queue, direct hand-over and fencing tokens (M. Kleppmann, "How to do distributed locking", 2016).
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "locks/held_lock.hpp"
#include "locks/lock_service_handle.hpp"
#include "locks/target.hpp"

namespace redislock::locks {

struct acquire_options {
    nanos lease = no_lease;
    nanos wait = 0;            ///< how long to wait for a busy lock; `never`: without limit
    nanos warn_after = never;  ///< log a warning if the caller has waited this long
    nanos round_trip = 0;      ///< timeout of each request
    bool barging = false;      ///< may acquire a free lock before the callers in the queue
    bool find_deadlocks = true;
    bool renew = false;
    nanos max_hold = never;                ///< how long the lease is renewed
    bool report_loss = false;              ///< if the lock is lost, `next_loss` returns it
    std::shared_ptr<hold_counters> holds;  ///< may be null
};

/// A member of a deadlock: an owner, the lock it waits for, and the server's time when it began to wait.
struct blocked_owner {
    std::string owner;
    std::string lock;
    std::int64_t since_ms = 0;
};

/// The lock, or null if it was busy. With a deadlock, `cycle` is not empty.
struct acquire_result {
    std::shared_ptr<held_lock> held;
    std::vector<blocked_owner> cycle;
};

/// Returns a lock only after the server has granted its whole lease, and only if this lease has not ended.
///
/// `token` identifies the attempt on the server and must be unique. Arguments passed by reference must
/// outlive the task.
engine::task<result<acquire_result>> acquire(engine::context& ctx, lock_service_handle& service,
                                             const std::shared_ptr<const target>& target,
                                             const acquire_options& options, const std::string& token);

}  // namespace redislock::locks
