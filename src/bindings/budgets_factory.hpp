// The base of _core.Accounts: the settings of a client and of a call, and the methods for reservations,
// moves, refunds and quotas. It is a header, because each file with pybind11's templates makes the build
// slower.
#pragma once

#include "accounts/make_settings.hpp"
#include "accounts/operations.hpp"
#include "bindings/budgets.hpp"
#include "bindings/operation_factory.hpp"
#include "types/random.hpp"

namespace redislock::bindings {

using accounts::settings;

// The only list of the settings that a call can override. Python passes them in one dict, because pybind11
// needs more time for keyword arguments.
inline void override_setting(settings& settings, std::string_view name, const py::object& value) {
    if (name == "memo") settings.memo = to_text(value, "memo");
    else if (name == "buyer") settings.buyer = to_user(value, "user");
    else if (name == "ttl") settings.idempotency_ttl = to_nanos(value, "idempotency_ttl", false);
    else if (name == "floor") settings.floor = to_amount(value, "floor", {allowed::floor.min});
    else if (name == "max_retries")
        settings.max_retries = to_count(value, "max_retries", allowed::max_retries);
    else if (name == "wait") settings.lock_wait = to_nanos(value, "wait", true);
    else if (name == "lease") settings.lock_lease = to_expiry(value, "lease");
    else throw py::type_error("overrides has the unknown setting " + std::string(name));
}

class budgets_factory : public operation_factory {
public:
    budgets_factory(const client_options& options, const py::object& prefix, const py::object& balance_key,
                    const py::object& stock_key, const py::object& history_limit,
                    const py::object& idempotency_ttl, const py::object& max_retries,
                    const py::object& lock_wait, const py::object& lock_lease, const py::object& floor,
                    const py::object& change_stream, const py::object& backlog)
        : operation_factory(options) {
        wire::account_options chosen = options.accounts;
        chosen.prefix = to_text(prefix, "prefix");
        chosen.balance_key = to_text(balance_key, "balance_key");
        chosen.stock_key = to_text(stock_key, "stock_key");
        if (!change_stream.is_none() && !py::isinstance<py::bool_>(change_stream))
            throw py::type_error("change_stream must be True, False or None");
        if (!change_stream.is_none()) chosen.change_stream = change_stream.cast<bool>();
        if (!history_limit.is_none())
            chosen.history_limit = to_count(history_limit, "history_limit", allowed::history_limit);
        settings_ = unwrap(accounts::make_settings(options.server, chosen));
        if (!idempotency_ttl.is_none()) override_setting(settings_, "ttl", idempotency_ttl);
        override_setting(settings_, "max_retries", max_retries);
        settings_.lock_wait = to_nanos(lock_wait, "lock_wait", true);
        settings_.lock_lease = to_expiry(lock_lease, "lock_lease");
        override_setting(settings_, "floor", floor);
        unwrap(accounts::check_settings(settings_));
        if (backlog.is_none()) return;
        if (!chosen.change_stream) throw py::value_error("backlog needs change_stream=True");
        settings_.backlog = to_amount(backlog, "backlog", {1}, "an int");
    }

    // ---- budgets
    // The results have the budgets in another order. So these methods also return the budgets in that order.

    void check_budget(const py::object& budget) const { to_budget(client(), budget); }

    py::tuple reserve(const py::object& budgets, const py::object& amount, const py::object& id,
                      const py::object& hold, std::string token, const py::object& timeout,
                      const py::dict& overrides) const {
        const auto settings = settings_with(overrides);
        auto passed = to_request(client(), amounts::payments, budgets, amount, settings.floor);
        passed.request.id = to_name(id, "request_id");
        passed.request.token = std::move(token);
        passed.request.hold = to_expiry(hold, "hold");
        return make_request(timeout, accounts::reserve, settings, std::move(passed));
    }

    py::tuple confirm(const py::object& budgets, const py::object& id, const py::object& amount,
                      const py::object& timeout, const py::dict& overrides) const {
        auto charges = to_charges(client(), amount, allowed::charge);
        auto passed = to_stored_request(budgets, id);
        const auto settings = settings_with(overrides);
        const py::handle floor = PyDict_GetItemString(overrides.ptr(), "floor");
        if (floor && !floor.is_none()) charges.floor = settings.floor;
        unwrap(accounts::check_confirm(passed.request, charges));
        return make_request(timeout, accounts::confirm, settings, std::move(passed), std::move(charges));
    }

    py::tuple refund(const py::object& budgets, const py::object& id, const py::object& amount,
                     const py::object& idempotency_key, const py::object& timeout,
                     const py::dict& overrides) const {
        auto refunds = to_charges(client(), amount, allowed::payment);
        std::string key = to_idempotency_key(idempotency_key);
        if (is_mapping(amount)) refunds.others = 0;
        auto settings = settings_with(overrides);
        unwrap(accounts::prepare_refund(settings, refunds, key, settings_.idempotency_ttl));
        return make_request(timeout, accounts::refund, settings, to_stored_request(budgets, id),
                            std::move(refunds), std::move(key));
    }

    py::tuple cancel(const py::object& budgets, const py::object& id, std::string token,
                     const py::object& timeout, std::string own_token) const {
        auto passed = to_stored_request(budgets, id);
        passed.request.token = std::move(token);
        return make_request(timeout, accounts::cancel, settings_, std::move(passed), std::move(own_token));
    }

    py::tuple extend(const py::object& budgets, const py::object& id, const py::object& hold,
                     const py::object& timeout) const {
        auto passed = to_stored_request(budgets, id);
        passed.request.hold = to_expiry(hold, "hold");
        return make_request(timeout, accounts::extend, settings_, std::move(passed));
    }

    py::tuple outcome(const py::object& budgets, const py::object& id, const py::object& timeout) const {
        return make_request(timeout, accounts::find, settings_, to_stored_request(budgets, id));
    }

    py::tuple move(const py::object& changes, const py::object& exchange, const py::object& idempotency_key,
                   const py::object& timeout, const py::dict& overrides) const {
        if (!py::isinstance<py::bool_>(exchange)) throw py::type_error("exchange must be True or False");
        const auto settings = settings_with(overrides, idempotency_key);
        auto passed = to_request(client(), amounts::changes, changes, py::none(), settings.floor);
        passed.request.id = to_idempotency_key(idempotency_key);
        unwrap(accounts::check_move(passed.request, exchange.cast<bool>()));
        return make_request(timeout, accounts::move, settings, std::move(passed));
    }

    // ---- quotas

    operation_ptr quota(const py::object& quota, const py::object& cost, bool only_peeks,
                        const py::object& timeout) const {
        accounts::request request{{to_budget(client(), quota)}, random_token()};
        request.budgets.front().amount = -to_amount(cost, "cost", allowed::payment);
        auto settings = settings_;  // the record must outlive a repeated request that is in flight
        settings.idempotency_ttl = std::max(10 * second, 2 * timeout_of(timeout));
        if (only_peeks) return make(timeout, accounts::peek_quota, std::move(settings), std::move(request));
        return make(timeout, accounts::use_quota, std::move(settings), std::move(request));
    }

    operation_ptr reset_quota(const py::object& quota, const py::object& timeout) const {
        return make(timeout, accounts::remove, settings_, accounts::request{{to_budget(client(), quota)}});
    }

    operation_ptr load_quota(const py::object& quota, const py::object& used, bool if_missing,
                             const py::object& timeout) const {
        accounts::request request{{to_budget(client(), quota)}};
        request.budgets.front().amount = -to_amount(used, "used", allowed::charge, "an int");
        return make(timeout, accounts::load_quota, settings_, std::move(request), if_missing);
    }

protected:
    const accounts::client_state& client() const noexcept { return *settings_.client; }

    // The client's settings, with those of the call that are not None.
    // Methods with an optional key pass it as `idempotency_key`. Throws if it is None although the call sets
    // `idempotency_ttl`: the caller's id is probably missing, so each repetition would move money again.
    settings settings_with(const py::dict& overrides, py::handle idempotency_key = {}) const {
        settings settings = settings_;
        for (const auto& [name, value] : overrides) {
            if (value.is_none()) continue;
            const auto setting = to_text(py::reinterpret_borrow<py::object>(name), "a setting");
            override_setting(settings, setting, py::reinterpret_borrow<py::object>(value));
            if (setting == "ttl" && idempotency_key.is_none())
                throw py::value_error(
                    "the call has an idempotency_ttl, but its idempotency_key is None; pass a key, or leave "
                    "out idempotency_ttl if this request has no key");
        }
        unwrap(accounts::check_settings(settings));
        return settings;
    }

    settings settings_;

private:
    template <class Function, class... More>
    py::tuple make_request(const py::object& timeout, Function function, const settings& settings,
                           passed_request passed, More... more) const {
        return py::make_tuple(
            make(timeout, function, settings, std::move(passed.request), std::move(more)...), passed.budgets);
    }

    passed_request to_stored_request(const py::object& budgets, const py::object& id) const {
        auto passed = to_request(client(), amounts::earlier, budgets);
        passed.request.id = to_name(id, "request_id");
        return passed;
    }
};

}  // namespace redislock::bindings
