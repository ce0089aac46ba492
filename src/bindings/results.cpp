// The results of operations on accounts: Result, HistoryEntry, Health. Small, immutable, compared by value.
#include <pybind11/stl.h>

#include <algorithm>
#include <array>
#include <atomic>

#include "bindings/budgets.hpp"
#include "bindings/value_type.hpp"
#include "server_checks/health_report.hpp"

namespace redislock::bindings {
namespace {

/// A `datetime.datetime`. The class exists so that signatures show this type.
class datetime_object : public py::object {
public:
    using py::object::object;
    explicit datetime_object(const py::object& from) : py::object(from) {}
};

}  // namespace
}  // namespace redislock::bindings

template <>
struct pybind11::detail::handle_type_name<redislock::bindings::datetime_object> {
    static constexpr auto name = const_name("datetime.datetime");
};

namespace redislock::bindings {
namespace {

using accounts::history_entry;
using accounts::receipt;
using server_checks::health_report;

// A field of `redislock.Result`. Its descriptor sets it, although the class forbids changes.
class result_field {
public:
    result_field(py::handle type, const char* name) : descriptor_(py::object(type.attr(name)).release()) {}
    void set(py::handle result, const py::object& value) const {
        if (Py_TYPE(descriptor_.ptr())->tp_descr_set(descriptor_.ptr(), result.ptr(), value.ptr()) != 0)
            throw py::error_already_set();
    }

private:
    py::handle descriptor_;
};

std::array<py::handle, status_count> find_status_members() {
    const py::object type = py::module_::import("redislock._base.status").attr("Status");
    std::array<py::handle, status_count> members;
    for (std::size_t i = 0; i < status_count; ++i)
        members[i] = type(std::string(to_string(static_cast<status>(i)))).release();
    return members;
}

// The class in _base/result.py. Its constructor would make a withdrawal a fifth slower.
struct result_class {
    py::handle type = py::object(py::module_::import("redislock._base.result").attr("Result")).release();
    result_field status{type, "status"}, balance{type, "balance"}, amount{type, "amount"},
        state{type, "state"}, refused_by{type, "refused_by"}, balances{type, "balances"},
        amounts{type, "amounts"}, shortfalls{type, "shortfalls"}, paid{type, "paid"},
        refunded{type, "refunded"}, expires_in{type, "expires_in"}, created{type, "created"},
        attempts{type, "attempts"}, elapsed{type, "elapsed"}, replayed{type, "replayed"};
    std::array<py::handle, status_count> status_members = find_status_members();
    const result_class* replaced = nullptr;  // keeps the old one reachable, for LeakSanitizer
};

// Replaced by each import of the package. Never destroyed, because another thread may still use the old one.
std::atomic<const result_class*> result_fields = nullptr;

void find_result_classes() {
    auto* found = new result_class;
    found->replaced = result_fields;
    result_fields = found;
}

void set_entry(const py::dict& numbers, py::handle budget, const py::object& number) {
    if (PyDict_SetItem(numbers.ptr(), budget.ptr(), number.ptr()) != 0) throw py::error_already_set();
}

// {budget: number}; empty if one of them is not known.
py::dict dict_of(py::handle budget, const py::object& number) {
    py::dict numbers;
    if (budget && !number.is_none()) set_entry(numbers, budget, number);
    return numbers;
}

// {budget: number} for each number that is known and differs from `omitted`.
template <class Number>
py::dict numbers_by_budget(const py::list& budgets, const std::vector<Number>& numbers,
                           std::optional<amount> omitted = {}) {
    py::dict found;
    for (std::size_t i = 0; i < std::min(numbers.size(), budgets.size()); ++i) {
        const std::optional<amount> number = numbers[i];
        if (number && number != omitted) set_entry(found, py::object(budgets[i]), py::int_(*number));
    }
    return found;
}

py::object entry_or(const py::dict& numbers, py::handle budget, const py::object& otherwise) {
    PyObject* found = PyDict_GetItemWithError(numbers.ptr(), budget.ptr());
    if (PyErr_Occurred() != nullptr) throw py::error_already_set();
    return found != nullptr ? py::reinterpret_borrow<py::object>(found) : otherwise;
}

// For a tuple, the sum of its members.
py::object amount_of_budget(const py::dict& amounts, const py::object& budget) {
    if (budget.is_none() || amounts.empty()) return py::none();
    const py::object zero = py::int_(0);
    if (!py::isinstance<py::tuple>(budget)) return entry_or(amounts, budget, zero);
    py::object sum = zero;
    for (const auto member : budget) sum = sum + entry_or(amounts, member, zero);
    return sum;
}

// The accounts, stocks and quotas in budgets.
py::list sources_of(const py::list& budgets) {
    py::list sources;
    for (const auto budget : budgets) {
        if (!py::isinstance<py::tuple>(budget)) sources.append(budget);
        else sources += budget;
    }
    return sources;
}

// The budget for the fields `balance` and `amount`. None if there are several; limits of buyers do not count.
py::object only_budget(const py::list& budgets) {
    if (budgets.size() == 1) return budgets[0];
    py::object only = py::none();
    for (const auto budget : budgets) {
        if (is_limit(budget)) continue;
        if (!only.is_none()) return py::none();
        only = py::reinterpret_borrow<py::object>(budget);
    }
    return only;
}

// A result with the fields that do not depend on the kind of request. The caller must set all others.
py::object begin_result(const result_class& fields, const receipt& receipt) {
    auto result = py::reinterpret_steal<py::object>(
        PyType_GenericAlloc(reinterpret_cast<PyTypeObject*>(fields.type.ptr()), 0));
    if (!result) throw py::error_already_set();
    const auto state = accounts::request_state_names[static_cast<std::size_t>(receipt.state)];
    fields.status.set(result, py::cast(receipt.status));
    fields.state.set(result, state.empty() ? py::none() : py::cast(state));
    fields.elapsed.set(result, py::float_(seconds(receipt.elapsed)));
    fields.replayed.set(result, py::bool_(receipt.replayed));
    return result;
}

// Clamps the time: a corrupt history could contain years that datetime does not support.
datetime_object time_of(const history_entry& self) {
    constexpr std::int64_t end_of_year_9999 = 253'402'300'799'999;
    const auto when = std::clamp<std::int64_t>(self.time_ms, 0, end_of_year_9999);
    const auto whole = import_name("datetime", "datetime")
                           .attr("fromtimestamp")(when / 1000, import_name("datetime", "UTC"));
    return datetime_object(whole + import_name("datetime", "timedelta")("milliseconds"_a = when % 1000));
}

template <std::string history_entry::* Member>
std::optional<std::string> text_or_none(const history_entry& self) {
    if ((self.*Member).empty()) return {};
    return self.*Member;
}

constexpr auto entry_key = text_or_none<&history_entry::idempotency_key>;
constexpr auto entry_memo = text_or_none<&history_entry::memo>;

py::dict entry_as_dict(const history_entry& self) {
    return py::dict("amount"_a = self.amount, "balance"_a = self.balance,
                    "time"_a = time_of(self).attr("isoformat")("T", "milliseconds"), "action"_a = self.action,
                    "idempotency_key"_a = entry_key(self), "memo"_a = entry_memo(self));
}

py::dict health_as_dict(const health_report& self) {
    return py::dict("reachable"_a = self.reachable, "latency"_a = seconds(self.latency),
                    "server"_a = self.server, "version"_a = self.version, "role"_a = self.role,
                    "warnings"_a = self.warnings, "error"_a = self.error, "details"_a = self.details);
}

void register_entry(py::module_& m) {
    py::class_<history_entry> type(m, "HistoryEntry", py::is_final(), "One change of a balance.");
    type.def_readonly("amount", &history_entry::amount,
                      "The change of the balance: negative for a withdrawal, positive for a deposit.")
        .def_readonly("balance", &history_entry::balance, "The balance after the change.")
        .def_property_readonly("time", &time_of, "The time of the change in UTC, by the server's clock.")
        .def_readonly("action", &history_entry::action,
                      "The strategy of a withdrawal, such as ``lua``, or e.g. ``deposit`` or ``refund``.")
        .def_property_readonly("idempotency_key", entry_key,
                               "The idempotency key or id of the request; for a refund, that of the charge. "
                               "None if there was none.")
        .def_property_readonly("memo", entry_memo, "The memo of the change; None if there was none.")
        .def("as_dict", &entry_as_dict,
             "Return the fields as a new dict for JSON, with the time in ISO 8601 format.")
        .def("__hash__",
             [](const history_entry& self) {
                 return py::hash(py::make_tuple(self.amount, self.balance, self.time_ms));
             })
        .def("__repr__",
             [](const history_entry& self) { return repr_of("HistoryEntry", entry_as_dict(self)); });
    define_equality(type, &entry_as_dict);
    define_pickling(m, type, "_make_entry", &history_entry::amount, &history_entry::balance,
                    &history_entry::time_ms, &history_entry::action, &history_entry::idempotency_key,
                    &history_entry::memo);
}

void register_health(py::module_& m) {
    py::class_<health_report> type(m, "Health", py::is_final(),
                                   "The state of a server. True if it is reachable.");
    type.def_readonly("reachable", &health_report::reachable, "Whether the server answered.")
        .def_property_readonly(
            "latency", [](const health_report& self) { return seconds(self.latency); },
            "Seconds until the reply to a PING.")
        .def_readonly("server", &health_report::server, "The server software, e.g. ``redis`` or ``valkey``.")
        .def_readonly("version", &health_report::version)
        .def_readonly("role", &health_report::role, "``master`` or ``slave``.")
        .def_readonly(
            "warnings", &health_report::warnings,
            "One explanation for each setting or state of the server that can lose data or stop changes.")
        .def_readonly("error", &health_report::error, "Why the server cannot be reached; empty if it can.")
        .def_readonly("details", &health_report::details,
                      "More values that the server reports, e.g. ``maxmemory``. If checks were left out "
                      "because the server does not show a setting, ``not_checked`` names them.")
        .def("as_dict", &health_as_dict, "Return the fields as a new dict.")
        .def("__bool__", [](const health_report& self) { return self.reachable; })
        .def("__repr__", [](const health_report& self) { return repr_of("Health", health_as_dict(self)); });
    define_equality(type, &health_as_dict);
    define_pickling(m, type, "_make_health", &health_report::reachable, &health_report::latency,
                    &health_report::server, &health_report::version, &health_report::role,
                    &health_report::warnings, &health_report::error, &health_report::details);
}

}  // namespace

py::handle status_member(status value) {
    return result_fields.load()->status_members[static_cast<std::size_t>(value)].inc_ref();
}

py::object result_as_object(const receipt& receipt, py::handle budget) {
    const result_class& fields = *result_fields;
    auto result = begin_result(fields, receipt);
    const py::object balance = py::cast(receipt.balance);
    const py::object amount = py::cast(receipt.amount);
    const bool has_refused = receipt.status == status::insufficient || receipt.status == status::missing ||
                             receipt.status == status::overflow;
    fields.balance.set(result, balance);
    fields.amount.set(result, amount);
    fields.refused_by.set(result,
                          has_refused && budget ? py::reinterpret_borrow<py::object>(budget) : py::none());
    fields.balances.set(result, dict_of(budget, balance));
    fields.amounts.set(result, dict_of(budget, amount));
    for (const auto* field : {&fields.shortfalls, &fields.paid, &fields.refunded})
        field->set(result, py::dict());
    fields.expires_in.set(result, py::float_(0.0));
    fields.created.set(result, py::bool_(receipt.created));
    fields.attempts.set(result, py::int_(receipt.attempts));
    return result;
}

py::object budget_result_as_object(const accounts::budget_receipt& receipt, const py::list& passed,
                                   const py::object& stored) {
    const auto [budgets, sources] = stored.is_none() ? std::pair(passed, sources_of(passed))
                                                     : stored.cast<std::pair<py::list, py::list>>();
    const py::object only = only_budget(passed);
    const result_class& fields = *result_fields;
    auto result = begin_result(fields, receipt);
    const py::object none = py::none();
    const py::dict balances = numbers_by_budget(budgets, receipt.balances);
    const py::dict amounts = numbers_by_budget(sources, receipt.amounts);
    const bool is_outcome_of_charge = !receipt.paid.empty();
    fields.balance.set(result, entry_or(balances, only, none));
    fields.amount.set(result, amount_of_budget(amounts, only));
    fields.refused_by.set(result, receipt.refused_by ? py::object(budgets[*receipt.refused_by]) : none);
    fields.balances.set(result, balances);
    fields.amounts.set(result, amounts);
    fields.shortfalls.set(result, numbers_by_budget(budgets, receipt.shortfalls, 0));
    fields.paid.set(result, numbers_by_budget(sources, receipt.paid));
    fields.refunded.set(result,
                        is_outcome_of_charge ? numbers_by_budget(sources, receipt.refunded) : py::dict());
    fields.expires_in.set(result, py::float_(seconds(receipt.expires_in)));
    fields.created.set(result, py::bool_(false));
    fields.attempts.set(result, py::int_(1));
    return result;
}

std::string repr_of(const char* name, const py::dict& fields) {
    std::string text = std::string(name) + "(";
    const char* separator = "";
    for (const auto& [key, value] : fields) {
        text += separator + std::string(py::str(key)) + "=" + std::string(py::repr(value));
        separator = ", ";
    }
    return text + ")";
}

void register_results(py::module_& m) {
    find_result_classes();
    m.def("find_result_classes", &find_result_classes,
          "Use the classes `Result` and `Status` of the modules that are imported now.");
    register_entry(m);
    register_health(m);
}

}  // namespace redislock::bindings
