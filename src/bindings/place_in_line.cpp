// _core.PlaceInLine, for calls that retry in Python because they run a function of the user.
#include <memory>
#include <string>
#include <utility>

#include "bindings/fork_detector.hpp"
#include "bindings/operation_factory.hpp"
#include "engine/operations/retry_lines.hpp"

namespace redislock::bindings {
namespace {

// Shared with the operation that waits, which can outlive the Python object.
struct shared_place {
    shared_place(std::string its_key, std::string its_subject)
        : key(std::move(its_key)), subject(std::move(its_subject)) {}

    const std::string key;
    const std::string subject;
    engine::place_in_line place{key, subject};
};

engine::reads<bool> wait_in_line(context& ctx, const std::shared_ptr<shared_place>& shared,
                                 const engine::retry_times& times) {
    shared->place.leave_if_slow(ctx.loop().now());
    const auto next = co_await shared->place.wait(ctx, times);
    if (!next) co_return next.error();
    co_return *next == engine::after_wait::give_up;
}

// Used by one call at a time.
class python_place {
public:
    python_place(const py::bytes& key, std::string subject, const py::object& timeout)
        : timeout_(to_nanos(timeout, "timeout", false)),
          shared_(std::make_shared<shared_place>(std::string(key), std::move(subject))) {}
    python_place(const python_place&) = delete;
    python_place& operator=(const python_place&) = delete;
    // NOLINTNEXTLINE(bugprone-exception-escape): only in a forked child without memory
    ~python_place() { leave(); }

    operation_ptr wait(const py::object& pause, const py::object& time_left) {
        renew_after_fork();
        const nanos elapsed = timeout_ - to_nanos(time_left, "time_left", true);
        const engine::retry_times times{.pause = to_nanos(pause, "pause", true),
                                        .patience = engine::patience_of(timeout_, elapsed)};
        return make_operation(never, wait_in_line, shared_, times);
    }

    void leave() {
        renew_after_fork();
        shared_->place.leave();
    }

private:
    // Leaks the place in the parent's line, because a thread that the child lacks may have locked its mutex.
    void renew_after_fork() {
        if (!fork_.has_forked()) return;
        auto renewed = std::make_shared<shared_place>(shared_->key, shared_->subject);
        auto owner = std::make_unique<decltype(shared_)>(std::exchange(shared_, std::move(renewed)));
        [[maybe_unused]] const auto* leaked = owner.release();
        fork_.reset();
    }

    const nanos timeout_;
    std::shared_ptr<shared_place> shared_;
    fork_detector fork_;
};

}  // namespace

void register_place_in_line(py::module_& m) {
    define_class<python_place>(m, "PlaceInLine", "The place of one call among those that retry on its key.")
        .def(py::init<const py::bytes&, std::string, const py::object&>(), "key"_a, "subject"_a, "timeout"_a,
             "`subject` is what messages call the key. `timeout` is that of the whole call, in seconds.")
        .def("wait", &python_place::wait, "pause"_a, "time_left"_a,
             "Wait until the next attempt may begin. The result is True if the call must give up instead.")
        .def("leave", &python_place::leave, "Let the next call in the line continue.");
}

}  // namespace redislock::bindings
