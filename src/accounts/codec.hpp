// Reads the replies of the ledger, and reads and writes records and history entries.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "accounts/request.hpp"
#include "types/result.hpp"
#include "wire/reply.hpp"

namespace redislock::accounts {

inline constexpr const char* no_floor_for_orders =
    "floor is not for orders, which never charge more than they have reserved; pass it to reserve";

/// Decodes the reply to a request with budgets.
result<budget_receipt> decode_budgets(const wire::reply& reply, const settings& settings,
                                      const request& request);

/// Decodes the reply to a request for one account. `id` is its idempotency key, if any.
result<receipt> decode_outcome(const wire::reply& reply, std::string_view id = {});

/// The error for a reply that is no result, e.g. "status=corrupt key=...".
error script_error(const wire::reply& reply, std::string_view id = {});
error wrong_type_error(std::string_view key);
error mismatch_error(std::string_view id);
/// Adds the accounts of the request to the error partly_applied, because a person must check them.
error with_accounts(error failure, const request& request);

/// The record of a successful withdrawal, as change.lua stores it.
std::string encode_record(const account_keys& keys, amount change, amount balance, const settings& settings);

/// A memo or a buyer as it appears in requests, records and the history.
inline std::string encode_memo(std::string_view memo) { return encode_name(memo, " "); }

/// "-3 97 1732222222222 lua:memo key"
std::string encode_entry(const history_entry& entry);
std::optional<history_entry> decode_entry(std::string_view text);

/// Decodes the reply to GET for a balance: nullopt if there is no account.
result<std::optional<amount>> decode_balance(const wire::reply& reply, const account_keys& keys);

}  // namespace redislock::accounts
