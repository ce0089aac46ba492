// What the classes of results have in common: statuses, repr, equality and pickling.
#pragma once

#include <utility>

#include "bindings/bindings.hpp"

namespace redislock::bindings {

/// Returns a new reference to the member of the Python enum `redislock.Status`.
py::handle status_member(status value);

/// "NAME(key=value, ...)"
std::string repr_of(const char* name, const py::dict& fields);

/// Defines __eq__: values are equal if `get_fields` returns equal Python objects for them.
template <class Value, class GetFields>
void define_equality(py::class_<Value>& type, GetFields get_fields) {
    type.def("__eq__", [get_fields](const Value& self, const py::object& other) -> py::object {
        if (!py::isinstance<Value>(other)) return py::reinterpret_borrow<py::object>(Py_NotImplemented);
        return py::bool_(get_fields(self).equal(get_fields(other.cast<const Value&>())));
    });
}

/// Pickles a value that consists of `members`, given in the order of their declaration, as a call of the
/// module's function `maker`. Not with __setstate__: Python would first create an object without calling its
/// constructor, which is undefined behaviour in pybind11. For the same reason this removes __new__.
template <class Value, class... Members>
void define_pickling(py::module_& m, py::class_<Value>& type, const char* maker,
                     Members Value::*... members) {
    m.def(
        maker, [](Members... values) { return Value{std::move(values)...}; },
        "Return a copy of a pickled object.");
    type.def("__reduce__", [maker, members...](const Value& self) -> py::tuple {
        return py::make_tuple(py::module_::import("redislock._core").attr(maker),
                              py::make_tuple(self.*members...));
    });
    reinterpret_cast<PyTypeObject*>(type.ptr())->tp_new = nullptr;
}

}  // namespace redislock::bindings

template <>
class pybind11::detail::type_caster<redislock::status> {
public:
    static constexpr auto name = const_name("redislock._base.status.Status");
    static handle cast(redislock::status value, return_value_policy /*policy*/, handle /*parent*/) {
        return redislock::bindings::status_member(value);
    }
};
