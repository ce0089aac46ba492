// The types of this layer: settings, requests and results. The public header of the C++ client includes this
// file, so it must not include the engine.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "types/amount.hpp"
#include "types/clock.hpp"
#include "types/defaults.hpp"
#include "types/keys.hpp"
#include "types/status.hpp"
#include "types/stream_keys.hpp"

namespace redislock::accounts {

/// What all calls of a client share.
struct client_state {
    key_scheme scheme;
    std::optional<stream_keys> stream;  ///< if the client writes to the change stream
};

std::shared_ptr<const client_state> make_client_state(key_scheme scheme, bool change_stream = false,
                                                      bool is_cluster = false);

/// Settings of a call.
struct settings {
    std::shared_ptr<const client_state> client = std::make_shared<client_state>();
    std::optional<std::uint32_t> history_limit;  ///< 0: no history; empty: see ledger/history.lua
    nanos idempotency_ttl = defaults::idempotency_ttl;
    nanos refusal_ttl = 0;  ///< instead of `idempotency_ttl` for a change that is refused; 0: the same
    std::uint32_t max_retries = defaults::max_retries;
    nanos lock_wait = defaults::lock_wait;
    nanos lock_lease = defaults::lock_lease;
    amount floor = 0;                          ///< lowest balance that withdrawals may leave; at most 0
    std::int64_t backlog = defaults::backlog;  ///< maximum length of the change stream
    std::string memo;                          ///< for history and change stream; empty: none
    std::optional<std::string> buyer;          ///< from `Stock`; a repetition must have the same one, or ""
    bool allows_eviction = false;              ///< the server may delete single records
    bool is_load_test = false;  ///< it marks the accounts that it creates, see `account_keys::mark`

    /// How many entries a history has after it was cut.
    std::uint32_t history_length() const noexcept { return history_limit.value_or(defaults::history_limit); }
    bool has_buyer() const noexcept { return buyer && !buyer->empty(); }
};

/// A request to change a balance.
struct change {
    account_keys keys;
    redislock::amount amount = 0;  ///< positive for a deposit or withdrawal; signed for `move` and rules
    std::string idempotency_key;   ///< empty: without a key
};

enum class request_state : std::uint8_t { none, reserved, confirmed, cancelled, expired, refunded };
inline constexpr std::array<std::string_view, 6> request_state_names{"",          "reserved", "confirmed",
                                                                     "cancelled", "expired",  "refunded"};

/// The result of a change.
struct receipt {
    redislock::status status = status::ok;
    std::optional<redislock::amount> balance;  ///< after the change; empty if it was not read
    std::uint32_t attempts = 1;
    nanos elapsed = 0;
    bool replayed = false;  ///< this is the recorded result of an earlier request
    bool created = false;   ///< the request has created the account
    std::optional<redislock::amount> amount = std::nullopt;  ///< the change of the balance, if there was one
    request_state state = request_state::none;
    bool is_unstored_refusal = false;  ///< of an order or a refund: the same request can still succeed
};

struct open_reservation {
    std::string id;
    redislock::amount amount = 0;
    nanos expires_in = 0;
};

struct history_entry {
    redislock::amount amount = 0;  ///< the change: negative for a withdrawal
    redislock::amount balance = 0;
    std::int64_t time_ms = 0;  ///< the server's time
    std::string action;        ///< the strategy of a withdrawal, or e.g. "deposit" or "refund"
    std::string idempotency_key;
    std::string memo;
};

}  // namespace redislock::accounts
