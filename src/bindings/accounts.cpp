// _core.Accounts: makes operations on accounts. Arguments are checked before an operation is created, so an
// invalid call sends nothing.
#include <algorithm>
#include <utility>

#include "accounts/budgets.hpp"
#include "accounts/ledger.hpp"
#include "accounts/listing.hpp"
#include "accounts/naive.hpp"
#include "accounts/rule.hpp"
#include "accounts/withdraw.hpp"
#include "bindings/operation_factory.hpp"
#include "bindings/value_type.hpp"
#include "types/hash_slot.hpp"
#include "types/random.hpp"

namespace redislock::bindings {
namespace {

using accounts::change;
using accounts::settings;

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

// The names of budgets that the caller does not know: for each a list of accounts (name) and quotas (name,
// per).
py::object budgets_as_lists(const std::vector<accounts::budget>& budgets) {
    if (budgets.empty()) return py::none();
    py::list lists;
    for (const auto& budget : budgets) {
        py::list sources;
        for (const auto& each : budget.sources) {
            if (each.period) sources.append(py::make_tuple(decode(each.keys.name), each.period->per));
            else sources.append(decode(each.keys.name));
        }
        lists.append(sources);
    }
    return lists;
}

py::object receipt_if_stored(const accounts::receipt& receipt) {
    return receipt.replayed ? py::cast(receipt) : py::none();
}

py::object period_as_tuple(const std::optional<accounts::quota_period>& period) {
    if (!period) return py::none();
    return py::make_tuple(period->begin, period->end);
}

// The names of the accounts, and the cursor of the next page.
py::object page_as_tuple(const accounts::key_page& page) {
    py::list users;
    for (const auto& each : page.users) users.append(decode(each));
    return py::make_tuple(users, page.cursor);
}

py::object valid_health(accounts::health_report report) {
    for (auto* text : {&report.server, &report.version, &report.role, &report.error}) make_valid(*text);
    for (auto& each : report.warnings) make_valid(each);
    for (auto& [name, value] : report.details) make_valid(value);
    return py::cast(std::move(report));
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
        settings_.idempotency_ttl = to_ttl(idempotency_ttl);
        settings_ = override_settings(py::none(), py::none(), max_retries, lock_wait, lock_lease, "lock_wait",
                                      "lock_lease");
        settings_.floor = to_floor(floor);
        if (until_copied && !recovery) throw py::value_error("acks='database' needs recovery=True");
        settings_.waits_for_database = until_copied;
        if (backlog.is_none()) return;
        if (changes().empty()) throw py::value_error("backlog needs change_stream=True");
        settings_.backlog = to_amount(backlog, "backlog", 1, "an int");
    }

    operation_ptr withdraw(const py::object& strategy, const py::object& user, const py::object& amount,
                           const py::object& idempotency_key, const py::object& floor,
                           const py::object& max_retries, const py::object& wait, const py::object& lease,
                           const py::object& ttl, const py::object& timeout) const {
        const auto chosen = to_strategy(strategy);
        auto change = to_change(user, amount, idempotency_key);
        if (chosen == redislock::strategy::naive) {
            if (!change.idempotency_key.empty())
                throw py::value_error("the naive strategy does not support idempotency_key");
            reject_change_stream();
        }
        if (chosen == redislock::strategy::increx) check_increx(change);
        return make_change_operation(accounts::function_of(chosen),
                                     override_settings(floor, ttl, max_retries, wait, lease),
                                     std::move(change), timeout);
    }

    operation_ptr deposit(const py::object& user, const py::object& amount, const py::object& idempotency_key,
                          const py::object& ttl, const py::object& timeout) const {
        return make_change_operation(&accounts::deposit, override_settings(py::none(), ttl),
                                     to_change(user, amount, idempotency_key), timeout);
    }

    operation_ptr deposit_naive(const py::object& user, const py::object& amount,
                                const py::object& timeout) const {
        reject_change_stream();
        return make_change_operation(&accounts::deposit_naive, settings_, to_change(user, amount, py::none()),
                                     timeout);
    }

    operation_ptr init(const py::object& user, const py::object& balance, bool if_missing,
                       std::int64_t expires_at_ms, const py::object& timeout) const {
        return make(timeout, accounts::init, settings_,
                    change{keys_of(user), to_money(balance, "balance", -max_balance, max_balance), {}},
                    if_missing, expires_at_ms);
    }

    operation_ptr remove(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::remove, settings_, accounts::request_of(keys_of(user)));
    }

    // The results have the budgets in another order. So these methods also return the budgets in that order.

    py::tuple reserve(const py::object& budgets, const py::object& amount, const py::object& id,
                      const py::object& hold, const py::object& floor, std::string token,
                      const py::object& ttl, const py::object& timeout) const {
        const auto settings = override_settings(floor, ttl);
        auto [request, order] = to_request(budgets, amount, settings.floor);
        request.id = to_name(id, "reservation_id");
        request.token = std::move(token);
        request.hold = to_expiry(hold, "hold");
        return py::make_tuple(
            make_budget_operation(&accounts::reserve, settings, std::move(request), timeout), order);
    }

    py::tuple confirm(const py::object& budgets, const py::object& id, const py::object& amount,
                      const py::object& ttl, const py::object& timeout) const {
        accounts::charges charges;
        if (is_mapping(amount)) {
            for (const auto& [budget, value] : py::dict(amount)) {
                const auto named = to_budget(py::reinterpret_borrow<py::object>(budget), 0);
                charges.by_budget.emplace_back(
                    accounts::identity_of(named),
                    to_money(py::reinterpret_borrow<py::object>(value), "amount", 0));
            }
        } else if (!amount.is_none()) {
            charges.all = to_money(amount, "amount", 0);
        }
        auto [request, order] = to_request(budgets, py::none(), 0);
        if (is_mapping(budgets)) unwrap(accounts::set_charges(request.budgets, charges));
        request.id = to_name(id, "reservation_id");
        const auto settings = override_settings(py::none(), ttl);
        return py::make_tuple(make_operation(limit_timeout(timeout, settings), accounts::confirm, settings,
                                             std::move(request), std::move(charges)),
                              order);
    }

    py::tuple cancel(const py::object& budgets, const py::object& id, std::string token,
                     const py::object& timeout) const {
        return settle(&accounts::cancel, budgets, id, std::move(token), 0, timeout);
    }

    py::tuple extend(const py::object& budgets, const py::object& id, const py::object& hold,
                     const py::object& timeout) const {
        return settle(&accounts::extend, budgets, id, {}, to_expiry(hold, "hold"), timeout);
    }

    py::tuple reservation(const py::object& budgets, const py::object& id, const py::object& timeout) const {
        return settle(&accounts::find, budgets, id, {}, 0, timeout);
    }

    operation_ptr reservations(const py::object& user, const py::object& timeout) const {
        return make<reservations_as_tuples>(timeout, accounts::open_reservations, without_acks(),
                                            keys_of(user));
    }

    py::tuple move(const py::object& changes, const py::object& idempotency_key, const py::object& floor,
                   const py::object& ttl, const py::object& timeout) const {
        const auto settings = override_settings(floor, ttl);
        auto [request, order] = to_request(changes, py::none(), settings.floor, -max_exact_amount);
        request.id = to_idempotency_key(idempotency_key);
        const nanos total = request.id.empty() ? timeout_of(timeout) : limit_timeout(timeout, settings);
        return py::make_tuple(make_operation(total, accounts::move, settings, std::move(request)), order);
    }

    // ---- quotas

    operation_ptr quota(const py::object& quota, const py::object& amount, const std::string& mode,
                        const py::object& id, const py::object& ttl, const py::object& timeout) const {
        auto request = to_quota_request(quota, to_idempotency_key(id));
        request.budgets.front().amount =
            mode == "adjust" ? -to_money(amount, "change", -max_exact_amount) : -to_money(amount, "cost", 1);
        auto settings = override_settings(py::none(), ttl);
        if (request.id.empty()) {  // its record must outlive a repeated request that is in flight
            request.id = random_token();
            settings.idempotency_ttl = std::max(10 * second, 2 * timeout_of(timeout));
        }
        return make(timeout, accounts::change_quota, std::move(settings), std::move(request), mode);
    }

    operation_ptr charged_period(const py::object& quota, const py::object& id,
                                 const py::object& timeout) const {
        return make<period_as_tuple>(timeout, accounts::charged_period, without_acks(),
                                     to_quota_request(quota, to_name(id, "the id of the call")));
    }

    operation_ptr reset_quota(const py::object& quota, const py::object& timeout) const {
        return make(timeout, accounts::remove, settings_, to_quota_request(quota, {}));
    }

    // ---- rules

    operation_ptr read_for_rule(const py::object& user, const py::object& idempotency_key,
                                const py::object& timeout) const {
        return make(timeout, accounts::read_for_rule, without_acks(),
                    change{keys_of(user), 0, to_idempotency_key(idempotency_key)});
    }

    operation_ptr commit_rule(const py::object& strategy, const py::object& user, const py::object& amount,
                              std::optional<redislock::amount> expected, const py::bytes& token,
                              const py::object& idempotency_key, const py::object& floor,
                              const py::object& ttl, const py::object& timeout) const {
        accounts::rule_commit commit{expected, to_strategy(strategy), std::string(token)};
        change change{keys_of(user), to_money(amount, "the result of the rule", -max_exact_amount),
                      to_idempotency_key(idempotency_key)};
        const auto settings = override_settings(floor, ttl);
        const nanos total =
            change.idempotency_key.empty() ? timeout_of(timeout) : limit_timeout(timeout, settings);
        return make_operation(total, accounts::commit_rule, settings, std::move(change), std::move(commit));
    }

    // ---- reads

    operation_ptr balance(const py::object& user, const py::object& timeout) const {
        return make(timeout, accounts::balance, without_acks(), keys_of(user));
    }

    operation_ptr history(const py::object& user, const py::object& limit, const py::object& timeout) const {
        auto settings = without_acks();
        if (!limit.is_none()) settings.history_limit = to_count(limit, "limit", 0, largest_history_limit);
        return make<history_as_list>(timeout, accounts::history, std::move(settings), keys_of(user));
    }

    operation_ptr outcome(const py::object& user, const py::object& idempotency_key,
                          const py::object& timeout) const {
        if (idempotency_key.is_none()) throw py::type_error("idempotency_key must be a str, not NoneType");
        return make<receipt_if_stored>(timeout, accounts::recorded, settings_,
                                       change{keys_of(user), 0, to_idempotency_key(idempotency_key)});
    }

    operation_ptr health(const py::object& timeout) const {
        return make<valid_health>(timeout, accounts::health);
    }

    operation_ptr scan(const py::object& start, const std::string& cursor, const py::object& timeout) const {
        return make<page_as_tuple>(timeout, accounts::scan, scheme(), to_text(start, "start"), cursor);
    }

    py::dict keys(const py::object& user) const {
        const auto keys = unwrap(scheme().keys_of(to_user(user)));
        return py::dict("balance"_a = keys.balance, "history"_a = keys.history(), "lock"_a = keys.lock(),
                        "once"_a = keys.record(""), "reservations"_a = keys.reservations(),
                        "reservation"_a = keys.reservation(""), "period"_a = keys.period(""));
    }

    const std::string& changes() const noexcept { return settings_.client->stream; }
    std::string recovery_key() const {
        return recovery_key_of(changes().empty() ? scheme().changes() : changes());
    }
    std::string layout() const { return unwrap(scheme().layout(changes())); }
    py::object owner_of(const py::bytes& key) const {
        const auto found = scheme().identify(std::string(key));
        return found ? py::object(py::str(decode(found->user))) : py::none();
    }
    std::uint32_t max_retries() const noexcept { return settings_.max_retries; }
    double lock_wait() const noexcept { return seconds(settings_.lock_wait); }
    double lock_lease() const noexcept { return seconds(settings_.lock_lease); }

private:
    const key_scheme& scheme() const noexcept { return settings_.client->scheme; }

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

    operation_ptr make_change_operation(accounts::withdraw_function function, const settings& settings,
                                        change change, const py::object& timeout) const {
        const nanos total =
            change.idempotency_key.empty() ? timeout_of(timeout) : limit_timeout(timeout, settings);
        return make_operation(total, function, settings, std::move(change));
    }

    operation_ptr make_budget_operation(decltype(&accounts::reserve) function, const settings& settings,
                                        accounts::request request, const py::object& timeout) const {
        return make_operation(limit_timeout(timeout, settings), function, settings, std::move(request));
    }

    py::tuple settle(decltype(&accounts::reserve) function, const py::object& budgets, const py::object& id,
                     std::string token, nanos hold, const py::object& timeout) const {
        auto [request, order] = to_request(budgets, py::none(), 0);
        request.id = to_name(id, "reservation_id");
        request.token = std::move(token);
        request.hold = hold;
        return py::make_tuple(make_budget_operation(function, settings_, std::move(request), timeout), order);
    }

    // A request that is repeated after its record has expired would be applied twice.
    nanos limit_timeout(const py::object& timeout, const settings& settings) const {
        return std::min(timeout_of(timeout), settings.idempotency_ttl / 2);
    }

    // An entry of the change stream is written together with the account, so both must be in one slot.
    void check_stream(const account_keys& keys) const {
        if (changes().empty()) return;
        if (keys.name.size() > 1024)
            throw py::value_error("user must be at most 1024 bytes long with change_stream");
        const auto tag = hash_tag(changes());
        const auto& own = settings_.client->recovery_key;
        if (tag.empty() || (hash_tag(keys.balance) == tag && (own.empty() || keys.recovery == own))) return;
        const std::string name = "{" + std::string(tag) + "}";
        throw py::value_error("with change_stream='" + name +
                              "', all names need this common hash tag, e.g. '" + name + ":ann'");
    }

    account_keys keys_of(const py::object& user, const char* label = "user") const {
        auto keys = unwrap(scheme().keys_of(to_user(user, label)));
        check_stream(keys);
        return keys;
    }

    // ---- budgets

    static bool is_mapping(const py::object& object) {
        if (PyDict_Check(object.ptr()) != 0) return true;
        if (PyUnicode_Check(object.ptr()) != 0 || PyTuple_Check(object.ptr()) != 0) return false;
        return PyMapping_Check(object.ptr()) != 0 && py::hasattr(object, "items");
    }

    // An account or a quota. `floor` applies to accounts.
    accounts::source to_source(const py::object& object, redislock::amount floor) const {
        if (PyUnicode_Check(object.ptr()) != 0 || PyLong_Check(object.ptr()) != 0 ||
            !py::hasattr(object, "_source"))
            return {keys_of(object, "budget"), {}, floor};
        const py::object quota = object.attr("_source");  // a `QuotaSource`
        accounts::quota_period period{to_text(quota.attr("per"), "per"),
                                      quota.attr("begin").cast<std::int64_t>(),
                                      quota.attr("end").cast<std::int64_t>()};
        auto source =
            unwrap(accounts::make_source(scheme(), to_name(quota.attr("name"), "the name of a quota"),
                                         std::move(period), -quota.attr("limit").cast<amount>()));
        if (settings_.client->check) check_stream(source.keys);  // otherwise, quotas have no entries
        return source;
    }

    accounts::request to_quota_request(const py::object& quota, std::string id) const {
        accounts::request request{{}, std::move(id)};
        request.budgets.push_back(to_budget(quota, 0));
        return request;
    }

    accounts::budget to_budget(const py::object& object, redislock::amount floor) const {
        accounts::budget budget;
        if (!py::isinstance<py::tuple>(object)) {
            budget.sources.push_back(to_source(object, floor));
            return budget;
        }
        budget.is_tuple = true;
        for (const auto& each : object)
            budget.sources.push_back(to_source(py::reinterpret_borrow<py::object>(each), 0));
        if (budget.sources.empty()) throw py::value_error("a tuple of accounts must not be empty");
        return budget;
    }

    // Returns a request, and its budgets in the order of the request. `budgets` is one budget, or a dict with
    // an amount for each, of at least `min`.
    std::pair<accounts::request, py::list> to_request(const py::object& budgets, const py::object& amount,
                                                      redislock::amount floor,
                                                      redislock::amount min = 1) const {
        accounts::request request;
        const auto add = [&](const py::object& object, const py::object& value) {
            request.budgets.push_back(to_budget(object, floor));
            if (value.is_none()) return;
            const std::string label =
                is_mapping(budgets) ? "the amount of " + std::string(py::repr(object)) : "amount";
            const auto number = to_money(value, label.c_str(), min);
            const bool is_account =
                !py::isinstance<py::tuple>(object) && !request.budgets.back().sources[0].period;
            if (number == 0) throw py::value_error(label + " must not be 0; leave this account out");
            if (!is_account && min < 0 && number > 0)
                throw py::value_error(label + " must be negative, because quotas and tuples can only pay");
            request.budgets.back().amount = number;
        };
        py::list objects;
        if (is_mapping(budgets)) {
            for (const auto& [object, value] : py::dict(budgets)) {
                add(py::reinterpret_borrow<py::object>(object), py::reinterpret_borrow<py::object>(value));
                objects.append(object);
            }
            if (objects.empty()) throw py::value_error("name at least one account");
        } else {
            add(budgets, amount);
            objects.append(budgets);
        }
        std::size_t count = 0;
        for (const auto& each : request.budgets) count += each.sources.size();
        if (count > accounts::max_accounts) throw py::value_error("name at most 100 accounts and quotas");
        py::list order;
        for (const auto index : unwrap(accounts::sort_budgets(request.budgets))) order.append(objects[index]);
        return {std::move(request), std::move(order)};
    }

    change to_change(const py::object& user, const py::object& value, const py::object& key) const {
        return {keys_of(user), to_money(value, "amount", 1), to_idempotency_key(key)};
    }

    static nanos to_ttl(const py::object& object) {
        const auto ttl = to_nanos(object, "idempotency_ttl", false);
        if (ttl < second) throw py::value_error("idempotency_ttl must be at least 1 second");
        return ttl;
    }

    static amount to_floor(const py::object& object) {
        const auto value = to_amount(object, "floor", -max_exact_amount);
        if (value > 0) throw py::value_error("floor must be at most 0");
        return value;
    }

    void check_increx(const change& change) const {
        if (settings_.history_limit > 0)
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

    settings override_settings(const py::object& floor, const py::object& ttl = py::none(),
                               const py::object& max_retries = py::none(),
                               const py::object& wait = py::none(), const py::object& lease = py::none(),
                               const char* wait_name = "wait", const char* lease_name = "lease") const {
        settings settings = settings_;
        if (!floor.is_none()) settings.floor = to_floor(floor);
        if (!ttl.is_none()) settings.idempotency_ttl = to_ttl(ttl);
        if (!max_retries.is_none())
            settings.max_retries = to_count(max_retries, "max_retries", 0, largest_max_retries);
        if (!wait.is_none()) settings.lock_wait = to_nanos(wait, wait_name, true);
        if (!lease.is_none()) settings.lock_lease = to_expiry(lease, lease_name);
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
        .def_property_readonly(
            "state",
            [](const reply& self) {
                return accounts::reservation_state_names[static_cast<std::size_t>(self.state)];
            })
        .def_property_readonly("stored_budgets",
                               [](const reply& self) { return budgets_as_lists(self.budgets); })
        .def_readonly("balances", &reply::balances)
        .def_readonly("amounts", &reply::amounts)
        .def_readonly("shortfalls", &reply::shortfalls)
        .def_readonly("refused_by", &reply::refused_by)
        .def_readonly("server_ms", &reply::server_ms)
        .def_readonly("has_other_period", &reply::has_other_period);
}

void define_changes(factory_class<accounts_factory, 0>& type) {
    const auto none = py::none();
    type.def<1>("withdraw", &accounts_factory::withdraw, "strategy"_a, "user"_a, "amount"_a,
                "idempotency_key"_a = none, "floor"_a = none, "max_retries"_a = none, "wait"_a = none,
                "lease"_a = none, "idempotency_ttl"_a = none, "timeout"_a = none,
                "Withdraw with the strategy 'lua', 'lock', 'watch' or 'naive'. The result is a Result.")
        .def("deposit", &accounts_factory::deposit, "user"_a, "amount"_a, "idempotency_key"_a = none,
             "idempotency_ttl"_a = none, "timeout"_a = none, "Deposit. The result is a Result.")
        .def("deposit_naive", &accounts_factory::deposit_naive, "user"_a, "amount"_a, "timeout"_a = none,
             "Deposit with separate GET and SET, which loses concurrent changes; for comparison only.")
        .def("init", &accounts_factory::init, "user"_a, "balance"_a, "if_missing"_a = false,
             "expires_at_ms"_a = 0, "timeout"_a = none,
             "Create an account. If it exists, overwrite its balance, unless `if_missing` is true.")
        .def("delete", &accounts_factory::remove, "user"_a, "timeout"_a = none,
             "Delete the balance, the history and open reservations.");
}

void define_reservations(factory_class<accounts_factory, 0>& type) {
    const auto none = py::none();
    type.def("reserve", &accounts_factory::reserve, "budgets"_a, "amount"_a, "reservation_id"_a, "hold"_a,
             "floor"_a, "token"_a, "idempotency_ttl"_a = none, "timeout"_a = none,
             "Reserve amounts for `hold` seconds. `budgets` is an account, a quota, a tuple of them, or a "
             "dict with an\n"
             "amount for each. `token` is random and hexadecimal. Returns the operation and the budgets in "
             "the order\n"
             "of its result, as the following methods do. The result is a BudgetReply.")
        .def("confirm", &accounts_factory::confirm, "budgets"_a, "reservation_id"_a, "amount"_a = none,
             "idempotency_ttl"_a = none, "timeout"_a = none,
             "Charge `amount`, by default the reserved amounts, and return the rest.")
        .def("cancel", &accounts_factory::cancel, "budgets"_a, "reservation_id"_a, "token"_a = "",
             "timeout"_a = none,
             "Return what is reserved; with a token, only what this call of `reserve` has reserved.")
        .def("extend", &accounts_factory::extend, "budgets"_a, "reservation_id"_a, "hold"_a,
             "timeout"_a = none, "Let a reservation last for at least `hold` seconds from now.")
        .def("reservation", &accounts_factory::reservation, "budgets"_a, "reservation_id"_a,
             "timeout"_a = none, "Find a reservation, also after its end.")
        .def("move", &accounts_factory::move, "changes"_a, "idempotency_key"_a = none, "floor"_a = none,
             "idempotency_ttl"_a = none, "timeout"_a = none, "Change several budgets: all or none.")
        .def("reservations", &accounts_factory::reservations, "user"_a, "timeout"_a = none,
             "List the open reservations as tuples: id, amount, seconds until it expires.")
        .def("quota", &accounts_factory::quota, "quota"_a, "amount"_a = 1, "mode"_a = "use",
             "idempotency_key"_a = none, "idempotency_ttl"_a = none, "timeout"_a = none,
             "Add to the usage of a quota. `mode` is 'use', 'adjust' to exceed the limit or subtract, or "
             "'peek'\n"
             "to change nothing. The result is a BudgetReply.")
        .def("charged_period", &accounts_factory::charged_period, "quota"_a, "id"_a, "timeout"_a = none,
             "Find the period, (begin, end), in which a request has charged the quota. The result is None if "
             "it is\n"
             "not known.")
        .def("reset_quota", &accounts_factory::reset_quota, "quota"_a, "timeout"_a = none,
             "Set the usage in the period to 0, and end the reservations.")
        .def("read_for_rule", &accounts_factory::read_for_rule, "user"_a, "idempotency_key"_a = none,
             "timeout"_a = none,
             "Read the balance for a custom rule. The result is None if the rule must not run.")
        .def<1>(
            "commit_rule", &accounts_factory::commit_rule, "strategy"_a, "user"_a, "amount"_a, "expected"_a,
            "token"_a, "idempotency_key"_a = none, "floor"_a = none, "idempotency_ttl"_a = none,
            "timeout"_a = none,
            "Add the result of a custom rule if the balance is still `expected`. The result is a Result.");
}

}  // namespace

void register_accounts(py::module_& m) {
    m.attr("Operation") = operation_type();
    define_reply(m);
    const auto none = py::none();
    const accounts::settings settings;
    auto type =
        factory_class<accounts_factory, 0>(
            m, "Accounts", "",
            "Makes operations on accounts; does no I/O.\n\n"
            "Every method checks its arguments and returns an Operation for a driver. `amount` is in the\n"
            "smallest unit, e.g. cents. Durations are in seconds. `timeout` limits the whole operation;\n"
            "default: the timeout of the options. The other defaults are those of this object.")
            .def(py::init<const client_options&, const py::object&, const py::object&, const py::object&,
                          const py::object&, const py::object&, const py::object&, const py::object&,
                          const py::object&, const py::object&, const py::object&, const py::object&, bool,
                          bool>(),
                 "options"_a, "prefix"_a = "redislock", "balance_key"_a = "", "stock_key"_a = "",
                 "history_limit"_a = settings.history_limit,
                 "idempotency_ttl"_a = seconds(settings.idempotency_ttl),
                 "max_retries"_a = settings.max_retries, "lock_wait"_a = seconds(settings.lock_wait),
                 "lock_lease"_a = seconds(settings.lock_lease), "floor"_a = settings.floor,
                 "change_stream"_a = false, "backlog"_a = none, "recovery"_a = false,
                 "until_copied"_a = false);
    define_changes(type);
    define_reservations(type);
    type.def("balance", &accounts_factory::balance, "user"_a, "timeout"_a = none,
             "Read the balance. The result is None if the account does not exist.")
        .def("history", &accounts_factory::history, "user"_a, "limit"_a = none, "timeout"_a = none,
             "Read the latest changes as a list of HistoryEntry, newest first.")
        .def("outcome", &accounts_factory::outcome, "user"_a, "idempotency_key"_a, "timeout"_a = none,
             "Read the stored Result of a request. The result is None if the idempotency key is unknown.")
        .def("health", &accounts_factory::health, "timeout"_a = none,
             "Check the server and its settings. The result is a Health.")
        .def("scan", &accounts_factory::scan, "prefix"_a, "cursor"_a, "timeout"_a = none,
             "Read the names of the next accounts, and the cursor of the next page, or ''.")
        .def_property_readonly("changes", &accounts_factory::changes, "The key of the change stream, or ''.")
        .def_property_readonly("recovery_key", &accounts_factory::recovery_key, "The hash of this stream.")
        .def_property_readonly("layout", &accounts_factory::layout, "The patterns of the keys to restore.")
        .def("owner_of", &accounts_factory::owner_of, "key"_a,
             "Return the account or quota of a key, or None.")
        .def_property_readonly("max_retries", &accounts_factory::max_retries)
        .def_property_readonly("lock_wait", &accounts_factory::lock_wait)
        .def_property_readonly("lock_lease", &accounts_factory::lock_lease)
        .def("keys", &accounts_factory::keys, "user"_a,
             "Return the names of the account's keys on the server, by purpose.");
}

}  // namespace redislock::bindings
