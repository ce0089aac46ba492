// _core.LoadGenerator: a run of the load generator. Python runs it in steps, to show progress and handle
// Ctrl-C.
#include <pybind11/typing.h>

#include <mutex>

#include "bindings/bindings.hpp"
#include "load/generator.hpp"

namespace redislock::bindings {
namespace {

constexpr amount max_users = 100'000;

using object_dict = py::typing::Dict<py::str, py::object>;
using user_names = py::typing::Iterable<py::typing::Union<py::str, py::int_>>;

double to_rate(const py::object& object) {
    if (PyFloat_Check(object.ptr()) == 0 && PyLong_CheckExact(object.ptr()) == 0)
        throw py::type_error("rate must be a number of withdrawals per second, or None");
    const double value = PyFloat_AsDouble(object.ptr());
    if (PyErr_Occurred() != nullptr) throw py::error_already_set();
    if (!(value > 0)) throw py::value_error("rate must be greater than 0");
    return value;
}

load::distribution to_distribution(const std::string& name) {
    const auto found = load::parse_distribution(name);
    if (!found) throw py::value_error("keys must be one of hot, uniform, zipf");
    return *found;
}

// Combines the two halves of the 128-bit sum.
py::int_ to_python(const load::exact_sum& sum) {
    return py::int_(sum.high) << py::int_(64) | py::int_(sum.low);
}

py::dict to_python(const std::array<std::uint64_t, status_count>& statuses) {
    py::dict fields;
    for (std::size_t i = 0; i < status_count; ++i) {
        if (statuses[i] > 0) fields[py::str(std::string(to_string(static_cast<status>(i))))] = statuses[i];
    }
    return fields;
}

py::list to_python(const std::vector<load::account_money>& money) {
    py::list accounts;
    for (const auto& account : money) {
        accounts.append(
            py::dict("taken"_a = to_python(account.taken), "unknown"_a = to_python(account.unknown),
                     "taken_count"_a = account.taken_count, "unknown_count"_a = account.unknown_count));
    }
    return accounts;
}

py::dict to_python(const std::map<errc, load::fault_count>& faults) {
    py::dict fields;
    for (const auto& [code, fault] : faults) {
        fields[py::str(std::string(to_string(code)))] =
            py::dict("count"_a = fault.count, "first"_a = py::str(make_exception({code, fault.first})));
    }
    return fields;
}

double throughput(const load::generator& generator) {
    const nanos elapsed = generator.elapsed();
    return elapsed > 0 ? static_cast<double>(generator.counts().ok_in_window) / seconds(elapsed) : 0;
}

// Has a mutex, because steps run without the GIL, and another thread may call `snapshot` meanwhile.
class load_generator {
public:
    load_generator(const client_options& options, load::settings settings)
        : generator_(
              unwrap(load::generator::make(std::move(settings), make_backend_factory(options))).release()) {}

    bool step(const py::object& budget) {
        const nanos max_duration = to_nanos(budget, "seconds", true);
        bool more = false;
        std::vector<engine::log_record> log;
        {
            const py::gil_scoped_release released;
            const std::scoped_lock guard(mutex_);
            more = generator().step(max_duration);
            log = generator_->take_log();
        }
        emit_log(log);
        return more;
    }

    void stop() {
        const py::gil_scoped_release released;
        const std::scoped_lock guard(mutex_);
        if (generator_) generator_->stop();
    }

    void abort() {
        const py::gil_scoped_release released;
        const std::scoped_lock guard(mutex_);
        if (generator_) generator_->abort();
    }

    void close() {
        const py::gil_scoped_release released;
        const std::scoped_lock guard(mutex_);
        generator_.reset();
    }

    object_dict snapshot() {
        const auto lock = lock_running();
        object_dict fields;
        fields["phase"] = std::string(to_string(generator_->phase()));
        fields["progress"] = generator_->progress();
        fields["elapsed"] = seconds(generator_->elapsed());
        fields["in_flight"] = generator_->in_flight();
        fields["operations"] = generator_->counts().operations;
        fields["throughput"] = throughput(*generator_);
        fields["statuses"] = to_python(generator_->counts().statuses);
        return fields;
    }

    object_dict report() {
        const auto lock = lock_running();
        const load::tally& tally = generator_->counts();
        object_dict fields;
        fields["elapsed"] = seconds(generator_->elapsed());
        fields["throughput"] = throughput(*generator_);
        fields["operations"] = tally.operations;
        fields["attempts"] = tally.attempts;
        fields["round_trips"] = tally.round_trips;
        fields["statements"] = tally.statements;
        fields["missed"] = generator_->missed();
        fields["statuses"] = to_python(tally.statuses);
        fields["latency"] = summarize(tally.ok);
        fields["latency_all"] = summarize(tally.all);
        fields["service"] = summarize(generator_->settings().rate > 0 ? tally.service : tally.ok);
        fields["faults"] = to_python(tally.faults);
        fields["fatal"] = generator_->fatal() ? make_exception(*generator_->fatal()) : py::none();
        fields["longest_queue"] = generator_->longest_queue();
        fields["accounts"] = to_python(tally.money);
        return fields;
    }

    object_dict histograms() {
        const auto lock = lock_running();
        const load::tally& tally = generator_->counts();
        const auto& service = generator_->settings().rate > 0 ? tally.service : tally.ok;
        return py::dict("latency"_a = py::bytes(tally.ok.encode()),
                        "latency_all"_a = py::bytes(tally.all.encode()),
                        "service"_a = py::bytes(service.encode()));
    }

private:
    load::generator& generator() const {
        if (!generator_) throw py::value_error("the load generator is closed");
        return *generator_;
    }

    std::unique_lock<std::mutex> lock_running() {
        std::unique_lock lock(mutex_, std::defer_lock);
        {
            const py::gil_scoped_release released;  // the thread that holds the mutex may need the GIL
            lock.lock();
        }
        generator();
        return lock;
    }

    std::mutex mutex_;
    std::unique_ptr<load::generator, delete_unless_forked> generator_;
};

std::vector<account_keys> to_accounts(const std::string& prefix, const user_names& users) {
    const auto scheme = unwrap(key_scheme::make(prefix, {}));
    std::vector<account_keys> accounts;
    for (const auto& user : users) {
        accounts.push_back(unwrap(scheme.keys_of(to_user(py::reinterpret_borrow<py::object>(user)))));
    }
    return accounts;
}

std::unique_ptr<load_generator> make_load_generator(
    const client_options& options, const std::string& prefix, const user_names& accounts,
    const py::object& strategy, const py::object& users, const std::string& keys, const py::object& amount,
    const py::object& jitter, const py::object& warmup, const py::object& duration, const py::object& count,
    std::uint64_t seed, const py::object& history_limit, const py::object& max_retries,
    const py::object& lock_wait, const py::object& lock_lease, const py::object& rtt,
    const py::object& rate) {
    load::settings settings;
    settings.strategy = to_strategy(strategy);
    settings.users = to_count(users, "users", {1, max_users});
    settings.accounts = to_accounts(prefix, accounts);
    settings.keys = to_distribution(keys);
    settings.amount = to_amount(amount, "amount", allowed::payment);
    settings.jitter = to_amount(jitter, "jitter", {0});
    settings.warmup = to_nanos(warmup, "warmup", true);
    settings.duration = to_nanos(duration, "duration", false);
    if (!count.is_none())
        settings.count = static_cast<std::uint64_t>(to_amount(count, "count", {1}, "an int"));
    settings.seed = seed;
    settings.timeout = options.server.timeout;
    settings.rules.client = accounts::make_client_state(unwrap(key_scheme::make(prefix)));
    settings.rules.history_limit = to_count(history_limit, "history_limit", allowed::history_limit);
    settings.rules.max_retries = to_count(max_retries, "max_retries", allowed::max_retries);
    settings.rules.lock_wait = to_nanos(lock_wait, "lock_wait", true);
    settings.rules.lock_lease = to_expiry(lock_lease, "lock_lease");
    settings.rtt = to_nanos(rtt, "rtt", true);
    if (!rate.is_none()) settings.rate = to_rate(rate);
    return std::make_unique<load_generator>(options, std::move(settings));
}

}  // namespace

void register_load(py::module_& m) {
    define_class<load_generator>(
        m, "LoadGenerator",
        "One run of the native load generator: concurrent users that withdraw.\n\n"
        "Durations are in seconds. The run ends after `count` withdrawals or, if that is None, after\n"
        "`duration`. `rate` withdrawals are started per second; if that is None, each user starts the\n"
        "next one when the last has ended. `rtt` is a delay added to each round trip.")
        .def(py::init(&make_load_generator), "options"_a, py::kw_only(), "prefix"_a, "accounts"_a,
             "strategy"_a, "users"_a, "keys"_a, "amount"_a, "jitter"_a, "warmup"_a, "duration"_a, "count"_a,
             "seed"_a, "history_limit"_a = defaults::history_limit, "max_retries"_a = defaults::max_retries,
             "lock_wait"_a = seconds(defaults::lock_wait), "lock_lease"_a = seconds(defaults::lock_lease),
             "rtt"_a = 0.0, "rate"_a = py::none())
        .def("step", &load_generator::step, "seconds"_a,
             "Continue the run for about this long, without the GIL. Return False if the run is over.")
        .def("stop", &load_generator::stop,
             "Start no more withdrawals. Call `step` until it returns False to finish those in flight.")
        .def("abort", &load_generator::abort,
             "End the run immediately. The outcome of withdrawals in flight is unknown.")
        .def("snapshot", &load_generator::snapshot, "Return the progress of the run and its results so far.")
        .def("report", &load_generator::report, "Return all results.")
        .def("histograms", &load_generator::histograms,
             "Return the encoded histograms behind the latencies of `report`, by the same names.")
        .def("close", &load_generator::close, "Close the connections.");
}

}  // namespace redislock::bindings
