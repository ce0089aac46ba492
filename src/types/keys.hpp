// Names of keys: of accounts, stocks and quotas (`key_scheme`), and of all other objects (`key_space`). The
// keys of each object share a hash tag, so a cluster keeps them in one slot and a script can use them
// together.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "types/result.hpp"

namespace redislock {

/// The `kind` of a stock. That of an account is empty. That of a quota is "quota:PER", with ":loaded" if
/// only `load_quota` creates it, or "limit:PER:BUYER" if it is a buyer's limit in a stock.
inline constexpr std::string_view stock_kind = "stock";

/// As in RFC 3629. Python's clients cannot name anything else.
bool is_utf8(std::string_view text);
/// Names and ids have at most 1,024 bytes. `argument` is what the message calls the name.
result<done> check_name_length(std::string_view name, std::string_view argument);
/// For a text that is only compared with what exists, such as a name in a listing, or an ETag. It has at most
/// 64 KiB, because keys of other programs can be longer than names.
result<done> check_lookup_length(std::string_view text, std::string_view argument);
/// For the name that a caller gives to a lock, an entity, a rate limit or `once`. Such a name can be its own
/// key, so it must not look like the keys of this library. Also checks the length.
result<done> check_public_name(std::string_view name, std::string_view argument);

/// The keys of one account, stock or quota.
struct account_keys {
    std::string balance;
    std::string stem;  ///< the names of the other keys begin like this
    std::string name;  ///< of a buyer's limit: that of the stock
    std::string kind;
    bool has_pattern = false;  ///< `balance_key` or `stock_key` names the balance, so it may be any key

    bool is_stock() const noexcept { return kind == stock_kind; }
    bool is_quota() const noexcept { return !kind.empty() && !is_stock(); }
    bool is_limit() const noexcept { return kind.starts_with("limit:"); }
    bool is_loaded_quota() const noexcept { return kind.starts_with("quota:") && kind.ends_with(":loaded"); }

    std::string history() const;
    std::string lock() const;
    std::string record(std::string_view id) const;
    std::string delivery(std::string_view id) const;  ///< the record of `add` of a stock
    std::string reservations() const;  ///< open reservations, sorted by the time (ms) at which they expire
    std::string mark() const;  ///< exists if a load test has created the account, and may overwrite it
};

/// Quotes the special characters of a pattern for SCAN.
std::string quote_pattern(std::string_view text);

/// Replaces '%', CR, LF, NUL and the characters in `special` by '%' and two hexadecimal digits.
std::string encode_name(std::string_view text, std::string_view special);
/// Reverses `encode_name`. Empty if the text is invalid.
std::optional<std::string> decode_name(std::string_view text);

/// Builds key names from user names and SKUs.
///
/// The default names are `prefix:{user}:balance` etc. If a user name contains a hash tag, as in "{ann}:gold",
/// they are `prefix:[{ann}:gold]:balance` etc., so a cluster keeps all accounts with this tag in one slot.
/// Characters that could end the name too early are percent-encoded, so no two users share a key.
///
/// With a template ("acct:{user}:bal", "stock:{sku}"), the library uses existing keys of balances or stock
/// levels. The name is inserted unchanged; names with braces, CR, LF or NUL are rejected. The names of the
/// other keys are derived from this key and have the same hash tag. If all names share one hash tag
/// ("{shop}:user:{user}"), they are `redislock:[{shop}:user:alice]:history` etc.
class key_scheme {
public:
    static result<key_scheme> make(std::string_view prefix, std::string_view balance_template = {},
                                   std::string_view stock_template = {});

    /// An account has `prefix:{name}:balance`, a stock `prefix:{name}:stock`, a quota
    /// `prefix:{name}:quota:month`, and a buyer's limit `prefix:{name}:stock:limit:month:ann`. Quotas append
    /// their `period`, "BEGIN-END". Without it, the result has the keys of the records, which all periods
    /// share.
    result<account_keys> keys_of(std::string_view name, std::string_view kind = {},
                                 std::string_view period = {}) const;

    /// The account whose balance this key is, if there is one.
    std::optional<std::string> account_of(std::string_view key) const;

    /// A pattern for SCAN that matches the balances of all accounts whose name begins with `start`, and
    /// perhaps other keys.
    std::string balance_pattern(std::string_view start) const;

    /// `prefix:changes`: the name of the change stream, see stream_keys.hpp.
    std::string changes() const;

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
        /// The name in a key, or nothing if the key does not match.
        std::optional<std::string_view> find_name(std::string_view key) const;
        /// Matches the keys of all names that begin with `start`.
        std::string pattern(std::string_view start) const;
        result<names> apply(std::string_view name) const;
        /// Whether both templates are set, and one key could match both.
        bool overlaps(const key_template& other) const;

    private:
        std::string_view option_;
        std::string_view variable_;
        std::string before_;  // the text before the variable
        std::string after_;
        bool is_set_ = false;
    };

    std::string stem_of(std::string_view name) const;
    result<account_keys> place(std::string_view name, const key_template& pattern,
                               std::string_view suffix) const;

    std::string prefix_;
    key_template balance_{"balance_key", "user"};
    key_template stock_{"stock_key", "sku"};
};

/// Turns the names of locks, entities, rate limits and `once` into keys.
///
/// With the default prefix or the empty one, a name is its own key, as in other libraries. With the prefix
/// "shop", the key is `shop:redislock:{name}`, or `shop:redislock:[{tag}:name]` if the name has a hash tag.
/// Names are encoded like those of users, so no name gives a key of another name, prefix or account.
class key_space {
public:
    key_space() = default;
    /// `prefix` must not contain braces.
    explicit key_space(std::string_view prefix);

    /// "shop:", or nothing. It also begins the keys and channels that belong to a process instead of a name.
    const std::string& start() const noexcept { return start_; }
    /// For names that are complete keys, such as the lock of an account. `start` stays the same.
    key_space with_names_as_keys() const;

    std::string key_of(std::string_view name) const;
    /// Reverses `key_of`. Nothing if the key belongs to another prefix.
    std::optional<std::string> name_of(std::string_view key) const;

    bool operator==(const key_space&) const = default;

private:
    std::string start_;
    std::string stem_;  // the text before a name; empty if names are keys
};

/// The name of a side key, an additional key that belongs to the key `name`: "{name}:redislock:suffix", or
/// "a{tag}b:redislock:t:suffix" if the name has a hash tag. Two names never share a side key. It is in the
/// same cluster slot as `name`, unless the name has a '}' but no hash tag.
std::string side_key(std::string_view name, std::string_view suffix);
/// The text with which all side keys of `name` begin.
std::string side_key_prefix(std::string_view name);

}  // namespace redislock
