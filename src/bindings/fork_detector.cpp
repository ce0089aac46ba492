// _core.ForkDetector, for redislock/_base/fork.py.
#include "bindings/fork_detector.hpp"

#include "bindings/bindings.hpp"

namespace redislock::bindings {
namespace {

// NOLINTNEXTLINE(bugprone-exception-escape): get_value_and_holder throws only if it is given a type
int truth_of_detector(PyObject* self) noexcept {
    const auto stored = reinterpret_cast<py::detail::instance*>(self)->get_value_and_holder();
    const auto* detector = stored.value_ptr<fork_detector>();  // null if only __new__ was called
    return detector != nullptr && detector->has_forked() ? 1 : 0;
}

}  // namespace

void register_fork_detector(py::module_& m) {
    auto type = define_class<fork_detector>(
        m, "ForkDetector", "True in the children of the process that has created it or last called `reset`.");
    type.def(py::init<>())
        .def("__bool__", &fork_detector::has_forked)
        .def("reset", &fork_detector::reset, "Become false in this process.");
    // Every call of a client tests a detector, and a call through pybind11 takes many times as long.
    reinterpret_cast<PyTypeObject*>(type.ptr())->tp_as_number->nb_bool = &truth_of_detector;
    m.def("generation", &locks::generation,
          "Return the number of forks between the first process and this one.");
}

}  // namespace redislock::bindings
