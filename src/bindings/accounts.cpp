// _core.Accounts: converts the arguments of calls on accounts and stocks, and their results. The rules are in
// accounts/checks.hpp. They apply before an operation is created, so an invalid call sends nothing.
#include <algorithm>

#include "accounts/listing.hpp"
#include "accounts/recording.hpp"
#include "accounts/rule.hpp"
#include "bindings/budgets_factory.hpp"
#include "bindings/value_type.hpp"
#include "server_checks/health.hpp"

namespace redislock::bindings {
namespace {

using accounts::change;

// ---- results

// Python's str cannot contain bytes that are not UTF-8: replaces them by escape sequences, like `decode`.
void make_valid(std::string& text) {
    const bool ascii = std::ranges::all_of(text, [](char byte) { return (byte & 0x80) == 0; });
    if (!ascii) text = decode(text);
}

py::object history_as_list(std::vector<accounts::history_entry> entries) {
    for (auto& entry : entries) {
        make_valid(entry.action);
        make_valid(entry.idempotency_key);
        make_valid(entry.memo);
    }
    return py::cast(std::move(entries));
}

// A list with (id, amount, seconds until it expires) for each reservation, and the balance or None.
py::object reservations_as_tuples(const accounts::reservation_list& found) {
    py::list list;
    for (const auto& [id, reserved, expires_in] : found.reservations)
        list.append(py::make_tuple(decode(id), reserved, seconds(expires_in)));
    return py::make_tuple(list, found.balance);
}

// The names of budgets that the caller does not know: for each a list of its sources, as (name, kind).
py::object budgets_as_lists(const std::vector<accounts::budget>& budgets) {
    if (budgets.empty()) return py::none();
    py::list lists;
    for (const auto& budget : budgets) {
        py::list sources;
        for (const auto& account : budget.sources)
            sources.append(py::make_tuple(decode(account.keys.name), decode(account.keys.kind)));
        lists.append(sources);
    }
    return lists;
}

py::object scan_of(const accounts::removal_step& step) { return py::cast(step.scan); }

// The names of the accounts, and the Scan for the next page.
py::object page_as_tuple(const accounts::key_page& page) {
    py::list users;
    for (const auto& user : page.names) users.append(decode(user));
    return py::make_tuple(users, page.scan);
}

py::object valid_health(server_checks::health_report report) {
    for (auto* text : {&report.server, &report.version, &report.role, &report.error}) make_valid(*text);
    for (auto& warning : report.warnings) make_valid(warning);
    for (auto& [name, value] : report.details) make_valid(value);
    return py::cast(std::move(report));
}

// ---- the factory

class accounts_factory : public budgets_factory {
public:
    using budgets_factory::budgets_factory;

    operation_ptr withdraw(const py::object& strategy, const py::object& user, const py::object& amount,
                           const py::object& idempotency_key, const py::object& timeout,
                           const py::dict& overrides) const {
        const auto chosen = to_strategy(strategy);
        auto change = to_change(user, amount, idempotency_key);
        auto settings = settings_with(overrides, idempotency_key);
        const auto function = unwrap(accounts::prepare_withdrawal(settings, change, chosen));
        return make(timeout, function, std::move(settings), std::move(change));
    }

    operation_ptr deposit(const py::object& user, const py::object& amount, const py::object& idempotency_key,
                          const py::object& timeout, const py::dict& overrides) const {
        return make(timeout, accounts::deposit, settings_with(overrides, idempotency_key),
                    to_change(user, amount, idempotency_key));
    }

    operation_ptr deposit_naive(const py::object& user, const py::object& amount,
                                const py::object& timeout) const {
        auto change = to_change(user, amount, py::none());
        unwrap(accounts::check_naive(client(), change, false));
        return make(timeout, accounts::deposit_naive, settings_, std::move(change));
    }

    template <bool IfMissing>
    operation_ptr init(const py::object& user, const py::object& balance, std::int64_t expires_at_ms,
                       const py::object& timeout, const py::dict& overrides) const {
        auto keys = keys_of(user);
        const auto value = to_amount(balance, keys.is_stock() ? "level" : "balance", allowed::balance,
                                     keys.is_stock() ? "an int" : amount_of_money);
        return make(timeout, accounts::init, settings_with(overrides), change{std::move(keys), value, {}},
                    IfMissing, expires_at_ms);
    }

    operation_ptr expire(const py::object& user, std::int64_t expires_at_ms, const py::object& timeout,
                         const py::dict& overrides) const {
        return make(timeout, accounts::expire, settings_with(overrides), keys_of(user), expires_at_ms);
    }

    operation_ptr record_balance(const py::object& user, const py::object& memo, bool needs_total) const {
        if (!client().stream) throw py::value_error("recording needs a client with change_stream");
        auto settings = settings_;
        settings.memo = to_text(memo, "memo");  // no history stores it, so it may be longer than other memos
        return make(py::none(), accounts::record_balance, std::move(settings), keys_of(user), needs_total);
    }

    operation_ptr remove(const py::object& user, const py::object& timeout, const py::dict& overrides) const {
        return make(timeout, accounts::remove, settings_with(overrides), accounts::request_of(keys_of(user)));
    }

    // ---- stock

    // Only so that errors name the arguments of `Stock`.
    static void check_order(const py::object& qty, const py::object& request_id, const py::object& user) {
        to_amount(qty, "qty", allowed::payment, "an int");
        to_name(request_id, "request_id");
        if (!user.is_none()) unwrap(accounts::check_buyer(to_name(user, "user")));
    }

    operation_ptr add(const py::object& stock, const py::object& qty, const py::object& request_id,
                      const py::object& timeout, const py::dict& overrides) const {
        change change{keys_of(stock), to_amount(qty, "qty", allowed::change, "an int"),
                      to_name(request_id, "request_id")};
        auto settings = settings_with(overrides);
        unwrap(accounts::prepare_add(settings, change));
        return make(timeout, accounts::add, std::move(settings), std::move(change));
    }

    operation_ptr remove_limits(const py::object& stock, const std::optional<accounts::limit_scan_ptr>& scan,
                                const py::object& timeout, const py::Args<py::object>& other_stocks) const {
        if (scan) return make<scan_of>(timeout, accounts::remove_limits, settings_, *scan);
        auto first = std::make_shared<accounts::limit_scan>();
        const auto add_stock = [&](const account_keys& keys) { first->stocks.emplace(keys.stem, keys); };
        add_stock(keys_of(stock));
        for (const py::handle other : other_stocks) {
            add_stock(keys_of(py::reinterpret_borrow<py::object>(other)));
        }
        return make<scan_of>(timeout, accounts::remove_limits, settings_, std::move(first));
    }

    // ---- rules

    // So that a call fails before it takes a lock or runs the rule.
    void check_change(const py::object& user, const py::object& idempotency_key, const py::object& timeout,
                      const py::dict& overrides) const {
        keys_of(user);
        to_idempotency_key(idempotency_key);
        settings_with(overrides, idempotency_key);
        timeout_of(timeout);
    }

    operation_ptr read_for_rule(const py::object& user, const py::object& idempotency_key,
                                const py::object& timeout) const {
        return make(timeout, accounts::read_for_rule, settings_, keys_of(user),
                    to_idempotency_key(idempotency_key));
    }

    operation_ptr commit_rule(const py::object& strategy, const py::object& user, const py::object& amount,
                              std::optional<redislock::amount> expected, const py::bytes& token,
                              const py::object& idempotency_key, const py::object& timeout,
                              const py::dict& overrides) const {
        accounts::rule_commit commit{expected, to_strategy(strategy), std::string(token)};
        change change{keys_of(user), to_amount(amount, "the result of the rule", allowed::change),
                      to_idempotency_key(idempotency_key)};
        auto settings = settings_with(overrides);
        unwrap(accounts::prepare_change(settings, change, "the result of the rule", allowed::change));
        return make(timeout, accounts::commit_rule, settings, std::move(change), std::move(commit));
    }

    // ---- reads

    operation_ptr balance(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::balance, settings_, keys_of(user));
    }

    operation_ptr is_unmarked(const py::object& user) const {
        return make(py::none(), accounts::is_unmarked, keys_of(user));
    }
    void keep_refusals_briefly() noexcept { settings_.refusal_ttl = defaults::idempotency_ttl; }
    void join_load_test() noexcept { settings_.is_load_test = true; }

    operation_ptr expires_at(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::expiry, settings_, keys_of(user));
    }

    operation_ptr history(const py::object& user, const py::object& limit, const py::object& timeout) const {
        auto settings = settings_;
        if (!limit.is_none()) settings.history_limit = to_count(limit, "limit", allowed::history_limit);
        return make<history_as_list>(timeout, accounts::history, std::move(settings), keys_of(user));
    }

    operation_ptr reservations(const py::object& user, const py::object& timeout) const {
        return make<reservations_as_tuples>(timeout, accounts::open_reservations, settings_, keys_of(user));
    }

    operation_ptr health(const py::object& timeout) const {
        return make<valid_health>(timeout, server_checks::health, settings_);
    }

    operation_ptr scan(const py::object& start, const std::optional<accounts::scan_ptr>& scan,
                       const py::object& timeout) const {
        std::string text = to_text(start, "start");
        unwrap(check_lookup_length(text, "start"));
        return make<page_as_tuple>(timeout, accounts::scan_accounts, scheme(), std::move(text),
                                   scan.value_or(nullptr));
    }

    py::dict keys(const py::object& user) const {
        const auto keys = keys_of(user);
        return py::dict("balance"_a = keys.balance, "history"_a = keys.history(), "lock"_a = keys.lock(),
                        "once"_a = keys.record(""), "reservations"_a = keys.reservations());
    }

    std::uint32_t max_retries() const noexcept { return settings_.max_retries; }
    double lock_wait() const noexcept { return seconds(settings_.lock_wait); }
    double lock_lease() const noexcept { return seconds(settings_.lock_lease); }

private:
    const key_scheme& scheme() const noexcept { return client().scheme; }
    account_keys keys_of(const py::object& user) const { return to_keys(client(), user); }

    change to_change(const py::object& user, const py::object& value, const py::object& key) const {
        return {keys_of(user), to_amount(value, "amount", allowed::payment), to_idempotency_key(key)};
    }
};

void define_reply(py::module_& m) {
    using reply = accounts::budget_receipt;
    define_class<reply>(m, "BudgetReply", "The reply to a request for budgets.")
        .def_property_readonly("status", [](const reply& self) { return self.status; })
        .def_property_readonly("state",
                               [](const reply& self) {
                                   return accounts::request_state_names[static_cast<std::size_t>(self.state)];
                               })
        .def_property_readonly("stored_budgets",
                               [](const reply& self) { return budgets_as_lists(self.budgets); })
        .def(
            "to_result", &budget_result_as_object, "passed"_a, "stored"_a,
            "Return a Result. With `stored_budgets`, `stored` has the budgets and the sources for its dicts.")
        .def_readonly("used", &reply::used)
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
        .def("add", &accounts_factory::add, "stock"_a, "qty"_a, "request_id"_a, timeout, overrides,
             "Add to a stock, or subtract from it.")
        .def("create", &accounts_factory::init<true>, "user"_a, "balance"_a, "expires_at_ms"_a = 0, timeout,
             overrides, "Create an account. If it exists, leave it as it is.")
        .def("init", &accounts_factory::init<false>, "user"_a, "balance"_a, "expires_at_ms"_a = 0, timeout,
             overrides, "Create an account. If it exists, overwrite its balance.")
        .def("expire", &accounts_factory::expire, "user"_a, "expires_at_ms"_a, timeout, overrides,
             "Change when an account expires; 0: never.")
        .def("record_balance", &accounts_factory::record_balance, "user"_a, "memo"_a, "needs_total"_a,
             "Append the balance and the expiry to the change stream, and change nothing else.")
        .def("delete", &accounts_factory::remove, "user"_a, timeout, overrides,
             "Delete the balance, the history and open reservations.")
        .def("reset_quota", &accounts_factory::reset_quota, "quota"_a, timeout,
             "Set the usage in the period to 0, and end the reservations.")
        .def("load_quota", &accounts_factory::load_quota, "quota"_a, "used"_a, "if_missing"_a, timeout,
             "Create the period with this usage. If it exists, replace it, unless `if_missing` is true.")
        .def<1>("commit_rule", &accounts_factory::commit_rule, "strategy"_a, "user"_a, "amount"_a,
                "expected"_a, "token"_a, key, timeout, overrides,
                "Add the result of a custom rule if the balance is still `expected`.")
        .def("check_change", &accounts_factory::check_change, "user"_a, key, timeout, overrides,
             "Only check these arguments of a custom rule.")
        .def("read_for_rule", &accounts_factory::read_for_rule, "user"_a, key, timeout,
             "Read the balance for a custom rule. The result is None if the rule must not run.")
        .def("delete_limits", &accounts_factory::remove_limits, "stock"_a, "scan"_a, timeout,
             "Delete the next limits of the buyers of this stock, and of the stocks in `args`. The result\n"
             "is the LimitScan for the next step, or None.")
        .def("quota", &accounts_factory::quota, "quota"_a, "cost"_a = 1, "only_peeks"_a = false, timeout,
             "Add to the usage of a quota. The result is a BudgetReply.")
        .def("check_budget", &accounts_factory::check_budget, "budget"_a,
             "Raise an error if the name of a stock or quota is invalid.")
        .def_static("check_order", &accounts_factory::check_order, "qty"_a, "request_id"_a, "user"_a,
                    "Only check these arguments.");
}

void define_requests_for_budgets(factory_class<accounts_factory, 0>& type) {
    const auto none = py::none();
    const py::arg_v key = "idempotency_key"_a = none;
    const py::arg_v timeout = "timeout"_a = none;
    const py::arg_v overrides = "overrides"_a = py::dict();
    type.def("reserve", &accounts_factory::reserve, "budgets"_a, "amount"_a, "request_id"_a, "hold"_a,
             "token"_a, timeout, overrides,
             "Reserve for `hold` seconds. `budgets` is one budget, or a dict with an amount for each.\n"
             "`token` is random and hexadecimal. Returns the operation and the budgets in the order of its\n"
             "result, as the following methods do. The result is a BudgetReply.")
        .def("confirm", &accounts_factory::confirm, "budgets"_a, "request_id"_a, "amount"_a = none, timeout,
             overrides, "Charge `amount`, by default the reserved amounts, and return the rest.")
        .def("refund", &accounts_factory::refund, "budgets"_a, "request_id"_a, "amount"_a,
             "idempotency_key"_a, timeout, overrides,
             "Give back `amount` of a charge, by default all that is left.")
        .def("cancel", &accounts_factory::cancel, "budgets"_a, "request_id"_a, "token"_a = "", timeout,
             "own_token"_a = "",
             "Return what is reserved; with `token`, only what this call of `reserve` has reserved.\n"
             "With `own_token`, also a shared reservation and any order.")
        .def("extend", &accounts_factory::extend, "budgets"_a, "request_id"_a, "hold"_a, timeout,
             "Let a reservation last for at least `hold` seconds from now.")
        .def("outcome", &accounts_factory::outcome, "budgets"_a, "request_id"_a, timeout,
             "Find any request. The result is `replayed` if it is known.")
        .def("move", &accounts_factory::move, "changes"_a, "exchange"_a = false, key, timeout, overrides,
             "Change several budgets: all or none.");
}

}  // namespace

void register_accounts(py::module_& m) {
    register_budgets();
    define_reply(m);
    py::class_<engine::key_scan, accounts::scan_ptr>(m, "Scan", py::is_final(),
                                                     "The state of a scan between its steps.")
        .def("__reduce__", &reject_pickling);
    py::class_<accounts::limit_scan, accounts::limit_scan_ptr>(m, "LimitScan", py::is_final(),
                                                               "The same for the limits of stocks.")
        .def("__reduce__", &reject_pickling);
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
                          const py::object&, const py::object&, const py::object&, const py::object&>(),
                 "options"_a, "prefix"_a = defaults::prefix, "balance_key"_a = "", "stock_key"_a = "",
                 "history_limit"_a = none, "idempotency_ttl"_a = none, "max_retries"_a = settings.max_retries,
                 "lock_wait"_a = seconds(settings.lock_wait), "lock_lease"_a = seconds(settings.lock_lease),
                 "floor"_a = settings.floor, "change_stream"_a = none, "backlog"_a = none);
    define_changes(type);
    define_requests_for_budgets(type);
    type.def("balance", &accounts_factory::balance, "user"_a, "timeout"_a = none,
             "Read the balance. The result is None if the account does not exist.")
        .def("history", &accounts_factory::history, "user"_a, "limit"_a = none, "timeout"_a = none,
             "Read the latest changes as a list of HistoryEntry, newest first.")
        .def("reservations", &accounts_factory::reservations, "user"_a, "timeout"_a = none,
             "List the open reservations as tuples: id, amount, seconds until it expires.")
        .def("expires_at", &accounts_factory::expires_at, "user"_a, "timeout"_a = none,
             "Read when an account expires, in ms since 1970. The result is None if it does not.")
        .def("is_unmarked", &accounts_factory::is_unmarked, "user"_a,
             "Read whether the account exists, and no load test has created it.")
        .def("keep_refusals_briefly", &accounts_factory::keep_refusals_briefly,
             "Store refused changes only for the default time. Call this before any operation.")
        .def("join_load_test", &accounts_factory::join_load_test,
             "Mark the accounts that `create` and `init` create from now on. Call this before any operation.")
        .def("health", &accounts_factory::health, "timeout"_a = none,
             "Check the server and its settings. The result is a Health.")
        .def("scan", &accounts_factory::scan, "prefix"_a, "scan"_a, "timeout"_a = none,
             "Read the names of the next accounts, and the Scan for the next page, or None.")
        .def_property_readonly("max_retries", &accounts_factory::max_retries)
        .def_property_readonly("lock_wait", &accounts_factory::lock_wait)
        .def_property_readonly("lock_lease", &accounts_factory::lock_lease)
        .def("keys", &accounts_factory::keys, "user"_a,
             "Return the names of the account's keys on the server, by purpose.");
}

}  // namespace redislock::bindings
