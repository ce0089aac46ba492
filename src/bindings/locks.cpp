// _core.Locks: makes operations on locks. Arguments are checked before an operation is created.
#include <utility>

#include "bindings/acquire_operation.hpp"
#include "bindings/drivers.hpp"
#include "bindings/held_lock.hpp"
#include "bindings/operation_factory.hpp"
#include "locks/acquire.hpp"
#include "locks/holding.hpp"
#include "locks/identity.hpp"
#include "locks/listing.hpp"

namespace redislock::bindings {
namespace {

using locks::target;

// ---- operations

// The next three functions take a HeldLock, of which the operation then owns a copy. The copy keeps the lock
// service running.

engine::finishes<bool> release_held(context& ctx, const python_held_lock& held) {
    return locks::release(ctx, *held.service, held.lock);
}

engine::finishes<bool> extend_held(context& ctx, const python_held_lock& held, nanos lease) {
    return locks::extend(ctx, *held.service, *held.lock, lease);
}

engine::reads<bool> wait_until_lost(context& ctx, const python_held_lock& held, nanos timeout) {
    return locks::wait_lost(ctx, held.lock, timeout);
}

engine::finishes<bool> close_locks(context& ctx, const service_ptr& service) {
    return locks::release_for_client(ctx, *service);
}

py::object seconds_or_none(std::int64_t milliseconds) {
    if (milliseconds < 0) return py::none();
    return py::float_(static_cast<double>(milliseconds) / 1e3);
}

// Other programs can write anything into the keys of a lock.
std::string kind_or_mutex(char letter) {
    const bool known = std::string_view("mprw").contains(letter);
    return {known ? letter : 'm'};
}

py::object locks_as_dicts(const std::vector<locks::lock_info>& listing) {
    py::list found;
    for (const auto& lock : listing) {
        py::list holders;
        for (const auto& entry : lock.holders) {
            holders.append(py::dict("token"_a = py::bytes(entry.token), "kind"_a = kind_or_mutex(entry.kind),
                                    "fence"_a = entry.fence, "left"_a = seconds_or_none(entry.left_ms)));
        }
        py::list waiters;
        for (const auto& entry : lock.waiters) {
            const double since = static_cast<double>(entry.since_us) / 1e6;
            waiters.append(py::dict("token"_a = py::bytes(entry.token), "kind"_a = kind_or_mutex(entry.kind),
                                    "since"_a = since));
        }
        found.append(py::dict("name"_a = py::bytes(lock.name),
                              "now"_a = static_cast<double>(lock.now_ms) / 1e3, "fence"_a = lock.fence,
                              "holders"_a = holders, "waiters"_a = waiters, "holding"_a = lock.holding,
                              "waiting"_a = lock.waiting));
    }
    return found;
}

// ---- arguments

std::string to_bytes(const py::handle& object, const char* name) {
    if (PyBytes_Check(object.ptr()) != 0) return py::reinterpret_borrow<py::bytes>(object);
    return to_text(py::reinterpret_borrow<py::object>(object), name);
}

std::vector<std::string> to_list_of_bytes(const py::object& objects, const char* name) {
    std::vector<std::string> bytes;
    for (const auto& item : py::reinterpret_borrow<py::iterable>(objects))
        bytes.push_back(to_bytes(item, name));
    return bytes;
}

locks::kind to_kind(const py::object& object) {
    const auto text = to_text(object, "kind");
    for (const auto lock_kind :
         {locks::kind::mutex, locks::kind::permit, locks::kind::reader, locks::kind::writer}) {
        if (text == locks::letter_of(lock_kind)) return lock_kind;
    }
    throw py::value_error("kind must be 'm', 'p', 'r' or 'w'");
}

target to_target(const key_space& space, const py::object& names, const py::object& kind,
                 const py::object& limit = py::int_(1)) {
    const auto bytes = to_list_of_bytes(names, "name");
    const std::uint32_t max_holders = to_count(limit, "limit", {1, 1'000'000});
    return unwrap(target::make(bytes, to_kind(kind), max_holders, space));
}

locks::acquire_options to_acquire_options(const py::object& lease, const py::object& wait,
                                          const py::object& max_hold) {
    locks::acquire_options options;
    if (!lease.is_none()) options.lease = to_expiry(lease, "lease");
    if (options.lease != locks::no_lease && options.lease < locks::min_lease)
        throw py::value_error("lease must be at least 0.003 seconds; a shorter one ends before the reply");
    options.wait = wait.is_none() ? never : to_nanos(wait, "wait", true);
    if (!max_hold.is_none()) options.max_hold = to_nanos(max_hold, "max_hold", false);
    return options;
}

// ---- operations of interrupted callers

// `_core.Cleanup`: rule "native guard" in architecture.md.
class cleanup {
public:
    cleanup(service_ptr service, operation_ptr operation)
        : service_(std::move(service)), operation_(std::move(operation)) {}
    cleanup(const cleanup&) = delete;
    cleanup& operator=(const cleanup&) = delete;
    ~cleanup() {
        try {
            run();
        } catch (...) {  // NOLINT(bugprone-empty-catch): what is reserved will expire
        }
    }

    void run() {
        if (!needed || !operation_ || made_in_ != locks::generation()) return;
        auto started = service_->start();  // fails if the process is exiting
        if (started) (*started)->run_unattended(std::exchange(operation_, nullptr));
        engine::finish_late_work();
    }

    bool needed = true;

private:
    service_ptr service_;
    operation_ptr operation_;
    std::uint32_t made_in_ = locks::generation();  // a forked child does not own what its parent has reserved
};

// ---- the factory

// A lock service discards its log. So it gets an `outage` of its own; otherwise, the client would not log the
// outages that the service notices first.
engine::backend_factory make_service_backend_factory(client_options options) {
    options.outage = std::make_shared<engine::outage>();
    options.server.fail_fast = false;  // all its requests finish something
    return make_backend_factory(options);
}

class locks_factory : public operation_factory {
public:
    locks_factory(const client_options& options, const py::object& warn_after, const py::object& prefix)
        : operation_factory(options),
          warn_after_(warn_after.is_none() ? default_warning
                                           : to_nanos(warn_after, "lock_wait_warning", true)),
          service_(std::make_shared<locks::lock_service_handle>(
              locks::server_key{options.server.destination(), options.memory_server.get(),
                                key_space(to_text(prefix, "prefix"))},
              make_service_backend_factory(options))) {}

    operation_ptr acquire(const py::object& names, const py::object& kind, const py::object& token,
                          const py::object& lease, const py::object& wait, const py::object& limit, bool fair,
                          bool detect, bool renew, const py::object& max_hold, bool watched,
                          const py::object& keep_fence, bool as_keys, const py::object& timeout) const {
        auto options = to_acquire_options(lease, wait, max_hold);
        options.round_trip = timeout_of(timeout);
        if (warn_after_ > 0) options.warn_after = warn_after_;
        options.holds = {statistics(), &statistics()->lock_holds};
        options.barging = !fair;
        options.find_deadlocks = detect;
        options.renew = renew;
        options.report_loss = watched || renew;
        auto token_bytes = to_bytes(token, "token");
        if (token_bytes.empty()) throw py::value_error("token must not be empty");
        auto target = to_target(as_keys ? space().with_names_as_keys() : space(), names, kind, limit);
        if (!keep_fence.is_none()) target.keep_fence = to_expiry(keep_fence, "keep_fence");
        return std::make_shared<acquire_operation>(service_,
                                                   std::make_shared<const locks::target>(std::move(target)),
                                                   std::move(options), std::move(token_bytes));
    }

    const key_space& space() const noexcept { return service_->space(); }

    py::object close(const py::object& timeout) const {
        service_->close();
        if (service_->started() == nullptr) return py::none();  // no lock is renewed
        return py::cast(make(timeout, close_locks, service_));
    }
    std::unique_ptr<cleanup> make_cleanup(const operation_ptr& operation) const {
        check_not_started(*operation);
        return std::make_unique<cleanup>(service_, operation);
    }

    operation_ptr release(const python_held_lock& lock, const py::object& timeout) const {
        return count_false_as(statistics::lock_lost, make(timeout, release_held, lock));
    }
    operation_ptr release_token(const py::object& names, const py::object& kind, const py::object& token,
                                const py::object& timeout) const {
        return count_false_as(
            statistics::lock_not_owned,
            make(timeout, locks::release_token, to_target(space(), names, kind), to_bytes(token, "token")));
    }
    operation_ptr extend(const python_held_lock& lock, const py::object& seconds,
                         const py::object& timeout) const {
        return count_false_as(statistics::lock_lost,
                              make(timeout, extend_held, lock, to_expiry(seconds, "lease")));
    }
    operation_ptr list(const py::object& names, const py::object& timeout, const py::object& first,
                       const py::object& tokens) const {
        std::vector<std::string> bytes;
        if (!names.is_none()) {
            bytes = to_list_of_bytes(names, "name");
            if (bytes.empty()) throw py::value_error("names must not be empty; use None for all locks");
            for (const auto& name : bytes) unwrap(check_lookup_length(name, "name"));
        }
        locks::selection wanted;
        if (!first.is_none()) {
            wanted.max_holders = to_count(first, "first", {0, 1'000'000});
            wanted.max_waiters = 0;
            wanted.tokens = to_list_of_bytes(tokens, "token");
        }
        return make<locks_as_dicts>(timeout, locks::list, space(), std::move(bytes), std::move(wanted));
    }
    operation_ptr wait_lost(const python_held_lock& lock, const py::object& seconds) const {
        const nanos limit = seconds.is_none() ? never : to_nanos(seconds, "timeout", true);
        return make_operation(never, wait_until_lost, lock, limit);
    }

private:
    static constexpr nanos default_warning = 60 * second;

    nanos warn_after_;  // 0: never
    service_ptr service_;
};

void register_cleanup(py::module_& m) {
    define_class<cleanup>(m, "Cleanup",
                          "An operation that runs in the background if a caller is interrupted, even if the\n"
                          "client is closed: when this object is deleted while `needed` is true.")
        .def_readwrite("needed", &cleanup::needed)
        .def("run", &cleanup::run, "Run the operation now, unless it has run or is not needed.");
}

void check_lock_durations(const py::object& lease, const py::object& wait, const py::object& max_hold) {
    to_acquire_options(lease, wait, max_hold);
}

void end_locks() {
    const py::gil_scoped_release released;
    locks::end_all();
}

// Python never calls `end_locks` while a daemon thread refers to `_LastExitFunction`, as after
// `gc.get_objects()`. This runs when the interpreter is gone, so it must not call Python.
void end_locks_after_python() noexcept {
    try {
        locks::end_all();
    } catch (...) {  // NOLINT(bugprone-empty-catch): without memory, the locks end with their leases
    }
}

void register_lock_functions(py::module_& m) {
    Py_AtExit(end_locks_after_python);  // fails if it has 32 functions; ours is only a fallback
    m.def(
        "check_lock_name",
        [](const py::bytes& name) { unwrap(check_public_name(std::string_view(name), "a lock's name")); },
        "name"_a, "Raise ValueError if a name is too long, or is reserved for the keys of redislock.");
    m.def("check_lock_durations", &check_lock_durations, "lease"_a, "wait"_a, "max_hold"_a,
          "Raise the error that `Locks.acquire` would raise for these arguments.");
    m.def(
        "make_token",
        [](const std::string& caller, const std::string& client_name) {
            return py::bytes(locks::make_token(caller, client_name));
        },
        "caller"_a, "client_name"_a = "",
        "Return a unique token that names its owner and contains 128 random bits.");
    m.def("end_locks", &end_locks,
          "Release the locks that end with their clients, and stop the background thread.\n\n"
          "Takes at most one second. Afterwards, no lock can be waited for.");
}

void define_lock_queries(factory_class<locks_factory, 0>& type) {
    const auto none = py::none();
    type.def("list", &locks_factory::list, "names"_a = none, "timeout"_a = none, py::kw_only(),
             "first"_a = none, "tokens"_a = py::tuple(),
             "List holders and waiters of these locks; None: of all locks that are held or waited for.\n\n"
             "With `first`, list only that many holders, those among `tokens`, and the holder of a mutex.\n"
             "The server then only counts the other holders and the waiters.");
}

}  // namespace

void register_locks(py::module_& m) {
    const auto none = py::none();
    register_cleanup(m);
    register_lock_functions(m);
    factory_class<locks_factory, 0> type(
        m, "Locks", "lock.",
        "Makes operations on locks; does no I/O.\n\n"
        "Every method checks its arguments and returns an Operation for a driver. `kind` is 'm' for a\n"
        "mutex, 'p' for a permit of a semaphore, 'r' for a reader, 'w' for a writer. Durations are in\n"
        "seconds. `timeout` limits each round trip; default: the timeout of the options.");
    define_lock_queries(type);
    type.def(py::init<const client_options&, const py::object&, const py::object&>(), "options"_a,
             "warn_after"_a = none, "prefix"_a = "")
        .def("acquire", &locks_factory::acquire, "names"_a, "kind"_a, "token"_a, "lease"_a, "wait"_a,
             py::kw_only(), "limit"_a = 1, "fair"_a = true, "detect"_a = true, "renew"_a = false,
             "max_hold"_a = none, "watched"_a = false, "keep_fence"_a = none, "as_keys"_a = false,
             "timeout"_a = none,
             "Acquire all names together. The result is a HeldLock, or None if `wait` expired first.\n\n"
             "Args:\n"
             "    token: identifies this acquisition on the server; must be unique.\n"
             "    lease: when the lock expires; None: never.\n"
             "    wait: how long to wait for the lock; None: no limit.\n"
             "    limit: the number of permits of a semaphore.\n"
             "    fair: wait behind callers that came earlier.\n"
             "    detect: raise DeadlockError if the wait would never end.\n"
             "    renew: renew the lease in the background, for at most `max_hold` (None: no limit).\n"
             "    watched: report the loss of the lock to `take_lost`, as with `renew`.\n"
             "    keep_fence: not for mutexes: how long the last fencing token is stored after the release.\n"
             "    as_keys: the names are complete keys, and do not get the prefix.")
        .def("close", &locks_factory::close, "timeout"_a,
             "Release the locks that are renewed until the client closes; they count as lost immediately.\n\n"
             "Returns None instead of an operation if no lock is renewed.")
        .def("make_cleanup", &locks_factory::make_cleanup, "operation"_a,
             "Return a Cleanup that runs the operation.")
        .def("release", &locks_factory::release, "lock"_a, "timeout"_a = none,
             "Release a HeldLock. The result is False if it was lost before.")
        .def("release_token", &locks_factory::release_token, "names"_a, "kind"_a, "token"_a,
             "timeout"_a = none,
             "Release a lock by its token, or stop waiting for it. The result is False if it was not held.")
        .def("extend", &locks_factory::extend, "lock"_a, "seconds"_a, "timeout"_a = none,
             "Set the lease of a HeldLock to `seconds` from now.\n\n"
             "The result is False if the lock was lost.")
        .def("wait_lost", &locks_factory::wait_lost, "lock"_a, "seconds"_a,
             "Wait until a HeldLock is lost. The result is False after `seconds`, or if it was released.")
        .def_property_readonly(
            "start", [](const locks_factory& self) { return self.space().start(); },
            "The text before all keys and channels: the prefix and a colon, or nothing for the default "
            "prefix.");
}

}  // namespace redislock::bindings
