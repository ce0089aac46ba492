// Helpers for calling the Lua scripts of locks.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "locks/target.hpp"

namespace redislock::locks {

/// The seven keys of each lock, in the order of KEYS. Views into `locks`.
std::vector<std::string_view> all_keys(std::span<const lock_keys> locks);

/// The prefix of the keys that store who waits for whom (owner.lua). Empty for the default, which all locks
/// without a prefix share. In a cluster, the keys must be in the hash slot of the lock.
std::string waits_prefix(const engine::context& ctx, const lock_keys& lock);

/// Adds a call of undeclared.lua.
void call_undeclared(const engine::context& ctx, engine::batch& batch, const lock_keys& lock);

/// Adds a call of release.lua, which also removes the token from the queue.
void call_release(const engine::context& ctx, engine::batch& batch, const target& target,
                  std::string_view token);

/// How long to wait after the reply BUSY: a long script blocks the server, which refuses all other requests.
inline constexpr nanos busy_pause = 50 * millisecond;

struct release_reply {
    bool held;      ///< the token held all locks
    bool repeated;  ///< the request was sent twice, so the first one may have released them
};

/// Calls release.lua. Repeats the call while the server is busy.
engine::task<result<release_reply>> send_release(engine::context& ctx, const target& target,
                                                 const std::string& token);

/// Reads "FENCE[,FENCE...]", one for each lock. The result is empty if the text is anything else.
std::vector<std::int64_t> to_fences(std::string_view text, std::size_t locks);

/// The error if a lock is held as one of another kind, or its key stores other data. `found` is "KIND INDEX"
/// from the reply of acquire.lua.
error kind_error(const target& target, std::string_view found);

/// If an ACL has forbidden a key of these locks, adds to the error which rule allows all of their keys.
error with_acl_rule(error refusal, std::span<const lock_keys> locks);

/// Whether a script was not called because its keys are in different hash slots of a cluster.
template <class T>
bool is_cross_slot(const result<T>& outcome) {
    return !outcome && outcome.error().code == errc::cross_slot;
}

/// The integer at the beginning of a text, or 0.
std::int64_t to_number(std::string_view text) noexcept;

}  // namespace redislock::locks
