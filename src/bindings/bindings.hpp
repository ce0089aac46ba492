// Declarations that the files of this folder share. Only this folder includes pybind11.
//
// The GIL: operations, options and results are used only while it is held. Blocking calls release it. The
// core never uses Python, and no coroutine frame contains a Python object.
#pragma once

#include <pybind11/pybind11.h>
#include <unistd.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "accounts/checks.hpp"
#include "bindings/statistics.hpp"
#include "engine/connections/outage.hpp"
#include "engine/drivers/reactor.hpp"
#include "engine/operations/operation.hpp"
#include "memory/server.hpp"
#include "types/defaults.hpp"
#include "types/result.hpp"
#include "wire/options.hpp"
#include "wire/tls.hpp"

namespace redislock::load {
class histogram;
}

namespace redislock::bindings {

namespace py = pybind11;
using namespace py::literals;

/// `_core.Options`: the parsed URL and its options, shared by the drivers of a client.
struct client_options {
    std::string url;  ///< as the user has written it, with its password
    wire::options server;
    wire::account_options accounts;  ///< those of the URL
    std::shared_ptr<bindings::statistics> statistics = std::make_shared<bindings::statistics>();
    std::shared_ptr<memory::server> memory_server;  ///< null unless the URL is memory://
    std::shared_ptr<engine::outage> outage = std::make_shared<engine::outage>();
    std::shared_ptr<wire::tls_context> tls = std::make_shared<wire::tls_context>();
};

/// An operation whose outcome can be converted to Python.
class python_operation : public engine::operation {
public:
    using engine::operation::operation;
    /// Returns the value, or throws the error as a Python exception. Needs the GIL.
    virtual py::object take_result() = 0;
    /// Called instead if the operation has finished, but its caller is gone. Works without the GIL.
    virtual void discard() {}

    /// Counts the outcome. `counted_as` is the number of the operation, see `statistics::number_of`.
    std::shared_ptr<bindings::statistics> statistics;
    std::size_t counted_as = 0;
    std::optional<std::size_t> ended_as;  ///< the number of the outcome, see `statistics::outcome_of`
    std::size_t if_false = static_cast<std::size_t>(status::ok);  ///< what the result `false` is counted as

    /// Call this if the caller stops waiting for the operation. Needs the GIL.
    void count_cancelled() { count(bindings::statistics::cancelled); }

protected:
    template <class T>
    void count(const result<T>& outcome) {
        if constexpr (std::is_same_v<T, bool>) {
            if (outcome && !*outcome) {
                count(if_false);
                return;
            }
        }
        count(bindings::statistics::outcome_of(outcome));
        if constexpr (requires { outcome->attempts; }) {
            if (statistics && outcome && outcome->attempts > 1)
                statistics->add_retries(outcome->attempts - 1);
        }
    }
    void count(std::size_t outcome) {
        ended_as = outcome;
        if (statistics) statistics->add(counted_as, outcome);
    }

public:
    py::handle subject;  ///< belongs to the Python object; null after its end
};

using operation_ptr = std::shared_ptr<python_operation>;

/// `_core.Operation`, the Python type that holds an `operation_ptr`. One is created for every call, so it is
/// a plain Python type: creating an instance of a pybind11 class takes longer.
class operation_object : public py::object {
public:
    using py::object::object;
    explicit operation_object(py::object from) noexcept : py::object(std::move(from)) {}
};
py::object wrap_operation(operation_ptr operation);
/// Sets what an operation is counted as, and what it is about, for example an account.
void describe_operation(py::handle operation, std::shared_ptr<statistics> statistics, std::size_t counted_as,
                        py::object subject);
/// Null if `object` is not an Operation.
const operation_ptr* unwrap_operation(py::handle object);

/// What `AsyncioDriver` needs to continue the task that awaits an Operation.
struct task_wait {
    py::object driver;
    py::object loop;         ///< the event loop
    py::object callback;     ///< continues the task; null until it waits
    py::object context;      ///< the contextvars.Context for the callback
    py::object outcome;      ///< what the task will get: a result or an exception; null until it is known
    bool failed = false;     ///< the outcome is an exception
    bool cancelled = false;  ///< the task was cancelled
};
/// Raises TypeError if the object is not an Operation.
task_wait& task_wait_of(py::handle operation);

/// The name of the Python exception for this error.
const char* exception_name(errc code);
/// Throws the Python exception for this error (`redislock._base.errors`).
[[noreturn]] void raise(const error& error);
/// Creates the exception without throwing it.
py::object make_exception(const error& error);

template <class T>
T unwrap(result<T> result) {
    if (!result) raise(result.error());
    return std::move(*result);
}

/// Makes backends for a server or for memory://, depending on the URL.
engine::backend_factory make_backend_factory(const client_options& options);

/// Deletes an object that has connections. A forked child must not use the connections of its parent, so it
/// leaks the object instead.
struct delete_unless_forked {
    template <class T>
    void operator()(T* object) const {
        if (getpid() == process) delete object;
        else object->abandon_after_fork();
    }
    pid_t process = getpid();
};

inline py::object bytes_or_none(const std::optional<std::string>& value) {
    if (!value) return py::none();
    return py::bytes(*value);
}

/// Like `from module import name`. Finalizers can run when Python no longer imports anything. This then still
/// works for the modules that `keep_imports` lists.
py::object import_name(const char* module, const char* name);
/// Each import of the package calls this.
void keep_imports();

/// Decodes text from a server. Bytes that are not UTF-8 become escape sequences.
py::str decode(const std::string& text);
/// Like `decode`, for the message of an exception. Also escapes control characters, which names can contain.
py::object to_message(const std::string& text);

/// Returns a `redislock.Result`. `budget` is the account or stock as the caller has named it; it may be null.
py::object result_as_object(const accounts::receipt& receipt, py::handle budget);

/// Passes log records to the Python logger "redislock". If a filter or handler raises, the error is only
/// reported. Needs the GIL.
void emit_log(const std::vector<engine::log_record>& records);

// Conversions of arguments. If one is invalid, the exception names the argument.
/// Accepts a str, an int or a `uuid.UUID`.
std::string to_user(const py::object& object, const char* name = "user");
/// Like `to_user`, but from 1 to 1,024 bytes: the id of an order or reservation, or the name of an item.
std::string to_name(const py::object& object, const char* name);
/// How error messages describe an amount of money.
inline constexpr const char* amount_of_money = "an int in the smallest unit, like cents";
/// Raises OverflowError above the range, and ValueError below it.
amount to_amount(const py::object& object, const char* name, range range,
                 const char* expected = amount_of_money);
/// A number of seconds or a `datetime.timedelta`, as in `redislock._base.durations`.
nanos to_nanos(const py::object& object, const char* name, bool zero_allowed);
/// Like `to_nanos`, but at least 1 ms, the resolution of expiry times on the server.
nanos to_expiry(const py::object& object, const char* name);
std::string to_idempotency_key(const py::object& object);
std::string to_text(const py::object& object, const char* name);
strategy to_strategy(const py::object& object);
std::uint32_t to_count(const py::object& object, const char* name, range range);

inline double seconds(nanos value) { return static_cast<double>(value) / static_cast<double>(second); }

/// The fields of a `Latency`, in seconds.
py::dict summarize(const load::histogram& latencies);

/// __reduce__ of classes that cannot be pickled. Without it, pickle protocols 0 and 1 (which logging's
/// SocketHandler uses) would call pybind11's base class and crash the process.
inline py::tuple reject_pickling(const py::object& self) {
    throw py::type_error("cannot pickle '" + std::string(Py_TYPE(self.ptr())->tp_name) + "' object");
}

/// Defines a class that can be neither subclassed nor pickled.
template <class T>
py::class_<T> define_class(py::module_& m, const char* name, const char* doc) {
    py::class_<T> type(m, name, py::is_final(), doc);
    type.def("__reduce__", &reject_pickling);
    return type;
}

/// For a PyMethodDef with METH_FASTCALL, whose function has other parameters than a PyCFunction.
template <class Function>
PyCFunction as_c_function(Function* function) noexcept {
    return reinterpret_cast<PyCFunction>(reinterpret_cast<void (*)()>(function));
}

void register_fork_detector(py::module_& m);
void register_options(py::module_& m);
void register_results(py::module_& m);
void register_operation(py::module_& m);
void register_accounts(py::module_& m);
void register_coordination(py::module_& m);
void register_place_in_line(py::module_& m);
void register_thread_driver(py::module_& m);
void register_loop_driver(py::module_& m);
void register_asyncio_driver(py::module_& m);
void register_histogram(py::module_& m);
void register_load(py::module_& m);
void register_memory(py::module_& m);
void register_guard(py::module_& m);
void register_held_lock(py::module_& m);
void register_locks(py::module_& m);
void register_relay(py::module_& m);
void register_probe(py::module_& m);

}  // namespace redislock::bindings

template <>
struct pybind11::detail::handle_type_name<redislock::bindings::operation_object> {
    static constexpr auto name = const_name("redislock._core.Operation");
};

template <>
class pybind11::detail::type_caster<redislock::bindings::operation_ptr> {
public:
    static constexpr auto name = const_name("redislock._core.Operation");
    template <class>
    using cast_op_type = const redislock::bindings::operation_ptr&;

    bool load(handle object, bool /*convert*/) {
        operation_ = redislock::bindings::unwrap_operation(object);
        return operation_ != nullptr;
    }
    explicit operator const redislock::bindings::operation_ptr&() const noexcept { return *operation_; }
    static handle cast(redislock::bindings::operation_ptr operation, return_value_policy /*policy*/,
                       handle /*parent*/) {
        return redislock::bindings::wrap_operation(std::move(operation)).release();
    }

private:
    const redislock::bindings::operation_ptr* operation_ = nullptr;
};
