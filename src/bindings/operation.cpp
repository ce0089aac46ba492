// _core.Operation: an operation that Python creates and passes to a driver. asyncio tasks can await it,
// because it is a future: for asyncio, any object with the attribute `_asyncio_future_blocking` is one.
#include <pybind11/pybind11.h>
#include <structmember.h>

#include <new>
#include <utility>

#include "bindings/bindings.hpp"

namespace redislock::bindings {
namespace {

struct operation_fields {
    PyObject_HEAD operation_ptr operation;
    task_wait wait;
    PyObject* subject;  // null if it is unknown
    char blocking;      // `_asyncio_future_blocking`
};

operation_fields& fields_of(PyObject* self) noexcept { return *reinterpret_cast<operation_fields*>(self); }

void destroy(PyObject* self) {
    auto* type = Py_TYPE(self);
    fields_of(self).wait.~task_wait();
    fields_of(self).operation->subject = {};
    fields_of(self).operation.~operation_ptr();
    Py_XDECREF(fields_of(self).subject);
    PyObject_Free(self);
    Py_DECREF(type);
}

// Null, with a Python error, unless the operation was started for a task that does not have the outcome yet.
task_wait* wait_of(PyObject* self) noexcept {
    if (fields_of(self).wait.driver) return &fields_of(self).wait;
    PyErr_SetString(PyExc_RuntimeError,
                    "an operation can be awaited once, after an AsyncioDriver has started it");
    return nullptr;
}

// Continues `await operation`: first the task gets this object as its future, then the outcome.
PySendResult continue_await(PyObject* self, PyObject* /*value*/, PyObject** returned) {
    *returned = nullptr;
    task_wait* wait = wait_of(self);
    if (wait == nullptr) return PYGEN_ERROR;
    if (!wait->outcome) {
        fields_of(self).blocking = 1;
        *returned = Py_NewRef(self);
        return PYGEN_NEXT;
    }
    // An exception refers to the frames of the task, which can refer to this object. So it must not be kept.
    const task_wait ended = std::exchange(*wait, {});
    if (ended.failed) {
        PyErr_SetObject(py::type::handle_of(ended.outcome).ptr(), ended.outcome.ptr());
        return PYGEN_ERROR;
    }
    *returned = Py_NewRef(ended.outcome.ptr());
    return PYGEN_RETURN;
}

// The same for `next()`. `await` does not use it, but requires an iterator.
PyObject* continue_iteration(PyObject* self) {
    PyObject* returned = nullptr;
    if (continue_await(self, nullptr, &returned) != PYGEN_RETURN) return returned;
    PyErr_SetObject(PyExc_StopIteration, py::make_tuple(py::reinterpret_steal<py::object>(returned)).ptr());
    return nullptr;
}

std::string name_of(const py::object& self) {
    const auto& operation = *fields_of(self.ptr()).operation;
    return operation.statistics ? statistics::name_of(operation.counted_as) : "";
}

py::object outcome_of(const py::object& self) {
    const auto& ended_as = fields_of(self.ptr()).operation->ended_as;
    return ended_as ? py::object(py::str(statistics::outcome_name(*ended_as))) : py::none();
}

py::object subject_of(const py::object& self) {
    PyObject* subject = fields_of(self.ptr()).subject;
    return subject == nullptr ? py::none() : py::reinterpret_borrow<py::object>(subject);
}

PyObject* get_loop(PyObject* self, PyObject* /*unused*/) {
    const task_wait* wait = wait_of(self);
    return wait == nullptr ? nullptr : Py_NewRef(wait->loop.ptr());
}

PyObject* add_done_callback(PyObject* self, PyObject* const* arguments, Py_ssize_t count, PyObject* names) {
    if (count != 1 || names == nullptr || PyTuple_GET_SIZE(names) != 1) {
        PyErr_SetString(PyExc_TypeError, "add_done_callback takes a callback and its context");
        return nullptr;
    }
    task_wait* wait = wait_of(self);
    if (wait == nullptr) return nullptr;
    wait->callback = py::reinterpret_borrow<py::object>(arguments[0]);
    wait->context = py::reinterpret_borrow<py::object>(arguments[1]);
    if (!wait->outcome) Py_RETURN_NONE;
    return PyObject_CallMethod(wait->driver.ptr(), "continue_later", "O", self);
}

py::object cancel_task(const py::object& self, const py::object& message) {
    const task_wait* wait = wait_of(self.ptr());
    if (wait == nullptr) throw py::error_already_set();
    return wait->driver.attr("cancel_task")(self, message);
}

void close_coroutine(const py::object& self) {
    const task_wait* wait = wait_of(self.ptr());
    if (wait == nullptr) throw py::error_already_set();
    wait->driver.attr("abandon")(self);
}

std::uint32_t to_acks(const py::object& acks) { return to_count(acks, "acks", {0, wire::max_acks}); }

// None: as in the options of the client.
py::object require_acks(py::object self, const py::object& acks) {
    if (!acks.is_none()) fields_of(self.ptr()).operation->acks = to_acks(acks);
    return self;
}

operation_object continue_call(py::object self, bool has_sent) {
    fields_of(self.ptr()).operation->keeps_waiting = has_sent;
    return operation_object(std::move(self));
}

py::handle make_type() {
    static PyMethodDef methods[] = {
        {"add_done_callback", as_c_function(&add_done_callback), METH_FASTCALL | METH_KEYWORDS,
         "Have a callback resume the task that awaits this operation."},
        {"get_loop", &get_loop, METH_NOARGS, "Return the event loop of the task."},
        {}};
    static PyMemberDef members[] = {{"_asyncio_future_blocking", T_BOOL, offsetof(operation_fields, blocking),
                                     0, "True while asyncio checks the future that a task awaits."},
                                    {}};
    PyType_Slot slots[] = {{Py_tp_dealloc, reinterpret_cast<void*>(&destroy)},
                           {Py_tp_doc, const_cast<char*>("An operation that a driver runs once.")},
                           {Py_tp_methods, methods},
                           {Py_tp_members, members},
                           {Py_tp_iternext, reinterpret_cast<void*>(&continue_iteration)},
                           {Py_am_await, reinterpret_cast<void*>(&PyObject_SelfIter)},
                           {Py_am_send, reinterpret_cast<void*>(&continue_await)},
                           {0, nullptr}};
    PyType_Spec spec = {"redislock._core.Operation", sizeof(operation_fields), 0,
                        Py_TPFLAGS_DEFAULT | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
    PyObject* object = PyType_FromSpec(&spec);
    if (object == nullptr) throw py::error_already_set();
    const py::handle type = object;
    const auto define = [&](const char* name, auto function, const auto&... extra) {
        py::setattr(type, name, py::cpp_function(function, py::name(name), py::is_method(type), extra...));
    };
    const auto property = py::module_::import("builtins").attr("property");
    py::setattr(type, "name",
                property(py::cpp_function(&name_of), py::none(), py::none(),
                         "The name of the method that has made the operation."));
    py::setattr(type, "outcome",
                property(py::cpp_function(&outcome_of), py::none(), py::none(),
                         "The status or the name of the exception; None before the end."));
    py::setattr(type, "subject",
                property(py::cpp_function(&subject_of), py::none(), py::none(),
                         "The account, the names of the lock, or None."));
    define("__reduce__", &reject_pickling);
    define("with_acks", &require_acks, "acks"_a,
           "Return this operation. Its changes must be acknowledged by `acks` replicas.");
    define("continuing", &continue_call, "has_sent"_a = true,
           "Return this operation. If its call has sent a request, `fail_fast` does not apply to it.");
    define("cancel", &cancel_task, "msg"_a = py::none(), "Cancel the operation and the task that awaits it.");
    define("close", &close_coroutine,
           "Cancel the operation, because the coroutine that awaits it was closed.");
    return type;
}

py::handle operation_type;  // set during the import, and never destroyed

}  // namespace

void register_operation(py::module_& m) {
    operation_type = make_type();
    m.attr("Operation") = operation_type;
    m.def("check_acks", &to_acks, "acks"_a, "Raise the error that `with_acks` would raise.");
}

py::object wrap_operation(operation_ptr operation) {
    auto* object = PyObject_New(operation_fields, reinterpret_cast<PyTypeObject*>(operation_type.ptr()));
    if (object == nullptr) throw py::error_already_set();
    new (&object->operation) operation_ptr(std::move(operation));
    new (&object->wait) task_wait;
    object->subject = nullptr;
    object->blocking = 0;
    return py::reinterpret_steal<py::object>(reinterpret_cast<PyObject*>(object));
}

void describe_operation(py::handle operation, std::shared_ptr<statistics> statistics, std::size_t counted_as,
                        py::object subject) {
    auto& fields = fields_of(operation.ptr());
    fields.operation->statistics = std::move(statistics);
    fields.operation->counted_as = counted_as;
    fields.subject = subject.release().ptr();
    fields.operation->subject = fields.subject;
}

const operation_ptr* unwrap_operation(py::handle object) {
    if (reinterpret_cast<PyObject*>(Py_TYPE(object.ptr())) != operation_type.ptr()) return nullptr;
    return &fields_of(object.ptr()).operation;
}

task_wait& task_wait_of(py::handle operation) {
    if (unwrap_operation(operation) == nullptr) throw py::type_error("operation must be an Operation");
    return fields_of(operation.ptr()).wait;
}

}  // namespace redislock::bindings
