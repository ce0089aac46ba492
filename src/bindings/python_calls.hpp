// Calls into Python that are safe in a daemon thread while the interpreter shuts down.
//
// Before version 3.14, Python ends a thread that asks for the GIL during shutdown, by unwinding its stack.
// Any Python code can release the GIL and ask for it again. The unwinding would then run our destructors and
// handlers without the GIL, or call std::terminate in a `noexcept` function. Both crash the program. So these
// functions catch the unwinding, and let the thread wait until the process has ended, as Python 3.14 does.
// https://docs.python.org/3/c-api/init.html#c.PyEval_RestoreThread
//
// Do not use these functions in a `catch` block: there, catching the unwinding calls std::terminate.
//
// Limit: in Python 3.11, any allocation can start a garbage collection, whose finalizers are not protected.
#pragma once

#include <pybind11/pybind11.h>
#include <unistd.h>

#include <exception>

namespace redislock::bindings {

/// Returns the result of `call`, or never returns if Python ends the thread. C++ exceptions pass through.
///
/// `call` must not own a Python object while Python code runs: the unwinding would free it without the GIL.
template <class Call>
auto run_or_wait_for_exit(Call call) {
    try {
        return call();
    } catch (...) {
        if (std::current_exception()) throw;  // null for the unwinding, which is not a C++ exception
        for (;;) ::pause();
    }
}

/// Like `function(*arguments, **keywords)` in Python. `keywords` is a dict, or null.
inline pybind11::object call_with_keywords(const pybind11::object& function, const pybind11::tuple& arguments,
                                           pybind11::handle keywords) {
    PyObject* returned =
        run_or_wait_for_exit([&] { return PyObject_Call(function.ptr(), arguments.ptr(), keywords.ptr()); });
    if (returned == nullptr) throw pybind11::error_already_set();
    return pybind11::reinterpret_steal<pybind11::object>(returned);
}

/// Use this instead of `function(arguments...)` if the function can run Python code.
template <class... Arguments>
pybind11::object call_python(const pybind11::object& function, const Arguments&... arguments) {
    return call_with_keywords(function, pybind11::make_tuple(arguments...), nullptr);
}

/// Imports a module. Even for a loaded module, this runs Python code if a program has replaced `__import__`.
inline pybind11::module_ import_module(const char* name) {
    return run_or_wait_for_exit([&] { return pybind11::module_::import(name); });
}

/// Drops the reference in `object`. Use this instead of its destructor if freeing can run Python code.
inline void clear_reference(pybind11::object& object) {
    run_or_wait_for_exit([&] { Py_XDECREF(object.release().ptr()); });
}

}  // namespace redislock::bindings
