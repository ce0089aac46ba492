// The protocol of the lock strategy: acquire the lock, read, and commit with a script
// that first checks the lock's token. So a holder that was paused until after the end of its lease changes
// nothing.
#pragma once

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "engine/context.hpp"
#include "engine/task.hpp"
#include "protocols/scripts.hpp"
#include "protocols/undo_guard.hpp"
#include "types/random.hpp"
#include "wire/server_error.hpp"

namespace redislock::protocols {

struct lock_options {
    const std::string& key;
    nanos wait;  ///< how long to wait for a busy lock
    nanos lease;
};

/// Reads a result again that was recorded earlier, and waits until the replicas have acknowledged it.
template <class Work>
engine::task<result<engine::batch_replies>> read_replicated(engine::context& ctx, Work& work) {
    auto request = ctx.make_request();
    request->batch.policy = engine::resend::idempotent;  // reads do not wait for replicas
    work.read(request->batch.commands);
    auto replies = co_await ctx.send(std::move(request));
    co_return replies;
}

/// Acquires the lock, runs `work` under it, and releases it. Returns a `Receipt`.
///
/// `Work` has these members:
///
///     void read(wire::commands& out);
///         Appends read commands, which are sent together with the request for the lock.
///     std::optional<result<Receipt>> on_read(const engine::batch_replies& replies, std::size_t first);
///         Receives the replies to these commands, starting at index `first`. A result ends the operation.
///     void commit(engine::batch& out, std::string_view token);
///         Appends the call of a script that checks the token, commits and releases the lock.
///     result<Receipt> on_commit(const wire::reply& reply);
///     Receipt busy();
///         The receipt if the lock stayed busy until the timeout.
///
/// Objects that `work` refers to must outlive the task.
template <class Receipt, class Work>
engine::task<result<Receipt>> under_lock(engine::context& ctx, lock_options lock, Work work) {
    constexpr nanos min_backoff = 1 * millisecond;
    constexpr nanos max_backoff = 32 * millisecond;
    constexpr std::size_t holder = 1;  // index of the reply to GET

    const std::string token = random_token();
    undo_guard guard(ctx, lock.lease, [&lock, &token](engine::batch& batch) {
        batch.policy = engine::resend::idempotent;
        batch.evalsha(scripts::release, std::array<std::string_view, 1>{lock.key}, token);
    });
    std::uint32_t attempts = 0;
    for (;;) {
        auto request = ctx.make_request(engine::resend::idempotent, "SET", lock.key, token, "NX", "PX",
                                        lock.lease / millisecond);
        // A repeated SET fails even if the first one acquired the lock, so the reply to GET decides.
        request->batch.commands.add("GET", lock.key);
        work.read(request->batch.commands);
        request->options.needs_acks = false;  // the change must be replicated, but not the lock
        guard.arm(request);                   // from now on we may hold the lock, even if the reply is lost
        auto replies = co_await ctx.send(request);
        ++attempts;
        if (!replies) {
            // If the request was never sent, there is nothing to undo, and an undo request would only repeat
            // a failed connection attempt.
            if (request->delivery.sent_on == 0) guard.disarm();
            co_return std::move(replies.error());
        }
        for (std::size_t i = 0; i <= holder; ++i) {
            if ((*replies)[i].is_failure()) co_return wire::to_error((*replies)[i]);
        }
        if (auto ended = work.on_read(*replies, holder + 1)) {
            if (ctx.acks() == 0) co_return std::move(*ended);
            auto confirmed = co_await read_replicated(ctx, work);
            if (!confirmed) co_return std::move(confirmed.error());
            if (auto same = work.on_read(*confirmed, 0)) co_return std::move(*same);
        }
        if ((*replies)[holder].text == token) break;
        guard.disarm();
        const nanos left = lock.wait - ctx.elapsed();
        if (left <= 0) {
            Receipt busy = work.busy();
            busy.attempts = attempts;
            co_return busy;
        }
        const nanos pause = std::min(left, ctx.loop().backoff(attempts - 1, min_backoff, max_backoff));
        auto slept = co_await ctx.sleep(pause);
        if (!slept) co_return std::move(slept.error());
    }

    auto request = ctx.make_request();
    work.commit(request->batch, token);
    auto replies = co_await ctx.send(std::move(request));
    if (!replies) co_return std::move(replies.error());
    result<Receipt> ended = work.on_commit((*replies)[0]);
    if (ended) {
        guard.disarm();  // the script released the lock, or it was already lost
        ended->attempts = attempts;
    }
    co_return ended;
}

}  // namespace redislock::protocols
