// _core.Stepper: concurrent withdrawals that Python runs step by step, one round trip at a time.
#include <mutex>

#include "bindings/bindings.hpp"
#include "bindings/without_gil.hpp"
#include "load/stepper.hpp"

namespace redislock::bindings {
namespace {

constexpr amount max_buyers = 1'000;

py::dict to_python(const load::exchange& exchange) {
    py::list commands;
    for (const auto& command : exchange.commands) {
        py::list words;
        for (const auto& word : command) words.append(decode(word));
        commands.append(words);
    }
    py::list replies;
    for (const auto& reply : exchange.replies) replies.append(reply_as_object(reply));
    return py::dict("commands"_a = commands, "script"_a = exchange.script, "replies"_a = replies,
                    "failure"_a = exchange.failure ? make_exception(*exchange.failure) : py::none());
}

// Has a mutex, because `settle` runs without the GIL, and another thread may call a method meanwhile.
class race_stepper {
public:
    race_stepper(const client_options& options, load::race_settings settings)
        : buyers_(settings.buyers),
          stepper_(
              unwrap(load::stepper::make(std::move(settings), make_backend_factory(options))).release()) {}

    void release(std::size_t buyer) {
        const auto lock = lock_race(buyer);
        stepper_->release(buyer);
    }

    bool settle(std::size_t buyer, const py::object& budget) {
        const nanos max_duration = to_nanos(budget, "seconds", true);
        check(buyer);
        bool settled = false;
        std::vector<engine::log_record> log;
        {
            const without_gil released;
            const std::scoped_lock guard(mutex_);
            settled = !stepper_ || stepper_->settle(buyer, max_duration);
            if (stepper_) log = stepper_->take_log();
        }
        emit_log(log);
        return settled;
    }

    py::object next(std::size_t buyer) {
        const auto lock = lock_race(buyer);
        const auto& gate = stepper_->gate_of(buyer);
        if (!gate.holding()) return py::none();
        return to_python(gate.next());
    }

    py::object last(std::size_t buyer) {
        const auto lock = lock_race(buyer);
        const auto* exchange = stepper_->gate_of(buyer).last();
        if (exchange == nullptr) return py::none();
        return to_python(*exchange);
    }

    bool paused(std::size_t buyer) {
        const auto lock = lock_race(buyer);
        return stepper_->paused(buyer);
    }

    py::object outcome(std::size_t buyer) {
        const auto lock = lock_race(buyer);
        const auto* outcome = stepper_->outcome(buyer);
        if (outcome == nullptr) return py::none();
        if (!*outcome) return make_exception(outcome->error());
        return result_as_object(**outcome, {});
    }

    void close(const py::object& budget) {
        const nanos max_duration = to_nanos(budget, "seconds", true);
        const without_gil released;
        const std::scoped_lock guard(mutex_);
        if (!stepper_) return;
        stepper_->cancel(max_duration);
        stepper_.reset();
    }

private:
    void check(std::size_t buyer) const {
        if (buyer >= buyers_) throw py::index_error("there is no such buyer");
    }

    std::unique_lock<std::mutex> lock_race(std::size_t buyer) {
        check(buyer);
        auto lock = lock_without_gil(mutex_);
        if (!stepper_) throw py::value_error("the race is closed");
        return lock;
    }

    std::size_t buyers_;
    std::mutex mutex_;
    std::unique_ptr<load::stepper, delete_unless_forked> stepper_;
};

std::unique_ptr<race_stepper> make_race_stepper(const client_options& options, const std::string& prefix,
                                                const py::object& account, const py::object& strategy,
                                                const py::object& buyers, const py::object& amount,
                                                const py::object& history_limit,
                                                const py::object& max_retries, const py::object& lock_wait,
                                                const py::object& lock_lease) {
    load::race_settings settings;
    settings.strategy = to_strategy(strategy);
    settings.account = unwrap(unwrap(key_scheme::make(prefix, {})).keys_of(to_user(account)));
    settings.buyers = to_count(buyers, "buyers", 1, max_buyers);
    settings.amount = to_money(amount, "amount", 1);
    settings.rules.client = unwrap(accounts::make_client_state(unwrap(key_scheme::make(prefix))));
    settings.rules.history_limit = to_count(history_limit, "history_limit", 0, largest_history_limit);
    settings.rules.max_retries = to_count(max_retries, "max_retries", 0, largest_max_retries);
    settings.rules.lock_wait = to_nanos(lock_wait, "lock_wait", true);
    settings.rules.lock_lease = to_expiry(lock_lease, "lock_lease");
    return std::make_unique<race_stepper>(options, std::move(settings));
}

}  // namespace

void register_race(py::module_& m) {
    define_class<race_stepper>(m, "Stepper",
                               "Concurrent withdrawals from one account, one for each buyer. A buyer is\n"
                               "held before each round trip until `release` is called.")
        .def(py::init(&make_race_stepper), "options"_a, py::kw_only(), "prefix"_a, "account"_a, "strategy"_a,
             "buyers"_a, "amount"_a, "history_limit"_a, "max_retries"_a, "lock_wait"_a, "lock_lease"_a)
        .def("release", &race_stepper::release, "buyer"_a, "Let the buyer's next round trip run.")
        .def("settle", &race_stepper::settle, "buyer"_a, "seconds"_a,
             "Run a buyer until it is held before its next round trip, or has finished.\n\n"
             "Return False if neither happened within `seconds`; then call it again.")
        .def("next", &race_stepper::next, "buyer"_a,
             "Return the round trip before which the buyer is held, or None.")
        .def("last", &race_stepper::last, "buyer"_a, "Return the buyer's last completed round trip, or None.")
        .def("paused", &race_stepper::paused, "buyer"_a,
             "Return whether the buyer has paused since its last round trip, e.g. after a conflict.")
        .def("outcome", &race_stepper::outcome, "buyer"_a,
             "Return the Result or exception of the withdrawal, or None if it has not finished.")
        .def("close", &race_stepper::close, "seconds"_a,
             "Cancel all withdrawals, wait for at most `seconds` until their locks are released, and\n"
             "disconnect.");
}

}  // namespace redislock::bindings
