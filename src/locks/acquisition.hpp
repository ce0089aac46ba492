// The state machine behind `acquire`. acquire.cpp has the steps that send requests for the lock, and
// acquisition_waiting.cpp those in which the caller waits.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "engine/operations/undo_guard.hpp"
#include "locks/acquire.hpp"

namespace redislock::locks {

/// The state of one attempt to acquire a lock. `acquisition::step` acts on each state and chooses the next
/// one:
///
///     requesting -> held | storing | joining | polling | queued | requesting | leaving | deadlock |
///                   not_acquired
///     joining    -> requesting | polling
///     polling    -> requesting
///     queued     -> claiming | requesting | leaving
///     claiming   -> held | storing | requesting | leaving
///     storing    -> held | requesting | leaving
///     leaving    -> not_acquired
///
/// The only way to `held` is `on_granted`: the server has granted the whole lease, and it has not ended.
enum class acquisition_state : std::uint8_t {
    requesting,  ///< ask for the lock; if it is busy, a registered waiter enters the queue
    joining,     ///< the lock is busy: subscribe to messages before entering the queue
    polling,     ///< on this server, a caller that wants several locks cannot enter their queues: pause
    queued,      ///< wait for a message
    claiming,    ///< the lock was handed over with a short lease: ask for the full one
    storing,     ///< held with a generated token: replace it by the one that the caller chose
    leaving,     ///< the timeout expired: leave the queue
    // Final states:
    held,
    deadlock,
    not_acquired,
};

class acquisition {
public:
    acquisition(engine::context& ctx, lock_service_handle& service,
                const std::shared_ptr<const target>& target, const acquire_options& options,
                const std::string& token)
        : ctx_(ctx),
          service_(service),
          target_(target),
          options_(options),
          token_(token),
          undo_(ctx, undo_timeout, undo{*this}) {}

    engine::task<result<acquire_result>> run();

private:
    using state = acquisition_state;
    static constexpr nanos undo_timeout = 30 * second;

    struct undo {
        const acquisition& self;
        void operator()(engine::batch& batch) const { self.add_undo(batch); }
    };

    engine::task<result<done>> step();
    engine::task<result<done>> request();
    engine::task<result<done>> warn();
    engine::task<result<done>> join();
    engine::task<result<done>> check_key_access(waiter_registry& waiters);
    engine::task<result<done>> poll();
    engine::task<result<done>> wait_for_message();
    engine::task<result<done>> claim();
    engine::task<result<done>> store_token();
    engine::task<result<done>> leave();

    void add_undo(engine::batch& batch) const;
    void register_waiter(lock_service& service);
    result<done> on_reply(const wire::reply& reply, nanos sent_at);
    result<done> on_held(std::string_view fences, nanos sent_at);
    void on_granted(nanos sent_at, state next) noexcept;
    /// Whether an earlier request may have entered the queue or acquired the lock.
    bool is_known_to_server() const noexcept { return queue_entry_ || !fences_.empty(); }
    void request_again() noexcept { state_ = time_left() > 0 ? state::requesting : state::leaving; }
    bool may_enter_queue(const waiter_registry& waiters) const noexcept;
    result<acquire_result> finish();
    nanos time_left() const noexcept {
        return options_.wait == never ? never : options_.wait - ctx_.elapsed();
    }
    nanos until_warning() const noexcept {
        return warned_ || options_.warn_after == never ? never : options_.warn_after - ctx_.elapsed();
    }

    engine::context& ctx_;
    lock_service_handle& service_;
    const std::shared_ptr<const target>& target_;
    const acquire_options& options_;
    const std::string& token_;
    state state_ = state::requesting;

    // While the lock is held:
    std::vector<std::int64_t> fences_;
    nanos deadline_ = 0;  // the lease cannot end earlier
    // Until then, the lock may store the token that the caller chose, so undo releases this token, too.
    nanos stored_until_ = 0;

    // While the caller waits:
    std::string channel_;
    std::shared_ptr<engine::async_queue> messages_;
    std::string ticket_ = "0";  // the server's time (us) at which the caller entered the queue
    bool warned_ = false;
    bool finds_deadlocks_ = false;
    bool polls_ = false;

    engine::undo_guard<undo> undo_;
    std::optional<queue_entry> queue_entry_;
    std::vector<blocked_owner> cycle_;
};

}  // namespace redislock::locks
