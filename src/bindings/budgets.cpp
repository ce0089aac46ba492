#include "bindings/budgets.hpp"

#include <tuple>

#include "types/hash_slot.hpp"

namespace redislock::bindings {
namespace {

using accounts::client_state;

// An entry of the change stream is written together with the account, so both must be in one slot.
void check_stream(const client_state& client, const account_keys& keys) {
    if (client.stream.empty() || (keys.is_quota() && !client.check)) return;  // it has no entries
    if (keys.name.size() > 1024)
        throw py::value_error("user must be at most 1024 bytes long with change_stream");
    const auto tag = hash_tag(client.stream);
    const auto& own = client.recovery_key;
    if (tag.empty() || (hash_tag(keys.balance) == tag && (own.empty() || keys.recovery == own))) return;
    const std::string name = "{" + std::string(tag) + "}";
    throw py::value_error("with change_stream='" + name + "', all names need this common hash tag, e.g. '" +
                          name + ":ann'");
}

// A stock or a quota, which has the attribute `_source`, see `Source` in _base/result.py.
accounts::source to_named_source(const client_state& client, const py::object& fields) {
    const auto [name, kind, begin, end, limit] =
        fields.cast<std::tuple<py::object, py::object, std::int64_t, std::int64_t, amount>>();
    const std::string kind_text = to_text(kind, "the name of a buyer");
    const char* label = kind_text == stock_kind ? "sku" : "the name of a quota";
    const auto period = end > 0 ? std::optional(accounts::quota_period{begin, end}) : std::nullopt;
    return unwrap(accounts::make_source(client.scheme, to_name(name, label), kind_text, period, -limit));
}

accounts::source to_source(const client_state& client, const py::object& object, amount floor,
                           const char* label) {
    const bool is_name = PyUnicode_Check(object.ptr()) != 0 || PyLong_Check(object.ptr()) != 0;
    const py::object fields = is_name ? py::none() : py::getattr(object, "_source", py::none());
    auto source = fields.is_none()
                      ? accounts::source{unwrap(client.scheme.keys_of(to_user(object, label))), {}, floor}
                      : to_named_source(client, fields);
    check_stream(client, source.keys);
    if (Py_TYPE(object.ptr())->tp_hash == PyObject_HashNotImplemented)  // results use it as a key of dicts
        throw py::type_error(std::string(label) + " is not hashable; pass a plain str or int");
    return source;
}

}  // namespace

bool is_mapping(const py::object& object) {
    if (PyDict_Check(object.ptr()) != 0) return true;
    if (PyUnicode_Check(object.ptr()) != 0 || PyTuple_Check(object.ptr()) != 0) return false;
    return PyMapping_Check(object.ptr()) != 0 && py::hasattr(object, "items");
}

account_keys to_keys(const client_state& client, const py::object& user) {
    auto source = to_source(client, user, 0, "user");
    if (source.keys.is_quota()) throw py::type_error("user must be a str, an int or a stock, not a quota");
    return std::move(source.keys);
}

accounts::budget to_budget(const client_state& client, const py::object& object, amount floor) {
    accounts::budget budget;
    if (!py::isinstance<py::tuple>(object)) {
        budget.sources.push_back(to_source(client, object, floor, "budget"));
        return budget;
    }
    budget.is_tuple = true;
    for (const auto& each : object) {
        budget.sources.push_back(to_source(client, py::reinterpret_borrow<py::object>(each), 0, "budget"));
        if (budget.sources.back().keys.is_stock())
            throw py::value_error(
                "a tuple cannot contain a stock; make the stock a budget of its own in a dict");
    }
    if (budget.sources.empty()) throw py::value_error("a tuple of accounts must not be empty");
    return budget;
}

passed_request to_request(const client_state& client, amounts kind, const py::object& budgets,
                          const py::object& amount, redislock::amount floor) {
    const bool is_dict = is_mapping(budgets);
    passed_request passed;
    py::list objects;
    std::size_t count = 0;
    const auto add = [&](const py::object& object, const py::object& value) {
        auto& budget = passed.request.budgets.emplace_back(to_budget(client, object, floor));
        objects.append(object);
        count += budget.sources.size();
        if (kind == amounts::earlier && !is_dict) return;
        const std::string label = is_dict ? "the amount of " + std::string(py::repr(object)) : "amount";
        const auto number = to_money(value, label.c_str(), kind == amounts::payments ? 1 : -max_exact_amount);
        if (number == 0) throw py::value_error(label + " must not be 0; leave this account out");
        if ((budget.is_tuple || budget.sources.back().keys.is_quota()) && kind == amounts::changes &&
            number > 0)
            throw py::value_error(label + " must be negative, because quotas and tuples can only pay");
        budget.amount = number;
    };
    if (is_dict) {
        for (const auto& [object, value] : py::dict(budgets))
            add(py::reinterpret_borrow<py::object>(object), py::reinterpret_borrow<py::object>(value));
    } else {
        add(budgets, amount);
    }
    if (count == 0) throw py::value_error("name at least one account");
    if (count > accounts::max_accounts) throw py::value_error("name at most 100 accounts, stocks and quotas");
    for (const auto index : unwrap(accounts::sort_budgets(passed.request.budgets)))
        passed.budgets.append(objects[index]);
    return passed;
}

accounts::charges to_charges(const client_state& client, const py::object& amount, redislock::amount min) {
    accounts::charges charges;
    if (amount.is_none()) return charges;
    if (!is_mapping(amount)) {
        charges.others = to_money(amount, "amount", min);
        charges.is_one_number = true;
        return charges;
    }
    for (const auto& [budget, value] : py::dict(amount)) {
        std::string name =
            accounts::identity_of(to_budget(client, py::reinterpret_borrow<py::object>(budget)));
        for (const auto& [earlier, unused] : charges.by_budget) {
            if (earlier == name)
                throw py::value_error("amount names " + std::string(py::repr(budget)) + " twice");
        }
        charges.by_budget.emplace_back(std::move(name),
                                       to_money(py::reinterpret_borrow<py::object>(value), "amount", 0));
    }
    return charges;
}

}  // namespace redislock::bindings
