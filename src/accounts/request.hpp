// Requests that concern one or more budgets: accounts, stocks, quotas, and tuples of accounts and quotas,
// which pay in this order. For the scripts, a stock is an account, and a quota is one for each of its
// periods.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "accounts/account.hpp"
#include "types/result.hpp"

namespace redislock::accounts {

/// The maximum number of accounts and quotas in a request.
inline constexpr std::size_t max_accounts = 100;
/// errc::invalid_argument if a request names more.
result<done> check_account_count(std::size_t count);

/// A period of a quota, from `begin` to before `end`, in seconds since 1970.
struct quota_period {
    std::int64_t begin = 0;
    std::int64_t end = 0;
};

// NOLINTBEGIN(readability-redundant-member-init): with these, callers can omit members without a warning
/// An account, a stock, or a quota in one period.
struct source {
    account_keys keys;                        ///< of a quota: in this period
    std::optional<quota_period> period = {};  ///< only of a quota that begins again
    redislock::amount floor = 0;              ///< the lowest balance; of a quota: -limit
    account_keys records = {};                ///< only with a period: all periods share their records
};

struct budget {
    std::vector<source> sources;
    std::optional<redislock::amount> amount = {};  ///< empty: all that was reserved, or is left to refund
    bool is_tuple = false;
};

struct request {
    std::vector<budget>
        budgets;             ///< sorted, so that the order in which the caller names them does not matter
    std::string id = {};     ///< of the reservation, or the idempotency key
    std::string token = {};  ///< random; identifies a call of `reserve`
    nanos hold = 0;          ///< how long a new or extended reservation lasts
};
// NOLINTEND(readability-redundant-member-init)

/// The result of a request.
struct budget_receipt : receipt {
    std::vector<budget> budgets;  ///< those of the stored request, if the caller did not name the same
    std::vector<std::optional<redislock::amount>> balances;  ///< of each budget, if it is known
    std::vector<redislock::amount> amounts;     ///< what each source has reserved or paid; empty if nothing
    std::vector<redislock::amount> shortfalls;  ///< what each budget did not pay; empty if nothing
    std::optional<std::size_t> refused_by;      ///< index of the budget that refused
    std::vector<redislock::amount> paid;        ///< by each source; only from `find`
    std::vector<redislock::amount> refunded;    ///< to each source, in all refunds
    redislock::amount used = 0;                 ///< only from `use_quota`
    nanos expires_in = 0;                       ///< for `find`: until the reservation expires
    std::int64_t server_ms = 0;     ///< the server's time, if the request concerns a quota's period
    bool has_other_period = false;  ///< nothing was changed, because a quota has another period at that time
};

result<source> make_source(const key_scheme& scheme, std::string_view name, std::string_view kind,
                           std::optional<quota_period> period, amount floor);

/// A request for one account.
request request_of(const account_keys& keys, amount amount = 0, std::string id = {},
                   redislock::amount floor = 0);

/// Sorts the budgets by their names. Returns the former position of each, or an error if one is named twice,
/// or if there are none or too many.
result<std::vector<std::size_t>> sort_budgets(std::vector<budget>& budgets);

/// The name of an account, stock or quota in scripts: "ann", "cap~stock" or "calls~quota:day".
std::string identity_of(const account_keys& keys);
/// Identifies a budget for stored results: a tuple by its last account, a quota without its period.
std::string identity_of(const budget& budget);

/// The names as the scripts read and store them:
/// "ann;free,paid;cap~stock;calls~quota:day~86400000~172800000".
std::string names_of(const std::vector<budget>& budgets);
/// Reverses `names_of`. `floors` has a number for each source, or is empty.
std::optional<std::vector<budget>> parse_budgets(const key_scheme& scheme, std::string_view names,
                                                 std::string_view floors = {});

}  // namespace redislock::accounts
