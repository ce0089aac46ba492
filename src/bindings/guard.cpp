// Steps that a signal handler cannot interrupt, because they are native. See `redislock._base.guard`.
//
// They call Python code that can switch to another greenlet. So they use Python's C API: pybind11's calls and
// C++ exceptions keep state for each thread. And they are compiled without AddressSanitizer, which would
// report that greenlet copies their stack frames.
#include <algorithm>
#include <array>
#include <utility>

#include "bindings/bindings.hpp"

namespace redislock::bindings {
namespace {

constexpr Py_ssize_t max_arguments = 4;  // those of `__exit__`, with `self`

// The items of the tuple that each guarded method keeps.
constexpr Py_ssize_t method_item = 0;
constexpr Py_ssize_t undo_item = 1;
constexpr Py_ssize_t call_type_item = 2;

// Returns a new `GuardedCall`, or null with an exception.
PyObject* make_guarded_call(PyObject* type) {
    PyObject* call = PyObject_CallNoArgs(type);
    if (call == nullptr) return nullptr;
    auto* frame = reinterpret_cast<PyObject*>(PyEval_GetFrame());
    if (PyObject_SetAttrString(call, "frame", frame == nullptr ? Py_None : frame) == 0) return call;
    Py_DECREF(call);
    return nullptr;
}

// Calls `undo` while an exception is set. As in an `except` clause, an exception of `undo` replaces it.
[[gnu::no_sanitize_address]] void call_undo(PyObject* undo, PyObject* const* arguments, std::size_t count) {
    PyObject* exception = PyErr_GetRaisedException();
    if (PyObject* returned = PyObject_Vectorcall(undo, arguments, count, nullptr)) {
        Py_DECREF(returned);
    } else {
        PyObject* first = std::exchange(exception, PyErr_GetRaisedException());
        if (first == exception) Py_DECREF(first);
        else PyException_SetContext(exception, first);
    }
    PyErr_SetRaisedException(exception);
}

[[gnu::no_sanitize_address]] PyObject* call_guarded(PyObject* parts, PyObject* const* given,
                                                    Py_ssize_t count) {
    if (count < 1 || count > max_arguments) {
        PyErr_SetString(PyExc_TypeError, "wrong number of arguments for a method of a context manager");
        return nullptr;
    }
    PyObject* call = make_guarded_call(PyTuple_GetItem(parts, call_type_item));
    if (call == nullptr) return nullptr;
    std::array<PyObject*, max_arguments + 1> arguments{given[0], call};
    std::copy(given + 1, given + count, arguments.begin() + 2);
    const auto size = static_cast<std::size_t>(count) + 1;
    PyObject* returned =
        PyObject_Vectorcall(PyTuple_GetItem(parts, method_item), arguments.data(), size, nullptr);
    if (returned == nullptr) call_undo(PyTuple_GetItem(parts, undo_item), arguments.data(), size);
    Py_DECREF(call);
    return returned;
}

[[gnu::no_sanitize_address]] PyObject* do_work(PyObject* /*self*/, PyObject* given) {
    PyObject* turn = nullptr;
    PyObject* function = nullptr;
    PyObject* args = nullptr;
    PyObject* kwargs = nullptr;
    const int parsed =
        PyArg_ParseTuple(given, "OOO!O!", &turn, &function, &PyTuple_Type, &args, &PyDict_Type, &kwargs);
    if (parsed == 0) return nullptr;
    PyObject* result = PyObject_Call(function, args, kwargs);
    if (result == nullptr) return nullptr;
    const bool is_stored = PyObject_SetAttrString(turn, "result", result) == 0 &&
                           PyObject_SetAttrString(turn, "_has_new_result", Py_True) == 0;
    Py_DECREF(result);
    return is_stored ? Py_NewRef(Py_None) : nullptr;
}

py::object make_guarded(const py::object& method, const py::object& undo, const py::object& call_type) {
    static PyMethodDef definition{"guarded", as_c_function(&call_guarded), METH_FASTCALL, nullptr};
    const py::tuple parts = py::make_tuple(method, undo, call_type);
    const py::object module = method.attr("__module__");
    const auto function =
        py::reinterpret_steal<py::object>(PyCFunction_NewEx(&definition, parts.ptr(), module.ptr()));
    auto bindable =
        py::reinterpret_steal<py::object>(function ? PyInstanceMethod_New(function.ptr()) : nullptr);
    if (!bindable) throw py::error_already_set();
    return bindable;
}

}  // namespace

void register_guard(py::module_& m) {
    static std::array<PyMethodDef, 2> functions{
        PyMethodDef{"do_work", &do_work, METH_VARARGS,
                    "do_work(turn: object, function: object, args: tuple, kwargs: dict) -> None\n\n"
                    "Call a function, and store its result in an `OnceTurn`.\n\n"
                    "In Python, a signal handler could raise between the return and the assignment."}};
    if (PyModule_AddFunctions(m.ptr(), functions.data()) != 0) throw py::error_already_set();
    m.def("make_guarded", &make_guarded, "method"_a, "undo"_a, "call_type"_a,
          "Return a native method that calls `method`, and `undo` if that raises.\n\n"
          "Both get an instance of `call_type` after `self`, with the caller's `frame`.");
}

}  // namespace redislock::bindings
