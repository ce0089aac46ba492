#include "engine/drivers/reactor.hpp"

#include <system_error>

#include "wire/transport.hpp"

namespace redislock::engine {
namespace {

std::string describe(const std::exception_ptr& exception) {
    try {
        std::rethrow_exception(exception);
    } catch (const std::exception& known) {
        return known.what();
    } catch (...) {
        return "an unknown exception";
    }
}

}  // namespace

result<std::unique_ptr<reactor>> reactor::make(const backend_factory& factory, clock_source clock) {
    std::unique_ptr<reactor> created;
    try {
        created.reset(new reactor(factory, clock));
    } catch (const std::system_error& failure) {  // from the poller
        return wire::connection_error(std::string("no connection can be opened: ") + failure.what());
    }
    if (auto made = created->make_backend(); !made) return std::move(made.error());
    return created;
}

// Replaces the present backend, if there is one. After an error, the present backend remains.
result<done> reactor::make_backend() {
    auto backend = factory_(loop_);
    if (!backend) return std::move(backend.error());
    connections_ = std::make_unique<connection_pool>(**backend);
    backend_ = std::move(*backend);
    loop_.delete_disposed();
    loop_.reconnecting = 0;
    return done{};
}

// Destroys the coroutines before the connections that they use. Nothing is resumed.
reactor::~reactor() {
    inbox_->close();
    for (auto& running_operation : running_) {
        running_operation->destroy_frame();
        running_operation->context_.reset();
    }
    loop_.ready().clear();
    connections_.reset();
    backend_.reset();
    loop_.delete_disposed();
}

void reactor::submit(std::shared_ptr<operation> operation) {
    auto& op = *operation;
    op.position_ = running_.size();
    op.reactor_ = this;
    running_.push_back(std::move(operation));
    if (op.is_guest) ++guests_;
    context& ctx = op.context_.emplace(loop_, *backend_, *connections_, *lines_);
    ctx.begin(op.timeout_, op.intent_, op.acks.value_or(backend_->default_acks().value_or(0)));
    ctx.keeps_waiting = op.keeps_waiting;
    ctx.inbox = inbox_.get();
    op.launch(ctx, loop_.ready(),
              {[](void* self) {
                   auto& finished = *static_cast<engine::operation*>(self);
                   finished.reactor_->completed_.push_back(&finished);
               },
               &op});
}

void reactor::finish_completed() {
    for (operation* completed : std::exchange(completed_, {})) {
        completed->collect();
        move_to_finished(*completed);
    }
}

void reactor::move_to_finished(operation& operation) {
    operation.context_->end();
    operation.finished_ = true;
    auto& entry = running_[operation.position_];
    std::shared_ptr<engine::operation> guest;  // deleted at the end
    if (operation.is_guest) {
        guest = std::move(entry);
        --guests_;
    } else {
        finished_.push_back(std::move(entry));
    }
    entry = std::move(running_.back());
    running_.pop_back();
    if (operation.position_ < running_.size()) running_[operation.position_]->position_ = operation.position_;
}

void reactor::cancel(operation& operation, errc reason) {
    if (operation.started() && !operation.finished_) guard([&] { operation.context_->interrupt(reason); });
}

void reactor::cancel_all(errc reason) {
    guard([&] {
        if (reason == errc::closed) inbox_->close();
        for (const auto& running : running_) running->context_->interrupt(reason);
    });
}

void reactor::flush() {
    guard([this] {
        if (std::exchange(loop_.has_failed_to_connect, false)) {
            for (const auto& running : running_) running->context_->fail_if_down();
        }
        loop_.ready().run_batch();
        loop_.flush();
        finish_completed();
        loop_.delete_disposed();
    });
}

void reactor::drain() {
    constexpr int max_rounds = 64;  // enough for an interrupted coroutine and its callers
    for (int round = 0; round < max_rounds && !running_.empty(); ++round) flush();
    flush();
}

void reactor::turn() {
    guard([this] {
        loop_.turn();
        if (inbox_->has_operations()) {
            for (auto& guest : inbox_->take()) submit(std::move(guest));
        }
        finish_completed();
    });
}

void reactor::pump(nanos timeout) {
    flush();
    wait(timeout);
    turn();
    flush();
}

// ---- After an exception

void reactor::restart(const std::exception_ptr& exception) noexcept try {
    loop_.poller().wake_handle()->wake();  // the loop may have dropped events, and callers may wait for them
    const error reason{errc::connection_failed, "an internal error (" + describe(exception) +
                                                    ") has closed the connections to " + backend_->name()};
    loop_.log(log_level::warning, reason.message);
    fail_all(reason);
    if (on_restart) on_restart(reason);
    try {
        loop_.flush();  // the requests that undo those of the operations
    } catch (...) {     // NOLINT(bugprone-empty-catch): their locks end with their leases
    }
    if (auto made = make_backend(); !made) loop_.log(log_level::warning, made.error().message);
} catch (...) {  // NOLINT(bugprone-empty-catch): no memory; operations end at their timeouts
}

// Like the destructor, this resumes no coroutine.
void reactor::fail_all(const error& reason) {
    finish_completed();
    // Interrupt the operations first, so that their queued requests can no longer be sent.
    for (const auto& running : running_) running->context_->interrupt(errc::closed);
    for (const auto& running : running_) running->destroy_frame();
    loop_.ready().clear();
    while (!running_.empty()) {
        operation& failed = *running_.back();
        if (failed.context_->has_sent_change())
            failed.fail(
                {errc::outcome_unknown, reason.message + "; the request may or may not have been applied"});
        else failed.fail({reason.code, reason.message + "; nothing was applied"});
        move_to_finished(failed);
    }
}

}  // namespace redislock::engine
