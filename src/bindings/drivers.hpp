// What the drivers share. A driver runs operations for its callers, which are threads or an event loop.
#pragma once

#include <deque>
#include <memory>
#include <optional>

#include "bindings/bindings.hpp"
#include "bindings/fork_detector.hpp"
#include "engine/drivers/reactor.hpp"

namespace redislock::bindings {

std::unique_ptr<engine::reactor> make_reactor(const client_options& options);
/// Raises ClosedError.
[[noreturn]] void raise_closed();
void check_not_started(const python_operation& operation);

/// Base of the drivers for event loops. Not thread-safe.
class event_loop_driver {
public:
    explicit event_loop_driver(const client_options& options) : reactor_(make_reactor(options)) {}
    event_loop_driver(const event_loop_driver&) = delete;
    event_loop_driver& operator=(const event_loop_driver&) = delete;

    int fileno() const { return is_open() ? reactor_->fileno() : -1; }
    std::size_t in_flight() const { return is_open() ? reactor_->in_flight() : 0; }
    /// Starts an operation. `next_finished` returns `waiter` together with the outcome.
    void submit(const operation_ptr& operation, py::object waiter);
    /// Nobody waits for the operation any more.
    void cancel(const operation_ptr& operation);
    void abandon_after_fork();

protected:
    struct finished_operation {
        py::object waiter;
        py::object outcome = {};  ///< the result or an exception
        bool failed = false;
    };

    /// Drops all operations, because the interpreter may be shutting down, and imports would fail.
    ~event_loop_driver();
    /// False after `close`, and in a forked child, whose event loop may still call the driver of the parent.
    bool is_open() const noexcept { return reactor_ && !fork_.has_forked(); }
    void cancel_all();
    /// Deletes the reactor, after its cleanup requests were sent.
    void disconnect();
    /// The next operation that has finished, if there is one. Between two calls, code of the user can run: it
    /// can raise an exception, close this driver or call it again.
    std::optional<finished_operation> next_finished();
    /// Call this after the finished operations were handled.
    void end_turn();

    std::unique_ptr<engine::reactor> reactor_;  // null after `close`

private:
    void collect_finished();

    std::deque<operation_ptr> finished_;  // not returned yet
    fork_detector fork_;
};

/// Defines the methods of event_loop_driver that Python uses.
template <class Driver>
py::class_<Driver> define_loop_driver(py::module_& m, const char* name, const char* doc) {
    auto type = define_class<Driver>(m, name, doc);
    type.def("fileno", &Driver::fileno,
             "Return the descriptor to watch: if it is readable, call `pump`. -1 if the driver is closed, or "
             "belongs to a parent process.")
        .def_property_readonly("in_flight", &Driver::in_flight, "The number of running operations.")
        .def("abandon_after_fork", &Driver::abandon_after_fork,
             "Close the descriptors in a forked child, without using the connections.");
    return type;
}

}  // namespace redislock::bindings
