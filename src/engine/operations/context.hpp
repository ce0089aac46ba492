// The interface of a running operation to the engine: send a batch and await its replies, get an exclusive
// connection, sleep, receive messages. Every wait ends when the operation times out or is cancelled, so
// strategies need no code for that.
#pragma once

#include <coroutine>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "engine/loop/async_queue.hpp"
#include "engine/loop/intent.hpp"
#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "engine/operations/channel.hpp"
#include "engine/operations/connection_pool.hpp"
#include "types/result.hpp"

namespace redislock::engine {

class context;
class inbox;
class retry_lines;

/// Base of the awaitables below. Lives in the frame of the suspended coroutine.
class wait {
public:
    wait(const wait&) = delete;
    wait& operator=(const wait&) = delete;
    bool await_ready() const noexcept { return false; }

protected:
    explicit wait(context& ctx) noexcept : ctx_(ctx) {}
    ~wait();
    /// Returns false if the operation was already interrupted. Then this wait has ended.
    bool suspend(std::coroutine_handle<> handle);
    /// Puts the coroutine into the ready queue.
    void resume();

    context& ctx_;
    std::optional<errc> interrupted_;  // why the wait ended early, if it did

private:
    friend class context;
    /// Ends the wait, because the operation timed out or was cancelled.
    virtual void interrupt(errc reason) = 0;
    virtual void fail_if_down() {}
    std::coroutine_handle<> handle_;
};

/// The replies to a batch.
class batch_replies {
public:
    explicit batch_replies(request_ptr request) noexcept : request_(std::move(request)) {}
    const wire::reply& operator[](std::size_t index) const { return request_->replies[index]; }
    wire::reply& operator[](std::size_t index) { return request_->replies[index]; }
    std::size_t size() const noexcept { return request_->replies.size(); }
    resend policy() const noexcept { return request_->batch.policy; }
    /// The first error reply, or null.
    const wire::reply* failure() const noexcept;

private:
    request_ptr request_;
};

/// Sends a request and waits for the replies.
class request_wait : public wait, private reply_listener, private timer {
public:
    request_wait(context& ctx, channel& channel, request_ptr request) noexcept
        : wait(ctx), channel_(channel), request_(std::move(request)) {}
    ~request_wait() override;

    void await_suspend(std::coroutine_handle<> handle);

protected:
    result<batch_replies> take_replies();

private:
    void on_complete(pending_request& request) override;
    void on_timer() override { resume(); }  // the simulated latency is over
    void interrupt(errc reason) override;
    void fail_if_down() override;
    void give_up(error reason, bool timed_out);
    void note_delivery() noexcept;

    channel& channel_;
    request_ptr request_;
    bool waiting_for_reply_ = false;
};

/// The wait of `context::send`.
class send_wait final : public request_wait {
public:
    using request_wait::request_wait;
    result<batch_replies> await_resume() { return take_replies(); }
};

/// The wait of `context::execute`.
class execute_wait final : public request_wait {
public:
    using request_wait::request_wait;
    result<wire::reply> await_resume();
};

class connection_wait final : public wait, private connection_waiter {
public:
    connection_wait(context& ctx, connection_pool& pool, std::string_view key) noexcept
        : wait(ctx), pool_(pool), key_(key) {}
    ~connection_wait();

    void await_suspend(std::coroutine_handle<> handle);
    result<exclusive_connection> await_resume();

private:
    void on_connection(std::unique_ptr<channel> channel, bool watching) override;
    void interrupt(errc reason) override;

    connection_pool& pool_;
    std::string_view key_;
    exclusive_connection connection_;
    bool queued_ = false;
};

class sleep_wait final : public wait, private timer {
public:
    sleep_wait(context& ctx, nanos duration) noexcept : wait(ctx), duration_(duration) {}

    void await_suspend(std::coroutine_handle<> handle);
    result<done> await_resume();

private:
    void on_timer() override { resume(); }
    void interrupt(errc reason) override;

    nanos duration_;
};

class receive_wait final : public wait, private queue_listener, private timer {
public:
    receive_wait(context& ctx, std::shared_ptr<async_queue> queue, nanos timeout,
                 std::string_view condition) noexcept
        : wait(ctx), queue_(std::move(queue)), receive_timeout_(timeout), condition_(condition) {}
    ~receive_wait() override;

    void await_suspend(std::coroutine_handle<> handle);
    result<std::optional<std::string>> await_resume();

private:
    void on_message() override { stop(); }
    void on_timer() override { stop(); }
    void interrupt(errc reason) override;
    void stop();

    std::shared_ptr<async_queue> queue_;
    nanos receive_timeout_;
    std::string_view condition_;
};

/// What an operation has sent.
struct request_stats {
    std::uint32_t round_trips = 0;
    std::uint32_t statements = 0;  ///< number of commands, including those in MULTI/EXEC
};

class context final : private timer {
public:
    context(engine::loop& loop, backend& server, connection_pool& connections, retry_lines& lines) noexcept
        : loop_(loop), backend_(server), connections_(connections), lines_(lines) {}

    /// Starts an operation with this total timeout. Its changes must be acknowledged by `acks` replicas.
    void begin(nanos timeout, engine::intent intent, std::uint32_t acks = 0);
    std::uint32_t acks() const noexcept { return acks_; }
    /// Ends the operation: it can no longer time out.
    void end() noexcept { cancel_timer(); }
    /// Sets a new timeout that begins now, e.g. after a lock has been acquired.
    void set_timeout(nanos timeout);
    /// Like `set_timeout`, but also lets an operation that has timed out continue, for example with another
    /// server.
    void restart_timeout(nanos timeout);
    nanos elapsed() const noexcept { return loop_.now() - begun_at_; }
    nanos timeout() const noexcept { return timeout_; }
    /// Counted since `begin`. Requests repeated after a lost connection count once.
    const request_stats& stats() const noexcept { return stats_; }
    /// Delays every reply to simulate a more distant server.
    void add_latency(nanos per_round_trip) noexcept { added_latency_ = per_round_trip; }

    /// An empty request from the pool.
    request_ptr make_request() { return loop_.requests().take(); }
    /// A request with one command, e.g. `make_request(resend::read, "GET", key)`.
    template <class... Arguments>
    request_ptr make_request(resend policy, const Arguments&... command) {
        auto request = make_request();
        request->batch.policy = policy;
        request->batch.commands.add(command...);
        return request;
    }
    send_wait send(request_ptr request) noexcept {
        channel& chosen = choose_channel(*request);
        return {*this, chosen, std::move(request)};
    }
    send_wait send(exclusive_connection& connection, request_ptr request) noexcept {
        return {*this, connection.channel(), std::move(request)};
    }
    /// Sends a request to one server of several, see `backend::masters`.
    send_wait send(backend& server, request_ptr request) noexcept {
        request->options.stays_on_server = true;
        return {*this, server.shared(), std::move(request)};
    }
    /// Sends a request with one command. Returns the reply, or an error if it is an error reply.
    execute_wait execute(request_ptr request) noexcept {
        channel& chosen = choose_channel(*request);
        return {*this, chosen, std::move(request)};
    }
    template <class... Arguments>
    execute_wait execute(resend policy, const Arguments&... command) {
        return execute(make_request(policy, command...));
    }
    /// Calls a script, see `batch::evalsha`.
    template <class... Arguments>
    execute_wait execute_script(resend policy, const script& script, const Arguments&... arguments) {
        auto request = make_request();
        request->batch.policy = policy;
        request->batch.evalsha(script, arguments...);
        return execute(std::move(request));
    }
    /// Sends a cleanup request, e.g. the release of a lock, without waiting for the reply. It may outlive the
    /// operation and is dropped after `timeout`. The server never runs it before `earlier`, the request that
    /// it undoes.
    void detach(request_ptr request, nanos timeout, const pending_request* earlier = nullptr);
    /// If the operation was interrupted while `request` was in flight, calls `handle` when it is answered.
    /// The operation may have ended by then.
    void handle_late_replies(pending_request& request, std::function<void(pending_request&)> handle);
    /// Whether a cleanup request is still unanswered.
    bool has_pending_cleanup() const noexcept { return sent_cleanup_ && loop_.requests().cleanups() > 0; }
    /// An exclusive connection from the pool, to the server that has `key`.
    connection_wait exclusive(std::string_view key) noexcept { return {*this, connections_, key}; }
    sleep_wait sleep(nanos duration) noexcept { return {*this, duration}; }
    /// The next message of `queue`, or nullopt after `timeout`. If the operation is interrupted, the message
    /// stays in the queue, and the error names `condition`, which must outlive the wait.
    receive_wait receive(std::shared_ptr<async_queue> queue, nanos timeout = never,
                         std::string_view condition = "waiting for a notification") noexcept {
        return {*this, std::move(queue), timeout, condition};
    }

    /// True after a connection was lost before the reply to a change. If no later reply shows whether the
    /// change was applied, the operation returns errc::outcome_unknown.
    bool in_doubt = false;
    /// Whether such a change may even reach the server after the reply to its repetition.
    bool may_arrive_late() const noexcept {
        return in_doubt && loop_.unkilled_connections != unkilled_at_begin_;
    }

    /// Whether the operation waits for a server that is down, even with the option `fail_fast`. Operations
    /// that finish something set this. It also becomes true when a request has been sent.
    bool keeps_waiting = false;
    /// Call this after an attempt to connect has failed, see `request_wait::fail_if_down`.
    void fail_if_down() {
        if (current_ != nullptr) current_->fail_if_down();
    }

    /// Whether the operation has sent any request other than a read. A request counts when its wait has
    /// ended.
    bool has_sent_change() const noexcept { return sent_change_; }

    /// Ends the current wait with an error. All later waits fail immediately.
    void interrupt(errc reason);
    /// The error of an interrupted wait. `condition` says what it waited for.
    error interruption_error(errc reason, const std::string& condition) const;

    engine::loop& loop() noexcept { return loop_; }
    backend& server() const noexcept { return backend_; }
    retry_lines& lines() const noexcept { return lines_; }
    engine::inbox* inbox = nullptr;  ///< of the reactor that runs the operation

private:
    friend class wait;
    friend class request_wait;
    void on_timer() override { interrupt(errc::timed_out); }
    channel& choose_channel(pending_request& request) noexcept {
        if (acks_ == 0 || !request.options.needs_acks || request.batch.policy == resend::read)
            return backend_.shared();
        request.options.acks = acks_;
        return backend_.replicated();
    }

    engine::loop& loop_;
    backend& backend_;
    connection_pool& connections_;
    retry_lines& lines_;
    wait* current_ = nullptr;
    std::optional<errc> interrupted_;
    nanos begun_at_ = 0;
    std::uint64_t unkilled_at_begin_ = 0;
    nanos timeout_ = 0;
    nanos added_latency_ = 0;
    std::uint32_t acks_ = 0;
    request_stats stats_;
    engine::intent intent_ = intent::read;
    bool sent_cleanup_ = false;
    bool sent_change_ = false;
};

}  // namespace redislock::engine
