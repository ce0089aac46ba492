// Runs operations on one server in the thread of its caller. Starts no thread and blocks only in `wait`. Not
// thread-safe; see thread_driver.hpp.
//
// An exception in a callback, a timer or a flush means a bug or a lack of memory, and may leave the backend
// in any state. So the reactor restarts: all operations fail, and later ones use a new backend.
#pragma once

#include <exception>
#include <functional>
#include <memory>
#include <vector>

#include "engine/loop/loop.hpp"
#include "engine/operations/channel.hpp"
#include "engine/operations/connection_pool.hpp"
#include "engine/operations/inbox.hpp"
#include "engine/operations/operation.hpp"
#include "engine/operations/retry_lines.hpp"

namespace redislock::engine {

/// Creates the backend for the reactor's loop.
using backend_factory = std::function<result<std::unique_ptr<backend>>(loop&)>;

class reactor {
public:
    /// Keeps a copy of `factory`, for restarts.
    static result<std::unique_ptr<reactor>> make(const backend_factory& factory,
                                                 clock_source clock = monotonic_now);
    ~reactor();

    /// Starts an operation and runs it until its first wait. The next flush sends its requests.
    void submit(std::shared_ptr<operation> operation);
    /// Interrupts an operation. It finishes soon afterwards.
    void cancel(operation& operation, errc reason = errc::cancelled);
    /// With errc::closed, this also closes the inbox.
    void cancel_all(errc reason);

    /// A descriptor for any event loop. If it is readable, call `pump`.
    int fileno() const noexcept { return loop_.poller().fileno(); }
    /// Resumes ready operations and sends their requests.
    void flush();
    /// Call this after `cancel_all`: flushes until every operation has finished and sent its cleanup
    /// requests.
    void drain();
    /// Blocks until an event, a signal or the timeout. Other threads may call `submit` meanwhile, but no
    /// other function.
    void wait(nanos timeout) noexcept { loop_.wait(has_work() ? 0 : timeout); }
    /// Handles the events collected by `wait`.
    void turn();
    /// Calls flush, wait, turn and flush. With a timeout of 0, it does not block.
    void pump(nanos timeout);
    bool has_work() const noexcept { return !loop_.ready().empty() || !finished_.empty(); }

    /// The operations that have finished since the last call, in order.
    std::vector<std::shared_ptr<operation>> take_finished() noexcept { return std::exchange(finished_, {}); }
    /// The number of running operations, without guests (see inbox.hpp).
    std::size_t in_flight() const noexcept { return running_.size() - guests_; }
    /// Whether an operation from the inbox has not finished.
    bool has_guests() const noexcept { return guests_ > 0 || inbox_->has_operations(); }
    /// Whether a cleanup request, e.g. the release of a lock, is still unanswered.
    bool has_pending_cleanup() const noexcept { return loop_.requests().cleanups() > 0; }

    /// Calls `step`, and restarts if it throws. For code that keeps state about operations, outside the loop.
    template <class Step>
    void guard(Step step) noexcept {
        try {
            step();
        } catch (...) {
            restart(std::current_exception());
        }
    }
    /// Called during a restart, when all operations have failed. The callback must drop everything that
    /// refers to the backend, such as subscriptions.
    std::function<void(const error&)> on_restart;

    engine::loop& loop() noexcept { return loop_; }
    backend& server() noexcept { return *backend_; }
    engine::inbox& inbox() noexcept { return *inbox_; }
    connection_pool& connections() noexcept { return *connections_; }
    retry_lines& lines() noexcept { return *lines_; }

    void abandon_after_fork() noexcept { loop_.poller().abandon_after_fork(); }

private:
    reactor(backend_factory factory, clock_source clock) : factory_(std::move(factory)), loop_(clock) {}
    result<done> make_backend();
    void finish_completed();
    void move_to_finished(operation& operation);
    void restart(const std::exception_ptr& exception) noexcept;
    void fail_all(const error& reason);

    const backend_factory factory_;
    mutable engine::loop loop_;
    const std::shared_ptr<engine::inbox> inbox_ =
        std::make_shared<engine::inbox>(loop_.poller().wake_handle());
    std::size_t guests_ = 0;  // in `running_`
    std::unique_ptr<backend> backend_;
    std::unique_ptr<connection_pool> connections_;
    const std::shared_ptr<retry_lines> lines_ = std::make_shared<retry_lines>();
    std::vector<std::shared_ptr<operation>> running_;
    // Their coroutines have ended; they finish as soon as no coroutine runs.
    std::vector<operation*> completed_;
    std::vector<std::shared_ptr<operation>> finished_;  // for take_finished
};

}  // namespace redislock::engine
