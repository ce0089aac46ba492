// _core.Options, and the choice between a real server and memory://.
#include <pybind11/stl.h>
#include <pybind11/typing.h>

#include "bindings/allowed_servers.hpp"
#include "bindings/bindings.hpp"
#include "client/backend_factory.hpp"
#include "wire/stray_characters.hpp"
#include "wire/url.hpp"

namespace redislock::bindings {
namespace {

// Owned by the Python thread that calls the user's function.
struct python_credentials {
    std::shared_ptr<wire::credentials> shared = std::make_shared<wire::credentials>();
};

void refuse_stray_character(const std::string& setting, std::string_view text) {
    if (const auto stray = wire::find_stray_character(text))
        raise({errc::configuration, setting + ' ' + *stray});
}

// Python's clients refuse more stray characters than `parse_url`, which knows only some of ASCII.
wire::url_options parse_strictly(const std::string& url) {
    refuse_stray_character("the URL", url);
    auto parsed = unwrap(wire::parse_url(url));
    refuse_stray_character("the URL's prefix", parsed.accounts.prefix.value_or(""));
    refuse_stray_character("the URL's balance_key", parsed.accounts.balance_key);
    refuse_stray_character("the URL's stock_key", parsed.accounts.stock_key);
    return parsed;
}

client_options make_options(const std::string& url,
                            const std::vector<std::pair<std::string, std::string>>& overrides,
                            const std::optional<python_credentials>& credentials) {
    auto parsed = parse_strictly(url);
    client_options options;
    options.url = url;
    options.server = std::move(parsed.server);
    options.accounts = std::move(parsed.accounts);
    options.server.library_version = REDISLOCK_VERSION;
    options.server.checks_eviction = true;
    for (const auto& [name, value] : overrides) unwrap(wire::set_option(options.server, name, value));
    if (credentials) {
        if (!options.server.username.empty() || !options.server.password.empty()) {
            raise(
                {errc::configuration,
                 "credentials= replaces user name and password: remove them from the URL and the arguments"});
        }
        options.server.credentials = credentials->shared;
    }
    if (options.server.scheme == wire::scheme::memory)
        options.memory_server = memory::server::named(options.server.path);
    return options;
}

// (number, total seconds, longest)
py::tuple duration_as_tuple(const duration_counter& counter) {
    return py::make_tuple(counter.count(), seconds(counter.total()), seconds(counter.longest()));
}

py::typing::Dict<py::str, py::object> read_statistics(const client_options& options) {
    const auto& found = *options.statistics;
    py::dict calls;
    for (std::size_t operation = 0; operation < statistics::max_operations; ++operation) {
        const auto* counters = found.calls(operation);
        if (counters == nullptr) continue;
        py::dict outcomes;
        for (std::size_t i = 0; i < counters->size(); ++i) {
            const std::uint64_t count = (*counters)[i].load(std::memory_order_relaxed);
            if (count == 0) continue;
            // Some errors have the same exception.
            const py::str name(statistics::outcome_name(i));
            outcomes[name] = outcomes.attr("get")(name, 0).cast<std::uint64_t>() + count;
        }
        if (!outcomes.empty()) calls[py::str(statistics::name_of(operation))] = outcomes;
    }
    const auto& connections = *options.outage->counts;
    return py::dict("calls"_a = calls, "retries"_a = found.retries(),
                    "connections"_a = connections.open.load(), "reconnects"_a = connections.lost.load(),
                    "lock_waits"_a = duration_as_tuple(found.lock_waits),
                    "lock_holds"_a = duration_as_tuple(found.lock_holds.durations),
                    "locks_lost"_a = found.lock_holds.lost.load());
}

void reset_statistics(const client_options& options) {
    options.statistics->clear();
    options.outage->counts->open = 0;
    options.outage->counts->lost = 0;
}

// (address, number, service), see `database_address`. Paths are bytes that need not be UTF-8.
using database_tuple = std::tuple<py::str, std::optional<std::int64_t>, std::string>;

database_address to_database(const database_tuple& database) {
    const auto& [address, number, service] = database;
    return {py::module_::import("os").attr("fsencode")(address).cast<std::string>(), number, service};
}

std::vector<database_tuple> to_tuples(const std::vector<database_address>& databases) {
    const py::object decode = py::module_::import("os").attr("fsdecode");
    std::vector<database_tuple> tuples;
    tuples.reserve(databases.size());
    for (const auto& [address, number, service] : databases)
        tuples.emplace_back(decode(py::bytes(address)), number, service);
    return tuples;
}

void check_protection(const client_options& options) {
    if (const auto refusal = refuse_unless_allowed(options.server)) raise(*refusal);
}

void register_allowed_servers(py::module_& m) {
    m.def(
        "allow_database", [](const database_tuple& database) { allow_database(to_database(database)); },
        "database"_a, "Allow (address, number, service). The number None stands for all databases.");
    m.def(
        "revoke_database", [](const database_tuple& database) { revoke_database(to_database(database)); },
        "database"_a, "Undo one call of `allow_database`.");
    m.def("allowed_databases", [] { return to_tuples(allowed_databases()); }, "Return what is allowed now.");
    m.def("protect_other_servers", &protect_other_servers, "advice"_a,
          "Let the clients of this process change only allowed databases; None: all.\n\n"
          "Elsewhere, calls that begin a change, acquire a lock, refund, delete or unlock then raise\n"
          "ConfigurationError with `advice`, after the handshake. Calls that read or finish something work.");
    m.def("count_refusals", &count_refusals, "Return how many calls were refused so far, by URL.");
}

void register_credentials(py::module_& m) {
    define_class<python_credentials>(
        m, "Credentials",
        "A user name and a password that can change. Connections share them.\n\n"
        "A thread calls `wait`, then the user's function, then `store` or `fail`.")
        .def(py::init<>())
        .def(
            "wait",
            [](const python_credentials& self, const py::object& seconds) {
                const nanos timeout = seconds.is_none() ? never : to_nanos(seconds, "seconds", true);
                const py::gil_scoped_release released;
                return self.shared->wait(timeout);
            },
            "seconds"_a,
            "Wait until a connection needs new credentials, at most for `seconds`; None: no limit.\n\n"
            "Return False after `stop`.")
        .def(
            "store",
            [](const python_credentials& self, const py::bytes& username, const py::bytes& password,
               bool called) { self.shared->store({username, password}, called); },
            "username"_a, "password"_a, "called"_a,
            "Use these from now on. `called`: the function has returned them.")
        .def(
            "fail",
            [](const python_credentials& self, const std::string& reason) { self.shared->fail(reason); },
            "reason"_a, "The function has failed. The last credentials remain in use.")
        .def("stop", [](const python_credentials& self) { self.shared->stop(); })
        .def("reset_after_fork", [](const python_credentials& self) { self.shared->reset_after_fork(); });
}

}  // namespace

engine::backend_factory make_backend_factory(const client_options& options) {
    wire::options server = options.server;
    server.shared_tls = options.tls;
    return redislock::make_backend_factory(server, options.memory_server, options.outage);
}

namespace {

template <class Class>
void define_url_methods(Class& options) {
    options
        .def(
            "has_option",
            [](const client_options& self, const std::string& name) {
                return wire::has_option(self.url, name);
            },
            "name"_a, "Return whether the URL has a parameter of this name.")
        .def(
            "url_without",
            [](const client_options& self, const std::vector<std::string>& names) {
                return wire::without_options(self.url, names);
            },
            "names"_a, "Return the URL, with its password, but without the parameters of these names.")
        .def(
            "url_with_database",
            [](const client_options& self, std::int64_t db) { return wire::with_database(self.url, db); },
            "db"_a, "Return the URL of one server, with its password, but with another database.");
}

template <class Class>
void define_account_options(Class& options) {
    options
        .def_property_readonly(
            "prefix", [](const client_options& self) { return self.accounts.prefix; },
            "The URL's parameter of this name, or None.")
        .def_property_readonly(
            "balance_key", [](const client_options& self) { return self.accounts.balance_key; },
            "The URL's parameter of this name, or an empty text.")
        .def_property_readonly(
            "stock_key", [](const client_options& self) { return self.accounts.stock_key; },
            "The URL's parameter of this name, or an empty text.")
        .def_property_readonly(
            "change_stream", [](const client_options& self) { return self.accounts.change_stream; },
            "The URL's parameter of this name, or False.")
        .def_property_readonly(
            "history_limit", [](const client_options& self) { return self.accounts.history_limit; },
            "The URL's parameter of this name, or None.");
}

template <class Class>
void define_protection_methods(Class& options) {
    options
        .def(
            "databases", [](const client_options& self) { return to_tuples(databases_of(self.server)); },
            "Return the URL's databases for `allow_database`; none for memory://.")
        .def(
            "was_allowed", [](const client_options& self) { return was_allowed(self.server); },
            "Return whether `allow_database` was ever called for each of these.")
        .def("check_protection", &check_protection,
             "Raise ConfigurationError if the protection refuses changes.");
}

}  // namespace

void register_options(py::module_& m) {
    register_credentials(m);
    register_allowed_servers(m);
    m.def(
        "find_stray_character",
        [](const py::bytes& text) { return wire::find_stray_character(std::string(text)); }, "text"_a,
        "Describe a character that an editor or a shell has probably added to a UTF-8 text, or return None.");
    auto options = define_class<client_options>(
        m, "Options",
        "The address of a server and the options of its connections.\n\n"
        "`overrides` are (name, value) pairs that take precedence over the URL.\n"
        "`credentials` replaces the user name and the password.\n"
        "Raises ConfigurationError if something is invalid. `timeout` is in\n"
        "seconds.");
    options
        .def(py::init(&make_options), "url"_a,
             "overrides"_a = std::vector<std::pair<std::string, std::string>>{}, "credentials"_a = py::none())
        .def_property_readonly(
            "url", [](const client_options& self) { return self.server.redacted(); },
            "The URL without its password.")
        .def_property_readonly(
            "is_in_memory", [](const client_options& self) { return self.memory_server != nullptr; },
            "Whether the URL begins with memory://.")
        .def_property_readonly(
            "is_single_server",
            [](const client_options& self) { return self.server.deployment == wire::deployment::single; },
            "Whether the URL names neither a cluster nor Sentinels.")
        .def_property_readonly(
            "login",
            [](const client_options& self) {
                return std::pair(py::bytes(self.server.username), py::bytes(self.server.password));
            },
            "The user name and the password, which need not be UTF-8.")
        .def_property_readonly("host", [](const client_options& self) { return self.server.host; })
        .def_property_readonly("port", [](const client_options& self) { return self.server.port; })
        .def_property_readonly("client_name",
                               [](const client_options& self) { return self.server.client_name; })
        .def_property_readonly("path", [](const client_options& self) { return self.server.path; })
        .def_property_readonly("db", [](const client_options& self) { return self.server.db; })
        .def_property_readonly("timeout",
                               [](const client_options& self) { return seconds(self.server.timeout); })
        .def_property_readonly("max_connections",
                               [](const client_options& self) { return self.server.max_connections; })
        .def_property_readonly("max_contenders",
                               [](const client_options& self) { return self.server.max_contenders; })
        .def_property_readonly(
            "is_cluster",
            [](const client_options& self) { return self.server.deployment == wire::deployment::cluster; },
            "Whether the URL names a cluster.")
        .def_property_readonly("allow_eviction",
                               [](const client_options& self) { return self.server.allow_eviction; })
        .def_property_readonly("acks",
                               [](const client_options& self) { return self.server.acks.value_or(0); })
        .def("statistics", &read_statistics, "Return what `Statistics` contains, as a dict.")
        .def("reset_statistics", &reset_statistics, "Begin at 0, in a forked child.")
        .def("__repr__",
             [](const client_options& self) { return "Options('" + self.server.redacted() + "')"; });
    define_account_options(options);
    define_protection_methods(options);
    define_url_methods(options);
}

}  // namespace redislock::bindings
