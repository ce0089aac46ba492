// _core.Coordination: makes operations on entities, rate limits and `once` records. Arguments are
// checked before an operation is created, so an invalid call sends nothing.
#include <algorithm>
#include <utility>

#include "bindings/operation_factory.hpp"
#include "coordination/entity.hpp"
#include "coordination/once.hpp"
#include "coordination/rate_limit.hpp"
#include "types/random.hpp"

namespace redislock::bindings {
namespace {

using coordination::condition;
using coordination::entity_write;
using coordination::once_record;
using coordination::once_store;
using coordination::rate;
using coordination::rate_request;
using coordination::rate_result;
using coordination::versioned;
using coordination::write_result;

// ---- results

py::object record_as_tuple(const std::optional<once_record>& found) {
    if (!found) return py::none();
    return py::make_tuple(bytes_or_none(found->value), found->is_stale);
}

py::object value_and_etag(const versioned& found) {
    const py::object etag = found.etag ? py::object(decode(*found.etag)) : py::none();
    return py::make_tuple(bytes_or_none(found.value), etag);
}

// Returns the new etag after a put, and after a delete whether the key existed. If the condition was not met,
// returns the stored (value, etag).
py::object etag_or_existed(const write_result& result) {
    if (!result.applied) return value_and_etag(result.latest);
    if (result.latest.etag) return py::str(*result.latest.etag);
    return py::bool_(result.existed);
}

py::object rate_as_tuple(const rate_result& result) {
    return py::make_tuple(result.allowed, result.remaining, result.retry_after_us, result.reset_after_us,
                          result.wait_us, result.time_us);
}

engine::reads<done> sleep_for(context& ctx, nanos duration) { co_return co_await ctx.sleep(duration); }

// ---- arguments

std::string to_bytes(const py::object& object) {
    char* start = nullptr;
    py::ssize_t size = 0;
    if (PyBytes_AsStringAndSize(object.ptr(), &start, &size) != 0) throw py::error_already_set();
    return {start, static_cast<std::size_t>(size)};
}

std::string to_any_key(const py::object& object) {
    if (PyUnicode_Check(object.ptr()) == 0 && PyBytes_Check(object.ptr()) == 0) {
        throw py::type_error("key must be a str, bytes or a UUID, not " +
                             std::string(py::str(py::type::handle_of(object).attr("__name__"))));
    }
    auto key = PyBytes_Check(object.ptr()) != 0 ? to_bytes(object) : to_text(object, "key");
    if (key.empty()) throw py::value_error("key must not be empty");
    return key;
}

std::string to_key(const py::object& object) {
    auto key = to_any_key(object);
    unwrap(check_public_name(key, "key"));
    return key;
}

condition to_condition(bool conditional, const py::object& if_match) {
    if (!conditional) return {};
    if (if_match.is_none()) return {condition::kind::nothing, {}};
    std::string etag = to_text(if_match, "if_match");
    unwrap(check_lookup_length(etag, "if_match"));
    return {condition::kind::this_etag, std::move(etag)};
}

nanos to_ttl(const py::object& object) { return object.is_none() ? 0 : to_expiry(object, "ttl"); }

nanos to_stale(const py::object& object) { return to_nanos(object, "stale", true); }

std::int64_t to_max_wait_us(const py::object& wait) {
    return wait.is_none() ? coordination::unlimited_wait_us : to_nanos(wait, "wait", true) / microsecond;
}

void check_key_and_durations(const py::object& key, const py::object& ttl, const py::object& stale,
                             const py::object& wait) {
    to_key(key);
    to_ttl(ttl);
    to_stale(stale);
    to_max_wait_us(wait);
}

constexpr amount largest_number = 1'000'000'000;

rate make_rate(const py::object& count, const py::object& per, const py::object& burst) {
    const amount in_one_period = to_count(count, "rate", {1, largest_number});
    const nanos period = to_nanos(per, "per", false);
    if (period < microsecond) throw py::value_error("per must be at least 0.000001 seconds");
    const amount extra = burst.is_none() ? in_one_period - 1 : to_count(burst, "burst", {0, largest_number});
    return unwrap(rate::make(in_one_period, period, extra));
}

// ---- the factory

class coordination_factory : public operation_factory {
public:
    coordination_factory(const client_options& options, const py::object& prefix)
        : operation_factory(options), space_(to_text(prefix, "prefix")) {}

    operation_ptr entity_get(const py::object& key, const py::object& timeout) const {
        return make<value_and_etag>(timeout, coordination::read_entity, space_, to_key(key));
    }

    operation_ptr entity_put(const py::object& key, const py::object& value, bool conditional,
                             const py::object& if_match, const py::object& ttl,
                             const py::object& timeout) const {
        auto request = make_write(key, conditional, if_match, timeout);
        request.value = to_bytes(value);
        request.ttl = to_ttl(ttl);
        return make<etag_or_existed>(timeout, coordination::write_entity, std::move(request));
    }

    operation_ptr entity_delete(const py::object& key, bool conditional, const py::object& if_match,
                                const py::object& timeout) const {
        auto request = make_write(key, conditional, if_match, timeout);
        request.deletes = true;
        return make<etag_or_existed>(timeout, coordination::delete_entity, std::move(request));
    }

    operation_ptr rate_check(const py::object& key, const rate& limit, const py::object& cost,
                             const py::object& wait, bool peek, const py::object& timeout) const {
        auto request = make_rate_request(key, limit, cost, wait, peek);
        if (peek) return make<rate_as_tuple>(timeout, coordination::peek_rate, std::move(request));
        return make<rate_as_tuple>(timeout, coordination::check_rate, std::move(request));
    }

    operation_ptr rate_acquire(const py::object& key, const rate& limit, const py::object& cost,
                               const py::object& wait, const py::object& timeout) const {
        return make<rate_as_tuple>(timeout, coordination::acquire_rate,
                                   make_rate_request(key, limit, cost, wait, false));
    }

    operation_ptr rate_reset(const py::object& key, const py::object& timeout) const {
        return make(timeout, coordination::reset_rate, space_, to_key(key));
    }

    operation_ptr once_get(const py::object& key, const py::object& stale, const py::object& timeout) const {
        return make<record_as_tuple>(timeout, coordination::read_once, space_, to_key(key), to_stale(stale));
    }

    operation_ptr once_put(const py::object& key, const py::object& value, const py::bytes& token,
                           std::int64_t fence, const py::object& ttl, const py::object& timeout) const {
        once_store store{to_key(key), token, fence, to_ttl(ttl), {}, space_};
        if (!value.is_none()) store.record.value = to_bytes(value);
        return count_false_as(statistics::lock_lost,
                              make(timeout, coordination::store_once, std::move(store)));
    }

    operation_ptr once_forget(const py::object& key, const py::object& timeout) const {
        return make(timeout, coordination::forget_once, space_, to_key(key));
    }

    void count_retry() const { statistics()->add_retries(1); }

    // `unlock` also calls this with the names of the library's own locks.
    static py::bytes once_lock_name(const py::object& key) { return coordination::turn_of(to_any_key(key)); }

    static operation_ptr sleep(const py::object& seconds) {
        return make_operation(never, sleep_for, to_nanos(seconds, "seconds", true));
    }

private:
    rate_request make_rate_request(const py::object& key, const rate& limit, const py::object& cost,
                                   const py::object& wait, bool peek) const {
        rate_request request{
            to_key(key), limit, to_count(cost, "cost", {1, largest_number}), coordination::unlimited_wait_us,
            peek,        space_};
        if (request.cost > limit.burst() + 1) {
            throw py::value_error("cost must be at most burst + 1, here " +
                                  std::to_string(limit.burst() + 1) + "; more would never be allowed");
        }
        request.max_wait_us = to_max_wait_us(wait);
        return request;
    }

    entity_write make_write(const py::object& key, bool conditional, const py::object& if_match,
                            const py::object& timeout) const {
        entity_write write;
        write.key = to_key(key);
        write.space = space_;
        write.only_if = to_condition(conditional, if_match);
        write.token = random_token();
        // The server must recognize the write for longer than a repeated request can be in flight.
        write.remembered = std::max(60 * second, 2 * timeout_of(timeout));
        return write;
    }

    key_space space_;
};

}  // namespace

void register_coordination(py::module_& m) {
    const auto none = py::none();
    define_class<rate>(
        m, "Rate",
        "A limit of `rate` calls in `per` seconds. Calls are allowed at equal intervals, and up to\n"
        "`burst` calls in advance; default: rate - 1.\n\n"
        "Raises ValueError if the interval cannot be computed exactly.")
        .def(py::init(&make_rate), "rate"_a, "per"_a, "burst"_a = none)
        .def_property_readonly("burst", &rate::burst);
    factory_class<coordination_factory, 0>(
        m, "Coordination", "",
        "Makes operations on entities, rate limits and `once` records; does no I/O.\n\n"
        "Every method checks its arguments and returns an Operation for a driver. `timeout` limits the\n"
        "whole operation, in seconds; default: the timeout of the options.")
        .def(py::init<const client_options&, const py::object&>(), "options"_a, "prefix"_a = "")
        .def("entity_get", &coordination_factory::entity_get, "key"_a, "timeout"_a = none,
             "Read an entity. The result is (value, etag); both are None if the key does not exist.")
        .def("entity_put", &coordination_factory::entity_put, "key"_a, "value"_a, "conditional"_a = false,
             "if_match"_a = none, "ttl"_a = none, "timeout"_a = none,
             "Write an entity. If `conditional`, its etag must be `if_match` (None: it must not exist).\n\n"
             "The result is the new etag, or the current (value, etag) if nothing was written. `ttl` is in\n"
             "seconds; None: no expiry.")
        .def("entity_delete", &coordination_factory::entity_delete, "key"_a, "conditional"_a = false,
             "if_match"_a = none, "timeout"_a = none,
             "Delete an entity, with the same conditions as `entity_put`.\n\n"
             "The result is whether it existed, or the current (value, etag) if the condition was not met.")
        .def("rate_check", &coordination_factory::rate_check, "key"_a, "limit"_a, "cost"_a = 1, "wait"_a = 0,
             "peek"_a = false, "timeout"_a = none,
             "Count `cost` calls against a Rate, unless `peek` is true.\n\n"
             "The result is (allowed, remaining, retry_after, reset_after, wait, server_time); times are in\n"
             "microseconds. A call may be allowed after a wait of at most `wait` seconds (None: no limit).")
        .def("rate_acquire", &coordination_factory::rate_acquire, "key"_a, "limit"_a, "cost"_a = 1,
             "wait"_a = 0, "timeout"_a = none,
             "The same, but the operation ends when the call may start. `timeout` does not limit this wait.\n"
             "If the wait is interrupted, the next caller gets the start time.")
        .def("rate_reset", &coordination_factory::rate_reset, "key"_a, "timeout"_a = none,
             "Forget all calls counted for the key.")
        .def("once_get", &coordination_factory::once_get, "key"_a, "stale"_a = 0, "timeout"_a = none,
             "Read a record. The result is None if it does not exist, else (value or None, is_stale).\n\n"
             "It is stale if it expires in less than `stale` seconds.")
        .def("once_put", &coordination_factory::once_put, "key"_a, "value"_a, "token"_a, "fence"_a,
             "ttl"_a = none, "timeout"_a = none,
             "Store a record, guarded by the token and fence of the held lock.\n\n"
             "The result is False, and nothing is stored, if another caller has acquired the lock since.")
        .def("once_forget", &coordination_factory::once_forget, "key"_a, "timeout"_a = none,
             "Delete a record. The result is whether it existed.")
        .def("count_retry", &coordination_factory::count_retry, "Add a retry to the statistics.")
        .def_static("check", &check_key_and_durations, "key"_a, "ttl"_a = none, "stale"_a = 0,
                    "wait"_a = none, "Raise the error that the operations would raise for these arguments.")
        .def_static("once_lock_name", &coordination_factory::once_lock_name, "key"_a,
                    "Return the name of the lock that a caller of `once` holds while it runs its function.")
        .def_static("sleep", &coordination_factory::sleep, "seconds"_a, "Wait without blocking the driver.");
}

}  // namespace redislock::bindings
