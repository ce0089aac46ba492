// _core.ThreadDriver: runs operations for blocking threads.
#include "engine/drivers/thread_driver.hpp"

#include <mutex>
#include <utility>

#include "bindings/drivers.hpp"

namespace redislock::bindings {
namespace {

constexpr nanos signal_check_interval = 50 * millisecond;
// Other threads than the main thread wake up only to log, and to check for an asynchronous exception.
constexpr nanos thread_check_interval = 500 * millisecond;

// Whether PyThreadState_SetAsyncExc was called for this thread, as by Dramatiq's time limit. Python has no
// function that tells this.
bool has_async_exception() {
    return __atomic_load_n(&PyThreadState_Get()->async_exc, __ATOMIC_RELAXED) != nullptr;
}

// Python raises such an exception only while it runs bytecode. Returns whether it has set an exception.
bool run_empty_code() {
    const auto code = py::reinterpret_steal<py::object>(Py_CompileString("", "<redislock>", Py_file_input));
    if (!code) return true;
    const py::dict names;
    return !py::reinterpret_steal<py::object>(PyEval_EvalCode(code.ptr(), names.ptr(), names.ptr()));
}

// Sets the exception of a signal handler or of another thread, and returns whether there is one.
bool is_interrupted(bool checks_signals) {
    if (checks_signals && PyErr_CheckSignals() != 0) return true;
    if (!has_async_exception()) return false;
    // A garbage collection could run a finalizer first, in which Python would discard the exception.
    const bool was_collecting = PyGC_Disable() != 0;
    const bool has_raised = run_empty_code();
    if (was_collecting) PyGC_Enable();
    return has_raised;
}

// Thread-safe.
class thread_driver {
public:
    explicit thread_driver(const client_options& options)
        : driver_(std::make_shared<engine::thread_driver>(make_reactor(options))) {}
    // NOLINTNEXTLINE(bugprone-exception-escape): gil_scoped_release can throw only before the import
    ~thread_driver() {
        if (fork_.has_forked()) abandon_after_fork();
        else close();
    }

    /// `interruptible`: the caller is the main thread, which must check for signals regularly.
    py::object run(const operation_ptr& operation, bool interruptible) {
        check_not_started(*operation);
        const auto driver = shared_driver();  // keeps it alive if another thread calls close()
        if (!driver) raise_closed();
        const nanos max_wait = interruptible ? signal_check_interval : thread_check_interval;
        bool finished = false;
        bool started = false;
        {
            const py::gil_scoped_release released;
            started = driver->start(operation);
            if (started) finished = driver->wait(*operation, max_wait);
        }
        if (!started) raise_closed();
        // Check for interruptions even if the operation has finished, so that its result can be discarded:
        // rule "undo in the core" in architecture.md.
        while (!finished || interruptible || has_async_exception()) {
            if (is_interrupted(interruptible) || !has_logged(*driver)) {
                {
                    const py::error_scope saved_error;  // keeps the handler's exception
                    cancel_interrupted(*driver, *operation);
                }
                throw py::error_already_set();
            }
            if (finished) break;
            const py::gil_scoped_release released;
            finished = driver->wait(*operation, max_wait);
        }
        driver->resumed();
        if (!has_logged(*driver)) {
            operation->count_cancelled();
            operation->discard();
            throw py::error_already_set();
        }
        return operation->take_result();
    }

    void close() {
        const auto driver = take_driver();
        if (!driver) return;
        const py::gil_scoped_release released;
        driver->close();
    }

    // Leaks the driver, because threads that do not exist in the child may have locked its mutexes. For the
    // same reason this does not lock mutex_.
    void abandon_after_fork() {
        if (!driver_) return;
        driver_->abandon_after_fork();
        auto owner = std::make_unique<decltype(driver_)>(std::exchange(driver_, nullptr));
        [[maybe_unused]] const auto* leaked = owner.release();
    }

private:
    // Without a GIL, run() and close() can be called at the same time. A forked child gets no driver.
    std::shared_ptr<engine::thread_driver> shared_driver() {
        if (fork_.has_forked()) return nullptr;
        const std::scoped_lock lock(mutex_);
        return driver_;
    }
    std::shared_ptr<engine::thread_driver> take_driver() {
        if (fork_.has_forked()) return nullptr;
        const std::scoped_lock lock(mutex_);
        return std::exchange(driver_, nullptr);
    }

    // Logs what the driver has to say. Logging runs Python code, in which a signal handler can raise an
    // exception: then this sets the exception and returns false.
    static bool has_logged(engine::thread_driver& driver) {
        if (!driver.has_log()) return true;
        try {
            emit_log(driver.take_log());
            return true;
        } catch (py::error_already_set& raised) {
            raised.restore();
            return false;
        }
    }

    // Cancels the operation of an interrupted caller and waits until it has cleaned up, for at most one
    // second.
    static void cancel_interrupted(engine::thread_driver& driver, python_operation& operation) {
        operation.count_cancelled();
        const py::gil_scoped_release released;
        driver.cancel(operation);
        if (!driver.wait(operation, second)) return;
        driver.resumed();
        operation.discard();
    }

    std::mutex mutex_;
    std::shared_ptr<engine::thread_driver> driver_;
    fork_detector fork_;
};

// `ThreadDriver.run` uses Python's C API, because a log handler can switch to another greenlet during the
// call. pybind11 aborts the process unless the calls of a thread end in the reverse order of their start.
PyObject* run_operation(PyObject* self, PyObject* const* arguments, Py_ssize_t count) {
    try {
        const operation_ptr* operation = count == 2 ? unwrap_operation(arguments[0]) : nullptr;
        if (operation == nullptr) throw py::type_error("run takes an Operation and a bool");
        const bool interruptible = arguments[1] == Py_True;
        return py::cast<thread_driver&>(py::handle(self)).run(*operation, interruptible).release().ptr();
    } catch (const std::exception&) {
        py::detail::try_translate_exceptions();
        return nullptr;
    }
}

}  // namespace

void register_thread_driver(py::module_& m) {
    auto type = define_class<thread_driver>(
        m, "ThreadDriver", "Runs operations for blocking threads. All methods are thread-safe.");
    type.def(py::init<const client_options&>(), "options"_a)
        .def("close", &thread_driver::close, "Cancel all operations and disconnect.")
        .def("abandon_after_fork", &thread_driver::abandon_after_fork,
             "Close the descriptors in a forked child, without using the connections.");
    static PyMethodDef run{
        "run", as_c_function(&run_operation), METH_FASTCALL,
        "run(self, operation: Operation, interruptible: bool) -> typing.Any\n\n"
        "Run an operation and return its result, or raise its error.\n\n"
        "`interruptible` must be true in the main thread only. It lets signal handlers run meanwhile."};
    const auto method = py::reinterpret_steal<py::object>(
        PyDescr_NewMethod(reinterpret_cast<PyTypeObject*>(type.ptr()), &run));
    if (!method) throw py::error_already_set();
    type.attr("run") = method;
}

}  // namespace redislock::bindings
