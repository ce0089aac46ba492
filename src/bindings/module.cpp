// redislock._core: the native part of the package. Private; users import `redislock`.
#include <pybind11/typing.h>

#include <string>

#include "accounts/scripts.hpp"
#include "bindings/bindings.hpp"
#include "coordination/scripts.hpp"
#include "locks/scripts.hpp"
#include "relay/scripts.hpp"
#include "types/defaults.hpp"
#include "wire/build_info.hpp"

namespace redislock::bindings {
namespace {

py::dict build_info() {
    return py::dict("version"_a = REDISLOCK_VERSION, "hiredis"_a = wire::hiredis_version(),
                    "tls"_a = !wire::tls_version().empty(), "openssl"_a = wire::tls_version(),
                    "compiler"_a = REDISLOCK_COMPILER);
}

py::typing::Dict<py::str, py::float_> default_settings() {
    return py::dict("history_limit"_a = defaults::history_limit,
                    "idempotency_ttl"_a = seconds(defaults::idempotency_ttl),
                    "max_retries"_a = defaults::max_retries, "lock_wait"_a = seconds(defaults::lock_wait),
                    "lock_lease"_a = seconds(defaults::lock_lease),
                    "least_conflict_pause"_a = seconds(defaults::min_conflict_pause),
                    "most_conflict_pause"_a = seconds(defaults::max_conflict_pause));
}

py::typing::Dict<py::str, py::str> script_names() {
    py::typing::Dict<py::str, py::str> names;
    const auto add_folder = [&names](const std::string& folder, const auto& embedded) {
        for (const engine::script* script : embedded)
            names[py::str(std::string(script->sha1))] = py::str(folder + "/" + std::string(script->name));
    };
    add_folder("accounts", accounts::scripts::all);
    add_folder("coordination", coordination::scripts::all);
    add_folder("locks", locks::scripts::all);
    add_folder("relay", relay::scripts::all);
    return names;
}

}  // namespace
}  // namespace redislock::bindings

// Needs no GIL: all shared state is guarded by mutexes.
PYBIND11_MODULE(_core, m, pybind11::mod_gil_not_used()) {
    using namespace redislock::bindings;
    m.doc() = "The native core of redislock. Private: import redislock instead.";
    m.def("build_info", &build_info, "Return the version and the features of this build.");
    m.def("default_settings", &default_settings,
          "Return the default of each setting by name; durations are in seconds.");
    m.def("script_names", &script_names,
          "Return the name of each Lua script by its SHA-1, such as 'locks/acquire'.");
    m.def("keep_imports", &keep_imports, "Keep what calls in finalizers need when imports no longer work.");
    register_fork_detector(m);
    register_options(m);
    register_results(m);
    register_operation(m);
    register_accounts(m);
    register_coordination(m);
    register_place_in_line(m);
    register_thread_driver(m);
    register_loop_driver(m);
    register_asyncio_driver(m);
    register_histogram(m);
    register_load(m);
    register_memory(m);
    register_guard(m);
    register_held_lock(m);
    register_locks(m);
    register_relay(m);
    register_probe(m);
}
