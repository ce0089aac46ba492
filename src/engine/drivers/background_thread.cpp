#include "engine/drivers/background_thread.hpp"

#include <pthread.h>
#include <signal.h>  // NOLINT(modernize-deprecated-headers): pthread_sigmask is not in <csignal>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "wire/transport.hpp"

namespace redislock::engine {
namespace {

constexpr nanos exit_timeout = second;                // for urgent work at the end of the process
constexpr nanos closed_client_timeout = 60 * second;  // for the cleanup requests of a closed client
constexpr nanos pause_without_poller = 10 * millisecond;

class signals_blocked {
public:
    signals_blocked() noexcept {
        sigset_t all;
        sigfillset(&all);
        pthread_sigmask(SIG_BLOCK, &all, &before_);
    }
    signals_blocked(const signals_blocked&) = delete;
    signals_blocked& operator=(const signals_blocked&) = delete;
    ~signals_blocked() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }

private:
    sigset_t before_{};
};

// An exception would end the process. Reactors handle their own exceptions, so only a lack of memory can
// cause one here.
template <class Step>
void ignore_exceptions(Step step) noexcept {
    try {
        step();
    } catch (...) {  // NOLINT(bugprone-empty-catch): the next turn tries again
    }
}

class background_thread {
public:
    background_thread() {
        const signals_blocked blocked;  // the new thread inherits the mask, so other threads get the signals
        thread_ = std::thread([this] { run(); });
    }
    ~background_thread() = delete;  // leaked after stop(), because other threads may refer to its work

    void add(std::unique_ptr<background_work> work);
    void stop();
    void finish_late_work();

    std::mutex& mutex() noexcept { return mutex_; }
    void abandon_after_fork() noexcept;

private:
    // Lets the thread's poller wait for the poller of the work.
    struct polled_work final : pollable {
        explicit polled_work(std::unique_ptr<background_work> own_work) : work(std::move(own_work)) {}
        void on_event(bool /*readable*/, bool /*writable*/) override {}
        std::unique_ptr<background_work> work;
        poller::token token = 0;
    };

    void run();
    void work_until_stopped();
    void take_new();
    void delete_ended();
    /// How long the thread may still wait for events; 0: it ends now.
    nanos time_left();

    engine::poller poller_;
    std::atomic<bool> may_take_over_ = false;  // the thread has ended, and no other thread does its work
    nanos late_time_left_ = exit_timeout;      // used by the thread that has taken over

    std::mutex mutex_;                                   // guards all members below; locked during a fork
    std::vector<std::unique_ptr<polled_work>> running_;  // changed only by the thread
    std::vector<std::unique_ptr<background_work>> new_;
    nanos stop_at_ = never;
    std::thread thread_;
};

std::atomic<background_thread*> current = nullptr;
std::atomic<bool> stopped = false;
std::mutex start_mutex;

void before_fork() {
    start_mutex.lock();
    if (auto* thread = current.load()) thread->mutex().lock();
}
void after_fork_in_parent() {
    if (auto* thread = current.load()) thread->mutex().unlock();
    start_mutex.unlock();
}
void after_fork_in_child() {
    if (auto* thread = current.exchange(nullptr)) {
        thread->mutex().unlock();
        thread->abandon_after_fork();  // never deleted: its native thread does not exist in the child
    }
    start_mutex.unlock();
}

const int atfork_error = pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);

result<background_thread*> get_or_start_thread() {
    const std::scoped_lock lock(start_mutex);
    if (stopped) return {errc::closed, "the process is exiting"};
    if (auto* found = current.load()) return found;
    if (atfork_error != 0) return {errc::configuration, "out of memory in pthread_atfork"};
    try {
        current = new background_thread;  // NOLINT(cppcoreguidelines-owning-memory)
    } catch (const std::system_error& failure) {
        return wire::connection_error(std::string("the background thread cannot start: ") + failure.what());
    }
    return current.load();
}

void background_thread::add(std::unique_ptr<background_work> work) {
    {
        const std::scoped_lock lock(mutex_);
        new_.push_back(std::move(work));
    }
    poller_.wake_handle()->wake();
}

void background_thread::take_new() {
    const std::scoped_lock lock(mutex_);
    for (auto& new_work : std::exchange(new_, {})) {
        auto& added = *running_.emplace_back(std::make_unique<polled_work>(std::move(new_work)));
        if (const poller* own_poller = added.work->poller()) added.token = poller_.add(*own_poller, added);
    }
}

void background_thread::delete_ended() {
    std::vector<std::unique_ptr<polled_work>> ended;  // deleted without the mutex
    const std::scoped_lock lock(mutex_);
    for (auto& running_work : running_) {
        if (!running_work->work->has_ended()) continue;
        if (const poller* own_poller = running_work->work->poller())
            poller_.remove(running_work->token, own_poller->fileno());
        ended.push_back(std::move(running_work));
    }
    std::erase(running_, nullptr);
}

nanos background_thread::time_left() {
    const std::scoped_lock lock(mutex_);
    if (stop_at_ == never) return never;
    const bool urgent = std::ranges::any_of(
        running_, [](const auto& running_work) { return running_work->work->is_urgent(); });
    return urgent || !new_.empty() ? std::max<nanos>(stop_at_ - monotonic_now(), 0) : 0;
}

void background_thread::run() {
#ifdef __linux__
    pthread_setname_np(pthread_self(), "redislock");
#endif
    work_until_stopped();
}

void background_thread::work_until_stopped() {
    while (const nanos timeout = time_left()) {
        const auto has_poller = [](const auto& running) { return running->work->poller() != nullptr; };
        poller_.wait(std::ranges::all_of(running_, has_poller) ? timeout
                                                               : std::min(timeout, pause_without_poller));
        poller_.dispatch();
        ignore_exceptions([this] { take_new(); });
        for (const auto& running : running_) ignore_exceptions([&] { running->work->run(); });
        ignore_exceptions([this] { delete_ended(); });
    }
}

void background_thread::stop() {
    {
        const std::scoped_lock lock(mutex_);
        stop_at_ = monotonic_now() + exit_timeout;
    }
    poller_.wake_handle()->wake();
    if (!thread_.joinable()) return;
    thread_.join();
    may_take_over_ = true;
}

void background_thread::finish_late_work() {
    if (!may_take_over_.exchange(false)) return;
    const nanos deadline = monotonic_now() + late_time_left_;
    {
        const std::scoped_lock lock(mutex_);
        stop_at_ = deadline;
    }
    work_until_stopped();
    late_time_left_ = deadline - monotonic_now();
    may_take_over_ = true;
}

void background_thread::abandon_after_fork() noexcept {
    poller_.abandon_after_fork();
    for (const auto& running_work : running_) running_work->work->abandon_after_fork();
    for (const auto& new_work : new_) new_work->abandon_after_fork();
}

class last_requests final : public background_work, private timer {
public:
    explicit last_requests(std::unique_ptr<reactor> own_reactor) : reactor_(std::move(own_reactor)) {
        reactor_->loop().timers().arm(*this, monotonic_now() + closed_client_timeout);
    }

    const engine::poller* poller() const noexcept override { return &reactor_->loop().poller(); }
    void run() override {
        do {
            reactor_->pump(0);
            [[maybe_unused]] const auto dropped = reactor_->take_finished();
        } while (reactor_->has_work());
    }
    bool is_urgent() const noexcept override { return reactor_->has_pending_cleanup(); }
    bool has_ended() const noexcept override { return timed_out_ || !reactor_->has_pending_cleanup(); }
    void abandon_after_fork() noexcept override { reactor_->abandon_after_fork(); }

private:
    void on_timer() override { timed_out_ = true; }

    std::unique_ptr<reactor> reactor_;
    bool timed_out_ = false;
};

}  // namespace

result<done> run_in_background(std::unique_ptr<background_work> work) {
    auto thread = get_or_start_thread();
    if (!thread) return std::move(thread.error());
    (*thread)->add(std::move(work));
    return done{};
}

void finish_in_background(std::unique_ptr<reactor> reactor) {
    if (!reactor || !reactor->has_pending_cleanup()) return;
    // If the process is exiting, this deletes the reactor. What was written still reaches the server.
    [[maybe_unused]] const auto passed =
        run_in_background(std::make_unique<last_requests>(std::move(reactor)));
}

void stop_background_thread() {
    stopped = true;
    background_thread* thread = nullptr;
    {
        const std::scoped_lock lock(start_mutex);
        thread = current.load();
    }
    if (thread != nullptr) thread->stop();
}

void finish_late_work() {
    if (auto* thread = current.load()) thread->finish_late_work();
}

}  // namespace redislock::engine
