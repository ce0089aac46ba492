#include "bindings/drivers.hpp"

#include <utility>

#include "engine/drivers/background_thread.hpp"

namespace redislock::bindings {
namespace {

py::object take_waiter(python_operation& operation) {
    return py::reinterpret_steal<py::object>(
        static_cast<PyObject*>(std::exchange(operation.waiter, nullptr)));
}

}  // namespace

std::unique_ptr<engine::reactor> make_reactor(const client_options& options) {
    return unwrap(engine::reactor::make(make_backend_factory(options)));
}

void raise_closed() { raise({errc::closed, "the client is closed; make a new one"}); }

void check_not_started(const python_operation& operation) {
    if (operation.started()) throw py::value_error("an operation can be run only once");
}

event_loop_driver::~event_loop_driver() {
    if (fork_.has_forked()) abandon_after_fork();
    if (!reactor_) return;
    cancel_all();
    collect_finished();
    for (const auto& ended_operation : finished_) {
        take_waiter(*ended_operation);
        ended_operation->discard();
    }
    disconnect();
}

void event_loop_driver::submit(const operation_ptr& operation, py::object waiter) {
    check_not_started(*operation);
    if (!is_open()) raise_closed();
    operation->waiter = waiter.release().ptr();
    reactor_->submit(operation);
}

void event_loop_driver::cancel(const operation_ptr& operation) {
    if (take_waiter(*operation)) operation->count_cancelled();
    if (is_open()) reactor_->cancel(*operation);
}

void event_loop_driver::abandon_after_fork() {
    if (!reactor_) return;
    reactor_->abandon_after_fork();
    [[maybe_unused]] auto* leaked = reactor_.release();
}

void event_loop_driver::disconnect() {
    if (is_open()) engine::finish_in_background(std::move(reactor_));
}

void event_loop_driver::cancel_all() {
    reactor_->cancel_all(errc::closed);
    reactor_->drain();
}

void event_loop_driver::collect_finished() {
    if (!is_open()) return;
    for (const auto& ended_operation : reactor_->take_finished())
        finished_.push_back(std::static_pointer_cast<python_operation>(ended_operation));
}

std::optional<event_loop_driver::finished_operation> event_loop_driver::next_finished() {
    if (finished_.empty()) collect_finished();
    while (!finished_.empty()) {
        const operation_ptr operation = std::move(finished_.front());
        finished_.pop_front();
        finished_operation finished{take_waiter(*operation)};
        if (!finished.waiter) {
            operation->discard();
            continue;
        }
        try {
            finished.outcome = operation->take_result();
        } catch (py::error_already_set& failure) {
            finished.outcome = failure.value();
            finished.failed = true;
        }
        return finished;
    }
    return {};
}

void event_loop_driver::end_turn() {
    if (!is_open()) return;  // closed by code of the user
    // Have the event loop call `pump` again if operations can continue without an event.
    if (reactor_->has_work() || !finished_.empty()) reactor_->loop().poller().wake_handle()->wake();
    if (reactor_->loop().has_log()) emit_log(reactor_->loop().take_log());
}

}  // namespace redislock::bindings
