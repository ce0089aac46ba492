// _core.HeldLock, and the function that reports lost locks.
#include "bindings/held_lock.hpp"

#include <pybind11/stl.h>

#include <optional>

#include "locks/notices.hpp"

namespace redislock::bindings {
namespace {

using locks::held_lock;

py::typing::Optional<py::float_> remaining_seconds(const python_held_lock& self) {
    if (self.lock->released()) return py::float_(0.0);
    const nanos deadline = self.lock->deadline();
    const nanos now = monotonic_now();
    if (self.lock->lost(now)) return py::float_(0.0);
    if (deadline == never) return py::none();
    return py::float_(static_cast<double>(deadline - now) / 1e9);
}

std::optional<double> lease_seconds(const python_held_lock& self) {
    const nanos lease = self.lock->lease();
    return lease == locks::no_lease ? std::nullopt : std::optional(seconds(lease));
}

py::tuple names_of(const python_held_lock& self) {
    const auto& locks = self.lock->target.locks;
    py::tuple names(locks.size());
    for (std::size_t i = 0; i < locks.size(); ++i) names[i] = py::bytes(locks[i].name);
    return names;
}

void set_ends_with_client(const python_held_lock& self, bool ends_with_client) {
    self.lock->ends_with_client = ends_with_client;
    // Another thread may have closed the client since the lock was acquired.
    if (!ends_with_client || !self.service || !self.service->closed()) return;
    if (auto* started = self.service->started()) started->release_for(self.service.get(), nullptr);
}

void wait_for_notice(const py::object& seconds) {
    const nanos timeout = to_nanos(seconds, "seconds", true);
    const py::gil_scoped_release released;
    locks::wait_for_notice(timeout);
}

std::optional<python_held_lock> take_lost() {
    auto found = locks::take_loss();
    if (!found) return std::nullopt;
    return python_held_lock(std::move(found), nullptr, false);
}

void log_lock_warnings() {
    for (auto& warning : locks::take_warnings()) emit_log({{engine::log_level::warning, std::move(warning)}});
}

void define_held_lock(py::module_& m) {
    define_class<python_held_lock>(m, "HeldLock", "A lock that was acquired.")
        .def_property_readonly("names", &names_of)
        .def_property_readonly(
            "kind",
            [](const python_held_lock& self) {
                return std::string(locks::letter_of(self.lock->target.kind));
            },
            "'m': mutex, 'p': permit, 'r': reader, 'w': writer.")
        .def_property_readonly("token",
                               [](const python_held_lock& self) { return py::bytes(self.lock->token); })
        .def_property_readonly(
            "fence", [](const python_held_lock& self) { return self.lock->fences.front(); },
            "The fencing token of the first name.")
        .def_property_readonly(
            "fences", [](const python_held_lock& self) -> py::tuple { return py::cast(self.lock->fences); },
            "The fencing tokens, in the order of `names`.")
        .def_property_readonly(
            "remaining", &remaining_seconds,
            "Seconds for which the lock is certainly held: 0.0 if lost or released, None without a lease.")
        .def_property_readonly("lease", &lease_seconds, "Seconds of the latest lease; None without a lease.")
        .def_property_readonly(
            "lost", [](const python_held_lock& self) { return self.lock->lost(monotonic_now()); },
            "Whether the lease has ended, or the server has reported the loss.")
        .def_property_readonly(
            "renewal_failure",
            [](const python_held_lock& self) { return to_message(self.lock->renewal_failure()); },
            "Why the last renewal has failed; empty if it has not.")
        .def_property_readonly("released", [](const python_held_lock& self) { return self.lock->released(); })
        .def_readwrite("kept", &python_held_lock::kept,
                       "Whether the caller has stored this object. If not, deleting the object releases\n"
                       "the lock.")
        .def_readwrite("reports_deletion", &python_held_lock::reports_deletion,
                       "Whether deleting this object reports the lock to `take_lost`.")
        .def_property(
            "ends_with_client",
            [](const python_held_lock& self) { return self.lock->ends_with_client.load(); },
            &set_ends_with_client, "Whether closing the client releases the lock, if it is renewed.")
        .def_property(
            "is_renewal_paused",
            [](const python_held_lock& self) { return self.lock->is_renewal_paused.load(); },
            [](const python_held_lock& self, bool is_paused) { self.lock->is_renewal_paused = is_paused; },
            "While this is true, the lease is not renewed.")
        .def(
            "claim_log", [](const python_held_lock& self) { return self.lock->claim_log(); },
            "Return whether the caller has to log the loss of the lock: true at the first call only.")
        .def(
            "count_loss", [](const python_held_lock& self) { self.lock->count_end(true); },
            "Count the lock as lost in the statistics, unless it was counted before.")
        .def(
            "copy", [](const python_held_lock& self) { return python_held_lock(self); },
            "Return another object for the same lock.")
        .def(
            "give_back", [](const python_held_lock& self) { self.give_back(); },
            "Release the lock without waiting for the reply.")
        .def("give_back_after", &python_held_lock::give_back, "operation"_a,
             "Run an operation that has not started, and then release the lock. Wait for neither.");
}

}  // namespace

void register_held_lock(py::module_& m) {
    define_held_lock(m);
    m.def("wait_for_notice", &wait_for_notice, "seconds"_a,
          "Wait until `take_lost` or `log_lock_warnings` has something to do, at most for `seconds`.");
    m.def("take_lost", &take_lost,
          "Return the next lock that is lost, of those acquired with `renew` or `watched`, or whose object\n"
          "with `reports_deletion` was deleted. Return None if there is none.");
    m.def("log_lock_warnings", &log_lock_warnings,
          "Log the warnings of the background thread, such as a failed renewal.");
}

}  // namespace redislock::bindings
