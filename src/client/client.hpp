// <redislock/client.hpp>: a blocking client for C++ programs, see docs/how-to/cpp.md. It includes neither the
// engine nor hiredis. There is no stable ABI.
#pragma once

#include <concepts>
#include <utility>

#include "accounts/account.hpp"
#include "client/change_result.hpp"
#include "server_checks/health_report.hpp"

namespace redislock {

using accounts::history_entry;
using accounts::receipt;
using server_checks::health_report;

/// An integer argument. With it, `2.5` and `true` do not compile, and a huge unsigned number is refused
/// instead of becoming negative.
struct whole_number {
    template <std::integral T>
        requires(!std::same_as<T, bool>)
    explicit(false) whole_number(T given)
        : number(std::in_range<amount>(given) ? static_cast<amount>(given) : max_amount) {}
    amount number;
};

// NOLINTBEGIN(readability-redundant-member-init): with these, callers can omit members without a warning
/// They have the names, the meaning and the defaults of Python's `ClientOptions`.
struct client_settings {
    std::optional<std::string> prefix = {};           ///< default: as in the URL, else "redislock"
    std::optional<std::uint32_t> history_limit = {};  ///< default: as in the URL
    std::optional<bool> change_stream = {};           ///< default: as in the URL
};

struct change_options {
    /// A unique name for this change. A second call with it changes nothing and returns the first result.
    /// The server remembers it for the URL's `idempotency_ttl`, by default for one day.
    std::optional<std::string> idempotency_key = {};
    whole_number floor = 0;  ///< the lowest balance that may be left: -500 is a credit limit of 500
    std::string memo = {};   ///< a note for the history, at most 256 bytes
};
// NOLINTEND(readability-redundant-member-init)

/// All methods are thread-safe, and copies share the connections. Do not use a client after a fork.
///
/// Amounts are in the smallest unit, like cents, from 1 to 10^15-1. Texts are UTF-8. The result of a change
/// is true only for status::ok; see `change_result`. After errc::invalid_argument, nothing was sent.
class client {
public:
    using text = std::string_view;

    /// Does not connect yet. Options are in the URL: "redis://localhost?timeout=2&balance_key=bal:{user}".
    static result<client> open(std::string_view url, const client_settings& settings = {});

    /// Creates an account. If it exists, leaves it as it is. The receipt has the balance, and `created`.
    change_result create(text user, whole_number balance = 0) const;

    /// Creates an account. If it exists, overwrites its balance and clears its history.
    change_result init(text user, whole_number balance) const;

    /// Withdraws with one script.
    change_result withdraw_lua(text user, whole_number value, const change_options& options = {}) const {
        return withdraw(strategy::lua, user, value, options);
    }
    /// Withdraws while it holds the account's lock.
    change_result withdraw_lock(text user, whole_number value, const change_options& options = {}) const {
        return withdraw(strategy::lock, user, value, options);
    }
    /// Withdraws with WATCH, and starts again after a conflict.
    change_result withdraw_watch(text user, whole_number value, const change_options& options = {}) const {
        return withdraw(strategy::watch, user, value, options);
    }

    change_result deposit(text user, whole_number value, const change_options& options = {}) const;
    /// Changes both accounts, or neither. The receipt has neither `balance` nor `amount`.
    change_result transfer(text source, text target, whole_number value,
                           const change_options& options = {}) const;

    /// Empty if the account does not exist.
    result<std::optional<amount>> balance(text user) const;
    /// The latest changes, newest first.
    result<std::vector<history_entry>> history(text user, whole_number limit = defaults::history_limit) const;
    /// The report also describes a server that is not reachable.
    result<health_report> health() const;

private:
    struct state;
    explicit client(std::shared_ptr<state> shared) : state_(std::move(shared)) {}
    change_result withdraw(strategy chosen, text user, whole_number value,
                           const change_options& options) const;

    std::shared_ptr<state> state_;
};

}  // namespace redislock
