// Names of the keys of an account or a stock item. The keys of one account (or item) share a hash tag, so a
// cluster keeps them in one slot and a script can use them together.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "types/result.hpp"

namespace redislock {

/// The keys of one account.
struct account_keys {
    std::string balance;
    std::string stem;  ///< the names of the other keys begin like this
    std::string name;  ///< of the account or quota
    /// If the name or the template gives several accounts a common hash tag: the recovery hash of this tag.
    std::string recovery;

    std::string history() const;
    std::string lock() const;
    std::string record(std::string_view idempotency_key) const;
    std::string reservations() const;  ///< open reservations, sorted by the time (ms) at which they expire
    std::string reservation(std::string_view id) const;
    std::string period(std::string_view id) const;  ///< of a quota that has paid as a part of a tuple
};

/// A key that belongs to an account.
struct found_key {
    std::string user;
    std::string suffix;  ///< "balance", "history", "once:KEY", "reservation:ID", ...
    bool is_quota = false;
};

/// The keys of one stock item.
struct stock_keys {
    std::string level;
    std::string reservations;  ///< open reservations, sorted by the time (ms) at which they expire
    std::string buyers;        ///< the quantity that each user has ordered or reserved
    std::string outbox;        ///< stream of orders
    std::string lock;
    std::string orders;      ///< prefix of the records of orders
    std::string deliveries;  ///< prefix of the records of deliveries

    std::string order(std::string_view id) const;
    std::string delivery(std::string_view id) const;
};

/// Replaces '%', CR, LF, NUL and the characters in `special` by '%' and two hexadecimal digits.
std::string encode_name(std::string_view text, std::string_view special);
/// Reverses `encode_name`. Empty if the text is invalid.
std::optional<std::string> decode_name(std::string_view text);

/// The hash that says whether the keys of a change stream are complete, see src/accounts/ledger/guard.lua.
inline std::string recovery_key_of(std::string_view stream) { return std::string(stream) + ":recovery"; }

/// Builds key names from user names and SKUs.
///
/// The default names are `prefix:{user}:balance` etc. If a user name contains a hash tag, as in "{ann}:gold",
/// they are `prefix:[{ann}:gold]:balance` etc., so a cluster keeps all accounts with this tag in one slot.
/// Characters that could end the name too early are percent-encoded, so no two users share a key.
///
/// With a template ("acct:{user}:bal", "stock:{sku}"), the library uses existing keys of balances or stock
/// levels. The name is inserted unchanged; names with braces, CR, LF or NUL are rejected. The names of the
/// other keys are derived from this key and have the same hash tag. If all names share one hash tag
/// ("{shop}:{user}"), they are `redislock:[{shop}:alice]:history` etc.
class key_scheme {
public:
    static result<key_scheme> make(std::string_view prefix, std::string_view balance_template = {},
                                   std::string_view stock_template = {});

    result<account_keys> keys_of(std::string_view user) const;

    /// The keys of a quota in one period: `prefix:{name}:quota:month:BEGIN-END` etc. `per` is "month" etc.
    /// Without a period, the keys of stored results, which all periods share. Quotas have no history.
    result<account_keys> quota_of(std::string_view name, std::string_view per,
                                  std::string_view period = {}) const;

    /// The account or quota that a key belongs to, if there is one.
    std::optional<found_key> identify(std::string_view key) const;

    /// Patterns for SCAN that match the keys that a relay restores for this change stream, and no locks. They
    /// are percent-encoded, and separated by commas.
    result<std::string> layout(std::string_view stream) const;
    /// A pattern for SCAN that matches the balances of all accounts whose name begins with `start`, and
    /// perhaps other keys.
    std::string balance_pattern(std::string_view start) const;

    /// `prefix:{sku}:stock` etc. The SKU is encoded like a user name.
    result<stock_keys> stock_of(std::string_view sku) const;

    /// `prefix:changes`: the stream of changes of all accounts. With a name like "{eu}",
    /// `prefix:[{eu}]:changes`, so that accounts with this hash tag can use it in a cluster.
    std::string changes(std::string_view name = {}) const;

private:
    struct names {
        std::string key;
        std::string stem;  // the names of the other keys begin like this
    };
    /// The names of existing keys.
    class key_template {
    public:
        key_template(std::string_view option, std::string_view variable) noexcept
            : option_(option), variable_(variable) {}
        result<done> parse(std::string_view text);
        bool empty() const noexcept { return !is_set_; }
        /// The name in a key, or nothing if the key does not match. `key` may continue behind the name's key.
        std::optional<std::string_view> find_name(std::string_view key) const;
        /// Matches the keys of all names that begin with `start`.
        std::string pattern(std::string_view start) const;
        result<names> apply(std::string_view name) const;
        /// The text before the name. If it contains a hash tag, all keys share it.
        const std::string& start() const noexcept { return before_; }
        /// Whether `pattern("")` matches this key.
        bool matches(std::string_view key) const noexcept {
            return key.starts_with(before_) && key.substr(before_.size()).ends_with(after_);
        }
        /// Matches `names::stem` of all names.
        std::string stem_pattern() const;

    private:
        std::string_view option_;
        std::string_view variable_;
        std::string before_;  // the text before the variable
        std::string after_;
        bool is_set_ = false;
    };

    std::string stem_of(std::string_view name) const;
    std::string recovery_of_tag(std::string_view text) const;
    std::optional<found_key> identify_quota(std::string_view key) const;

    std::string prefix_;
    key_template balance_{"balance_key", "user"};
    key_template stock_{"stock_key", "sku"};
};

/// The name of a side key, an additional key that belongs to the key `name`: "{name}:redislock:suffix", or
/// "a{tag}b:redislock:t:suffix" if the name has a hash tag. Two names never share a side key. It is in the
/// same cluster slot as `name`, unless the name has a '}' but no hash tag.
std::string side_key(std::string_view name, std::string_view suffix);
/// The text with which all side keys of `name` begin.
std::string side_key_prefix(std::string_view name);

}  // namespace redislock
