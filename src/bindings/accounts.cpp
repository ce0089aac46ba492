// _core.Accounts: makes operations on accounts. Arguments are checked before an operation is created, so an
// invalid call sends nothing.
#include <algorithm>
#include <utility>

#include "accounts/budgets.hpp"
#include "accounts/listing.hpp"
#include "accounts/operations.hpp"
#include "accounts/rule.hpp"
#include "accounts/strategies/strategies.hpp"
#include "bindings/budgets.hpp"
#include "bindings/operation_factory.hpp"
#include "bindings/value_type.hpp"
#include "types/hash_slot.hpp"
#include "types/random.hpp"

namespace redislock::bindings {
namespace {

using accounts::change;
using accounts::settings;

constexpr std::size_t max_memo_length = 256;

// ---- results

// Python's str cannot contain bytes that are not UTF-8: replaces them by escape sequences, like `decode`.
void make_valid(std::string& text) {
    const bool ascii = std::all_of(text.begin(), text.end(), [](char each) { return (each & 0x80) == 0; });
    if (!ascii) text = decode(text);
}

py::object history_as_list(std::vector<accounts::history_entry> entries) {
    for (auto& each : entries) {
        make_valid(each.strategy);
        make_valid(each.idempotency_key);
        make_valid(each.memo);
    }
    return py::cast(std::move(entries));
}

// A tuple of (id, amount, seconds until it expires) for each reservation.
py::object reservations_as_tuples(const std::vector<accounts::open_reservation>& reservations) {
    py::list list(reservations.size());
    for (std::size_t i = 0; i < reservations.size(); ++i) {
        const auto& each = reservations[i];
        list[i] = py::make_tuple(decode(each.id), each.amount, seconds(each.expires_in));
    }
    return list;
}

// The names of budgets that the caller does not know: for each a list of its sources, as (name, kind).
py::object budgets_as_lists(const std::vector<accounts::budget>& budgets) {
    if (budgets.empty()) return py::none();
    py::list lists;
    for (const auto& budget : budgets) {
        py::list sources;
        for (const auto& each : budget.sources)
            sources.append(py::make_tuple(decode(each.keys.name), decode(each.keys.kind)));
        lists.append(sources);
    }
    return lists;
}

py::object cursor_of(const accounts::removal_step& step) { return py::str(step.cursor); }

// The names of the accounts, and the cursor of the next page.
py::object page_as_tuple(const accounts::key_page& page) {
    py::list users;
    for (const auto& each : page.names) users.append(decode(each));
    return py::make_tuple(users, page.cursor);
}

py::object valid_health(accounts::health_report report) {
    for (auto* text : {&report.server, &report.version, &report.role, &report.error}) make_valid(*text);
    for (auto& each : report.warnings) make_valid(each);
    for (auto& [name, value] : report.details) make_valid(value);
    return py::cast(std::move(report));
}

// ---- settings

nanos to_idempotency_ttl(const py::object& object) {
    const auto ttl = to_nanos(object, "idempotency_ttl", false);
    if (ttl < second) throw py::value_error("idempotency_ttl must be at least 1 second");
    return ttl;
}

amount to_floor(const py::object& object) {
    const auto value = to_amount(object, "floor", -max_exact_amount);
    if (value > 0) throw py::value_error("floor must be at most 0");
    return value;
}

std::uint32_t to_retries(const py::object& object) {
    return to_count(object, "max_retries", 0, largest_max_retries);
}

// `memo` is a str, or a `Buyer` (_client/budgets.py).
void set_memo(settings& settings, const py::object& memo) {
    settings.is_memo_buyer = PyUnicode_Check(memo.ptr()) == 0 && py::hasattr(memo, "buyer");
    if (!settings.is_memo_buyer) settings.memo = to_text(memo, "memo");
    else if (const py::object buyer = memo.attr("buyer"); !buyer.is_none())
        settings.memo = to_name(buyer, "user");
    if (settings.memo.size() > max_memo_length)
        throw py::value_error(std::string(settings.is_memo_buyer ? "user" : "memo") +
                              " must be at most 256 bytes long");
}

// The only list of the settings that a call can override. Python passes them in one dict, because pybind11
// needs more time for keyword arguments.
void override_setting(settings& settings, std::string_view name, const py::object& value) {
    if (name == "memo") set_memo(settings, value);
    else if (name == "ttl") settings.idempotency_ttl = to_idempotency_ttl(value);
    else if (name == "floor") settings.floor = to_floor(value);
    else if (name == "max_retries") settings.max_retries = to_retries(value);
    else if (name == "wait") settings.lock_wait = to_nanos(value, "wait", true);
    else if (name == "lease") settings.lock_lease = to_expiry(value, "lease");
    else throw py::type_error("overrides has the unknown setting " + std::string(name));
}

// ---- the factory

class accounts_factory : public operation_factory {
public:
    accounts_factory(const client_options& options, const py::object& prefix, const py::object& balance_key,
                     const py::object& stock_key, const py::object& history_limit,
                     const py::object& idempotency_ttl, const py::object& max_retries,
                     const py::object& lock_wait, const py::object& lock_lease, const py::object& floor,
                     const py::object& change_stream, const py::object& backlog, bool recovery,
                     bool until_copied)
        : operation_factory(options) {
        auto scheme = unwrap(key_scheme::make(to_text(prefix, "prefix"), to_text(balance_key, "balance_key"),
                                              to_text(stock_key, "stock_key")));
        std::string stream = to_stream(scheme, change_stream, recovery);
        const bool has_guard = recovery && options.server.scheme != wire::scheme::memory;
        auto client = unwrap(accounts::make_client_state(std::move(scheme), std::move(stream), has_guard));
        client->has_recovery_option = recovery;
        settings_.client = std::move(client);
        settings_.history_limit = to_count(history_limit, "history_limit", 0, largest_history_limit);
        settings_.idempotency_ttl = to_idempotency_ttl(idempotency_ttl);
        settings_.max_retries = to_retries(max_retries);
        settings_.lock_wait = to_nanos(lock_wait, "lock_wait", true);
        settings_.lock_lease = to_expiry(lock_lease, "lock_lease");
        settings_.floor = to_floor(floor);
        if (until_copied && !recovery) throw py::value_error("acks='database' needs recovery=True");
        settings_.waits_for_database = until_copied;
        if (backlog.is_none()) return;
        if (changes().empty()) throw py::value_error("backlog needs change_stream=True");
        settings_.backlog = to_amount(backlog, "backlog", 1, "an int");
    }

    operation_ptr withdraw(const py::object& strategy, const py::object& user, const py::object& amount,
                           const py::object& idempotency_key, const py::object& timeout,
                           const py::dict& overrides) const {
        const auto chosen = to_strategy(strategy);
        auto change = to_change(user, amount, idempotency_key);
        auto settings = settings_with(overrides);
        if (change.keys.is_stock()) settings.floor = 0;
        if (chosen == redislock::strategy::naive) check_naive(change);
        if (chosen == redislock::strategy::increx) check_increx(change, settings);
        return make_change(accounts::function_of(chosen), std::move(settings), std::move(change), timeout);
    }

    operation_ptr deposit(const py::object& user, const py::object& amount, const py::object& idempotency_key,
                          const py::object& timeout, const py::dict& overrides) const {
        return make_change(&accounts::deposit, settings_with(overrides),
                           to_change(user, amount, idempotency_key), timeout);
    }

    operation_ptr deposit_naive(const py::object& user, const py::object& amount,
                                const py::object& timeout) const {
        reject_change_stream();
        return make_change(&accounts::deposit_naive, settings(settings_), to_change(user, amount, py::none()),
                           timeout);
    }

    operation_ptr init(const py::object& user, const py::object& balance, bool if_missing,
                       std::int64_t expires_at_ms, const py::object& timeout,
                       const py::dict& overrides) const {
        auto keys = keys_of(user);
        const auto value = to_amount(balance, keys.is_stock() ? "level" : "balance", -max_balance,
                                     keys.is_stock() ? "an int" : amount_of_money, max_balance);
        return make(timeout, accounts::init, settings_with(overrides), change{std::move(keys), value, {}},
                    if_missing, expires_at_ms);
    }

    operation_ptr expire(const py::object& user, std::int64_t expires_at_ms, const py::object& timeout,
                         const py::dict& overrides) const {
        return make(timeout, accounts::expire, settings_with(overrides), keys_of(user), expires_at_ms);
    }

    operation_ptr remove(const py::object& user, const py::object& timeout, const py::dict& overrides) const {
        return make(timeout, accounts::remove, settings_with(overrides), accounts::request_of(keys_of(user)));
    }

    // ---- stock

    // Only so that errors name the arguments of `Stock`.
    static void check_order(const py::object& qty, const py::object& order_id) {
        to_amount(qty, "qty", 1, "an int", max_exact_amount);
        to_name(order_id, "order_id");
    }

    operation_ptr add(const py::object& stock, const py::object& qty, const py::object& delivery_id,
                      const py::object& timeout, const py::dict& overrides) const {
        change change{keys_of(stock), to_amount(qty, "qty", -max_exact_amount, "an int", max_exact_amount),
                      to_name(delivery_id, "delivery_id")};
        if (change.amount == 0) throw py::value_error("qty must not be 0");
        auto settings = settings_with(overrides);
        settings.floor = -max_balance;
        return make_change(&accounts::add, std::move(settings), std::move(change), timeout);
    }

    operation_ptr remove_limits(const py::object& stock, const std::string& cursor,
                                const py::object& timeout) const {
        return make<cursor_of>(timeout, accounts::remove_limits, settings_, keys_of(stock), cursor);
    }

    // ---- budgets
    // The results have the budgets in another order. So these methods also return the budgets in that order.

    py::tuple reserve(const py::object& budgets, const py::object& amount, const py::object& id,
                      const py::object& hold, std::string token, const py::object& timeout,
                      const py::dict& overrides) const {
        const auto settings = settings_with(overrides);
        auto passed = to_request(client(), amounts::payments, budgets, amount, settings.floor);
        passed.request.id = to_name(id, "reservation_id");
        passed.request.token = std::move(token);
        passed.request.hold = to_expiry(hold, "hold");
        return make_request(timeout, accounts::reserve, settings, std::move(passed));
    }

    py::tuple confirm(const py::object& budgets, const py::object& id, const py::object& amount,
                      const py::object& timeout, const py::dict& overrides) const {
        auto charges = to_charges(client(), amount, 0);
        auto passed = to_stored_request(budgets, id, "reservation_id");
        if (is_mapping(budgets)) unwrap(accounts::set_charges(passed.request.budgets, charges));
        return make_request(timeout, accounts::confirm, settings_with(overrides), std::move(passed),
                            std::move(charges));
    }

    py::tuple refund(const py::object& budgets, const py::object& id, const py::object& amount,
                     const py::object& idempotency_key, const py::object& timeout,
                     const py::dict& overrides) const {
        auto refunds = to_charges(client(), amount, 1);
        std::string key = to_idempotency_key(idempotency_key);
        if (!amount.is_none() && key.empty())
            throw py::value_error(
                "a refund with an amount needs an idempotency_key, so that it counts only once");
        if (is_mapping(amount)) refunds.others = 0;
        if (is_mapping(amount) && refunds.by_budget.empty())
            throw py::value_error("amount must name a budget; omit it to refund all that is left");
        auto settings = settings_with(overrides);
        settings.idempotency_ttl = std::max(settings.idempotency_ttl, settings_.idempotency_ttl);
        return make_request(timeout, accounts::refund, settings, to_stored_request(budgets, id, "id"),
                            std::move(refunds), std::move(key));
    }

    py::tuple cancel(const py::object& budgets, const py::object& id, std::string token,
                     const py::object& timeout) const {
        auto passed = to_stored_request(budgets, id, "reservation_id");
        passed.request.token = std::move(token);
        return make_request(timeout, accounts::cancel, settings_, std::move(passed));
    }

    py::tuple extend(const py::object& budgets, const py::object& id, const py::object& hold,
                     const py::object& timeout) const {
        auto passed = to_stored_request(budgets, id, "reservation_id");
        passed.request.hold = to_expiry(hold, "hold");
        return make_request(timeout, accounts::extend, settings_, std::move(passed));
    }

    py::tuple outcome(const py::object& budgets, const py::object& id, const py::object& timeout) const {
        return make_request(timeout, accounts::find, settings_, to_stored_request(budgets, id, "id"));
    }

    py::tuple move(const py::object& changes, const py::object& idempotency_key, const py::object& timeout,
                   const py::dict& overrides) const {
        const auto settings = settings_with(overrides);
        auto passed = to_request(client(), amounts::changes, changes, py::none(), settings.floor);
        passed.request.id = to_idempotency_key(idempotency_key);
        return make_request(timeout, accounts::move, settings, std::move(passed));
    }

    // ---- quotas

    operation_ptr quota(const py::object& quota, const py::object& cost, bool only_peeks,
                        const py::object& timeout) const {
        accounts::request request{{to_budget(client(), quota)}, random_token()};
        request.budgets.front().amount = -to_money(cost, "cost", 1);
        auto settings = settings_;  // the record must outlive a repeated request that is in flight
        settings.idempotency_ttl = std::max(10 * second, 2 * timeout_of(timeout));
        return make(timeout, accounts::use_quota, std::move(settings), std::move(request), only_peeks);
    }

    void check_quota(const py::object& quota) const { to_budget(client(), quota); }

    operation_ptr reset_quota(const py::object& quota, const py::object& timeout) const {
        return make(timeout, accounts::remove, settings_, accounts::request{{to_budget(client(), quota)}});
    }

    // ---- rules

    operation_ptr read_for_rule(const py::object& user, const py::object& idempotency_key,
                                const py::object& timeout) const {
        return make(timeout, accounts::read_for_rule, without_acks(),
                    change{keys_of(user), 0, to_idempotency_key(idempotency_key)});
    }

    operation_ptr commit_rule(const py::object& strategy, const py::object& user, const py::object& amount,
                              std::optional<redislock::amount> expected, const py::bytes& token,
                              const py::object& idempotency_key, const py::object& timeout,
                              const py::dict& overrides) const {
        accounts::rule_commit commit{expected, to_strategy(strategy), std::string(token)};
        change change{keys_of(user), to_money(amount, "the result of the rule", -max_exact_amount),
                      to_idempotency_key(idempotency_key)};
        auto settings = settings_with(overrides);
        if (change.keys.is_stock()) settings.floor = 0;
        const nanos total = timeout_for(change.idempotency_key, timeout, settings);
        return make_operation(total, accounts::commit_rule, settings, std::move(change), std::move(commit));
    }

    // ---- reads

    operation_ptr balance(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::balance, without_acks(), keys_of(user));
    }

    operation_ptr expires_at(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::expiry, without_acks(), keys_of(user));
    }

    operation_ptr history(const py::object& user, const py::object& limit, const py::object& timeout) const {
        auto settings = without_acks();
        if (!limit.is_none()) settings.history_limit = to_count(limit, "limit", 0, largest_history_limit);
        return make<history_as_list>(timeout, accounts::history, std::move(settings), keys_of(user));
    }

    operation_ptr reservations(const py::object& user, const py::object& timeout) const {
        return make<reservations_as_tuples>(timeout, accounts::open_reservations, without_acks(),
                                            keys_of(user));
    }

    operation_ptr health(const py::object& timeout) const {
        return make<valid_health>(timeout, accounts::health);
    }

    operation_ptr scan(const py::object& start, const std::string& cursor, const py::object& timeout) const {
        return make<page_as_tuple>(timeout, accounts::scan, scheme(), to_text(start, "start"), cursor);
    }

    py::dict keys(const py::object& user) const {
        const auto keys = keys_of(user);
        return py::dict("balance"_a = keys.balance, "history"_a = keys.history(), "lock"_a = keys.lock(),
                        "once"_a = keys.record(""), "reservations"_a = keys.reservations());
    }

    const std::string& changes() const noexcept { return settings_.client->stream; }
    std::string recovery_key() const {
        return recovery_key_of(changes().empty() ? scheme().changes() : changes());
    }
    std::string layout() const { return unwrap(scheme().layout(changes())); }
    py::object owner_of(const py::bytes& key) const {
        const auto found = scheme().owner_of(std::string(key));
        return found ? py::object(decode(*found)) : py::none();
    }
    std::uint32_t max_retries() const noexcept { return settings_.max_retries; }
    double lock_wait() const noexcept { return seconds(settings_.lock_wait); }
    double lock_lease() const noexcept { return seconds(settings_.lock_lease); }

private:
    const accounts::client_state& client() const noexcept { return *settings_.client; }
    const key_scheme& scheme() const noexcept { return client().scheme; }
    account_keys keys_of(const py::object& user) const { return to_keys(client(), user); }

    // For reads on which no payment depends.
    settings without_acks() const {
        settings settings = settings_;
        settings.waits_for_database = false;
        return settings;
    }

    // The key of the change stream, or "". With recovery, the ledger must find it by the hash tag of an
    // account.
    static std::string to_stream(const key_scheme& scheme, const py::object& option, bool recovery) {
        if (!py::isinstance<py::str>(option)) return recovery || option.cast<bool>() ? scheme.changes() : "";
        const std::string name = to_user(option, "change_stream");
        if (recovery && name != "{" + std::string(hash_tag(name)) + "}")
            throw py::value_error("with recovery, change_stream must be True or a hash tag, e.g. '{eu}'");
        return scheme.changes(name);
    }

    // A request that is repeated after its record has expired would be applied twice.
    nanos timeout_for(const std::string& id, const py::object& timeout, const settings& settings) const {
        return id.empty() ? timeout_of(timeout) : std::min(timeout_of(timeout), settings.idempotency_ttl / 2);
    }

    operation_ptr make_change(accounts::withdraw_function function, settings&& settings, change&& change,
                              const py::object& timeout) const {
        const nanos total = timeout_for(change.idempotency_key, timeout, settings);
        return make_operation(total, function, std::move(settings), std::move(change));
    }

    template <class Function, class... More>
    py::tuple make_request(const py::object& timeout, Function function, const settings& settings,
                           passed_request passed, More... more) const {
        const nanos total = timeout_for(passed.request.id, timeout, settings);
        return py::make_tuple(
            make_operation(total, function, settings, std::move(passed.request), std::move(more)...),
            passed.budgets);
    }

    passed_request to_stored_request(const py::object& budgets, const py::object& id,
                                     const char* label) const {
        auto passed = to_request(client(), amounts::earlier, budgets);
        passed.request.id = to_name(id, label);
        return passed;
    }

    change to_change(const py::object& user, const py::object& value, const py::object& key) const {
        return {keys_of(user), to_money(value, "amount", 1), to_idempotency_key(key)};
    }

    void check_naive(const change& change) const {
        if (change.keys.is_stock()) {  // its id only appears in history and change stream
            if (client().has_recovery_option)
                throw py::value_error("the naive strategy does not support recovery=True; use lua");
            return;
        }
        if (!change.idempotency_key.empty())
            throw py::value_error("the naive strategy does not support idempotency_key");
        reject_change_stream();
    }

    void check_increx(const change& change, const settings& settings) const {
        if (!settings.memo.empty()) throw py::value_error("the strategy increx stores no memo; use lua");
        if (settings.history_limit > 0)
            throw py::value_error("the strategy increx writes no history; use Client(history_limit=0)");
        if (!changes().empty())
            throw py::value_error(
                "the strategy increx writes no change stream; use lua, or a client without change_stream and "
                "recovery");
        if (!change.idempotency_key.empty())
            throw py::value_error("the strategy increx stores no idempotency_key; use lua");
    }

    void reject_change_stream() const {
        if (!changes().empty())
            throw py::value_error("the naive strategy does not support the client's option change_stream");
    }

    // The client's settings, with those of the call that are not None.
    settings settings_with(const py::dict& overrides) const {
        settings settings = settings_;
        for (const auto& [name, value] : overrides) {
            if (value.is_none()) continue;
            override_setting(settings, to_text(py::reinterpret_borrow<py::object>(name), "a setting"),
                             py::reinterpret_borrow<py::object>(value));
        }
        return settings;
    }

    settings settings_;
};

void define_reply(py::module_& m) {
    using reply = accounts::budget_receipt;
    define_class<reply>(m, "BudgetReply", "A result, with lists in the order of the request.")
        .def_property_readonly("status", [](const reply& self) { return self.status; })
        .def_property_readonly("replayed", [](const reply& self) { return self.replayed; })
        .def_property_readonly("elapsed", [](const reply& self) { return seconds(self.elapsed); })
        .def_property_readonly("expires_in", [](const reply& self) { return seconds(self.expires_in); })
        .def_property_readonly("state",
                               [](const reply& self) {
                                   return accounts::request_state_names[static_cast<std::size_t>(self.state)];
                               })
        .def_property_readonly("stored_budgets",
                               [](const reply& self) { return budgets_as_lists(self.budgets); })
        .def_readonly("balances", &reply::balances)
        .def_readonly("amounts", &reply::amounts)
        .def_readonly("shortfalls", &reply::shortfalls)
        .def_readonly("paid", &reply::paid)
        .def_readonly("refunded", &reply::refunded)
        .def_readonly("used", &reply::used)
        .def_readonly("refused_by", &reply::refused_by)
        .def_readonly("server_ms", &reply::server_ms)
        .def_readonly("has_other_period", &reply::has_other_period);
}

void define_changes(factory_class<accounts_factory, 0>& type) {
    const auto none = py::none();
    const py::arg_v key = "idempotency_key"_a = none;
    const py::arg_v timeout = "timeout"_a = none;
    const py::arg_v overrides = "overrides"_a = py::dict();
    type.def<1>("withdraw", &accounts_factory::withdraw, "strategy"_a, "user"_a, "amount"_a, key, timeout,
                overrides,
                "Withdraw from an account or a stock. The result is a Result, as for the following methods.")
        .def("deposit", &accounts_factory::deposit, "user"_a, "amount"_a, key, timeout, overrides, "Deposit.")
        .def("deposit_naive", &accounts_factory::deposit_naive, "user"_a, "amount"_a, timeout,
             "Deposit with separate GET and SET, which loses concurrent changes; for comparison only.")
        .def("add", &accounts_factory::add, "stock"_a, "qty"_a, "delivery_id"_a, timeout, overrides,
             "Add to a stock, or subtract from it.")
        .def("init", &accounts_factory::init, "user"_a, "balance"_a, "if_missing"_a = false,
             "expires_at_ms"_a = 0, timeout, overrides,
             "Create an account. If it exists, overwrite its balance, unless `if_missing` is true.")
        .def("expire", &accounts_factory::expire, "user"_a, "expires_at_ms"_a, timeout, overrides,
             "Change when an account expires; 0: never.")
        .def("delete", &accounts_factory::remove, "user"_a, timeout, overrides,
             "Delete the balance, the history and open reservations.")
        .def("reset_quota", &accounts_factory::reset_quota, "quota"_a, timeout,
             "Set the usage in the period to 0, and end the reservations.")
        .def<1>("commit_rule", &accounts_factory::commit_rule, "strategy"_a, "user"_a, "amount"_a,
                "expected"_a, "token"_a, key, timeout, overrides,
                "Add the result of a custom rule if the balance is still `expected`.")
        .def("read_for_rule", &accounts_factory::read_for_rule, "user"_a, key, timeout,
             "Read the balance for a custom rule. The result is None if the rule must not run.")
        .def("delete_limits", &accounts_factory::remove_limits, "stock"_a, "cursor"_a, timeout,
             "Delete the next limits of buyers. The result is the next cursor, or ''.")
        .def("quota", &accounts_factory::quota, "quota"_a, "cost"_a = 1, "only_peeks"_a = false, timeout,
             "Add to the usage of a quota. The result is a BudgetReply.")
        .def("check_quota", &accounts_factory::check_quota, "quota"_a,
             "Raise an error if its name is invalid.")
        .def_static("check_order", &accounts_factory::check_order, "qty"_a, "order_id"_a,
                    "Only check these arguments.");

    type.def("reserve", &accounts_factory::reserve, "budgets"_a, "amount"_a, "reservation_id"_a, "hold"_a,
             "token"_a, timeout, overrides,
             "Reserve for `hold` seconds. `budgets` is one budget, or a dict with an amount for each.\n"
             "`token` is random and hexadecimal. Returns the operation and the budgets in the order of its\n"
             "result, as the following methods do. The result is a BudgetReply.")
        .def("confirm", &accounts_factory::confirm, "budgets"_a, "reservation_id"_a, "amount"_a = none,
             timeout, overrides, "Charge `amount`, by default the reserved amounts, and return the rest.")
        .def("refund", &accounts_factory::refund, "budgets"_a, "id"_a, "amount"_a = none, key, timeout,
             overrides, "Give back `amount` of a charge, by default all that is left.")
        .def("cancel", &accounts_factory::cancel, "budgets"_a, "reservation_id"_a, "token"_a = "", timeout,
             "Return what is reserved; with a token, only what this call of `reserve` has reserved.")
        .def("extend", &accounts_factory::extend, "budgets"_a, "reservation_id"_a, "hold"_a, timeout,
             "Let a reservation last for at least `hold` seconds from now.")
        .def("outcome", &accounts_factory::outcome, "budgets"_a, "id"_a, timeout,
             "Find any request. The result is `replayed` if it is known.")
        .def("move", &accounts_factory::move, "changes"_a, key, timeout, overrides,
             "Change several budgets: all or none.");
}

}  // namespace

void register_accounts(py::module_& m) {
    define_reply(m);
    const auto none = py::none();
    const accounts::settings settings;
    auto type =
        factory_class<accounts_factory, 0>(
            m, "Accounts", "",
            "Makes operations on accounts; does no I/O.\n\n"
            "Every method checks its arguments and returns an Operation for a driver. `amount` is in the\n"
            "smallest unit, e.g. cents. Durations are in seconds. `timeout` limits the whole operation;\n"
            "default: the timeout of the options. `overrides` replaces settings of this object for one\n"
            "call. Its values that are None are ignored.")
            .def(py::init<const client_options&, const py::object&, const py::object&, const py::object&,
                          const py::object&, const py::object&, const py::object&, const py::object&,
                          const py::object&, const py::object&, const py::object&, const py::object&, bool,
                          bool>(),
                 "options"_a, "prefix"_a = defaults::prefix, "balance_key"_a = "", "stock_key"_a = "",
                 "history_limit"_a = settings.history_limit,
                 "idempotency_ttl"_a = seconds(settings.idempotency_ttl),
                 "max_retries"_a = settings.max_retries, "lock_wait"_a = seconds(settings.lock_wait),
                 "lock_lease"_a = seconds(settings.lock_lease), "floor"_a = settings.floor,
                 "change_stream"_a = false, "backlog"_a = none, "recovery"_a = false,
                 "until_copied"_a = false);
    define_changes(type);
    type.def("balance", &accounts_factory::balance, "user"_a, "timeout"_a = none,
             "Read the balance. The result is None if the account does not exist.")
        .def("history", &accounts_factory::history, "user"_a, "limit"_a = none, "timeout"_a = none,
             "Read the latest changes as a list of HistoryEntry, newest first.")
        .def("reservations", &accounts_factory::reservations, "user"_a, "timeout"_a = none,
             "List the open reservations as tuples: id, amount, seconds until it expires.")
        .def("expires_at", &accounts_factory::expires_at, "user"_a, "timeout"_a = none,
             "Read when an account expires, in ms since 1970. The result is None if it does not.")
        .def("health", &accounts_factory::health, "timeout"_a = none,
             "Check the server and its settings. The result is a Health.")
        .def("scan", &accounts_factory::scan, "prefix"_a, "cursor"_a, "timeout"_a = none,
             "Read the names of the next accounts, and the cursor of the next page, or ''.")
        .def_property_readonly("changes", &accounts_factory::changes, "The key of the change stream, or ''.")
        .def_property_readonly("recovery_key", &accounts_factory::recovery_key, "The hash of this stream.")
        .def_property_readonly("layout", &accounts_factory::layout, "The patterns of the keys to restore.")
        .def("owner_of", &accounts_factory::owner_of, "key"_a,
             "Return the account, stock or quota of a key, or None.")
        .def_property_readonly("max_retries", &accounts_factory::max_retries)
        .def_property_readonly("lock_wait", &accounts_factory::lock_wait)
        .def_property_readonly("lock_lease", &accounts_factory::lock_lease)
        .def("keys", &accounts_factory::keys, "user"_a,
             "Return the names of the account's keys on the server, by purpose.");
}

}  // namespace redislock::bindings
