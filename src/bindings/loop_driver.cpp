// _core.LoopDriver: runs operations for any event loop; used for gevent.
#include "bindings/drivers.hpp"

namespace redislock::bindings {
namespace {

class loop_driver final : public event_loop_driver {
public:
    using event_loop_driver::event_loop_driver;

    py::list pump() {
        if (is_open()) reactor_->pump(0);
        return take_results();
    }

    py::list flush() {
        if (is_open()) reactor_->flush();
        return take_results();
    }

    py::list close() {
        if (is_open()) cancel_all();
        py::list results = take_results();
        disconnect();
        return results;
    }

private:
    py::list take_results() {
        py::list results;
        while (const auto finished = next_finished())
            results.append(py::make_tuple(finished->waiter, finished->outcome, finished->failed));
        end_turn();
        return results;
    }
};

}  // namespace

void register_loop_driver(py::module_& m) {
    define_loop_driver<loop_driver>(
        m, "LoopDriver",
        "Runs operations for one event loop. Not thread-safe.\n\n"
        "`pump`, `flush` and `close` return finished operations as tuples (waiter,\n"
        "value, failed); if `failed` is true, the value is an exception.")
        .def(py::init<const client_options&>(), "options"_a)
        .def("submit", &loop_driver::submit, "operation"_a, "waiter"_a,
             "Start an operation. `waiter` can be any object; it is returned with the outcome.")
        .def("pump", &loop_driver::pump, "Handle all events without blocking, and send what is queued.")
        .def("flush", &loop_driver::flush, "Send what is queued.")
        .def("cancel", &loop_driver::cancel, "operation"_a,
             "Cancel an operation. Its outcome is not returned.")
        .def("close", &loop_driver::close, "Cancel all operations and disconnect.");
}

}  // namespace redislock::bindings
