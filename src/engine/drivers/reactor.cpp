#include "engine/drivers/reactor.hpp"

#include <system_error>

#include "wire/transport.hpp"

namespace redislock::engine {

result<std::unique_ptr<reactor>> reactor::make(const backend_factory& factory, clock_source clock) {
    std::unique_ptr<reactor> created;
    try {
        created.reset(new reactor(clock));
    } catch (const std::system_error& failure) {  // from the poller
        return wire::connection_error(std::string("no connection can be opened: ") + failure.what());
    }
    auto backend = factory(created->loop_);
    if (!backend) return backend.error();
    created->backend_ = std::move(*backend);
    created->connections_ = std::make_unique<connection_pool>(*created->backend_);
    return created;
}

// Destroys the coroutines before the connections that they use. Nothing is resumed.
reactor::~reactor() {
    for (auto& each : running_) {
        each->destroy_frame();
        each->context_.reset();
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
    context& ctx = op.context_.emplace(loop_, *backend_, *connections_);
    ctx.begin(op.timeout_, op.acks.value_or(backend_->default_acks()));
    ctx.keeps_waiting = op.keeps_waiting;
    op.launch(ctx, loop_.ready(),
              {[](void* self) {
                   auto& finished = *static_cast<engine::operation*>(self);
                   finished.reactor_->completed_.push_back(&finished);
               },
               &op});
}

void reactor::finish(operation& operation) {
    operation.collect();
    operation.context_->end();
    operation.finished_ = true;
    auto& entry = running_[operation.position_];
    finished_.push_back(std::move(entry));
    entry = std::move(running_.back());
    running_.pop_back();
    if (operation.position_ < running_.size()) running_[operation.position_]->position_ = operation.position_;
}

void reactor::cancel(operation& operation, errc reason) {
    if (operation.started() && !operation.finished_) operation.context_->interrupt(reason);
}

void reactor::cancel_all(errc reason) {
    for (const auto& each : running_) each->context_->interrupt(reason);
}

void reactor::flush() {
    if (std::exchange(loop_.has_failed_to_connect, false)) {
        for (const auto& each : running_) each->context_->fail_if_down();
    }
    loop_.ready().run_batch();
    loop_.flush();
    for (operation* each : std::exchange(completed_, {})) finish(*each);
    loop_.delete_disposed();
}

void reactor::drain() {
    constexpr int max_rounds = 64;  // enough for an interrupted coroutine and its callers
    for (int round = 0; round < max_rounds && !running_.empty(); ++round) flush();
    flush();
}

void reactor::turn() {
    loop_.turn();
    for (operation* each : std::exchange(completed_, {})) finish(*each);
}

void reactor::pump(nanos timeout) {
    flush();
    wait(timeout);
    turn();
    flush();
}

}  // namespace redislock::engine
