#include "types/keys.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <vector>

#include "types/amount.hpp"
#include "types/hash_slot.hpp"

namespace redislock {
namespace {

constexpr std::string_view unsafe_in_template{"{}\r\n\0", 5};

void append_encoded(std::string& out, std::string_view text, std::string_view brackets) {
    static constexpr char hex[] = "0123456789ABCDEF";
    for (char c : text) {
        if (c == '%' || c == '\r' || c == '\n' || c == '\0' || brackets.find(c) != std::string_view::npos) {
            const auto byte = static_cast<unsigned char>(c);
            out += '%';
            out += hex[byte >> 4U];
            out += hex[byte & 15U];
        } else {
            out += c;
        }
    }
}

std::string join(std::string_view stem, std::string_view middle, std::string_view rest = {}) {
    std::string name;
    name.reserve(stem.size() + middle.size() + rest.size());
    return name.append(stem).append(middle).append(rest);
}

bool has_hash_tag(std::string_view key) noexcept { return !hash_tag(key).empty(); }

// Appends a name between brackets, so that it is clear where the name ends. Without a hash tag, the whole
// name becomes the hash tag.
void append_delimited(std::string& out, std::string_view name) {
    const bool tagged = has_hash_tag(name);
    out += tagged ? '[' : '{';
    append_encoded(out, name, tagged ? "]" : "{}");
    out += tagged ? ']' : '}';
}

// Quotes the special characters of a pattern for SCAN.
std::string quote_pattern(std::string_view text) {
    std::string quoted;
    for (const char each : text) {
        if (std::string_view("*?[]^-\\").find(each) != std::string_view::npos) quoted += '\\';
        quoted += each;
    }
    return quoted;
}

}  // namespace

std::string encode_name(std::string_view text, std::string_view special) {
    std::string name;
    append_encoded(name, text, special);
    return name;
}

std::optional<std::string> decode_name(std::string_view text) {
    std::string name;
    for (std::size_t i = 0; i < text.size(); ++i) {
        if (text[i] != '%') {
            name += text[i];
            continue;
        }
        unsigned value = 0;
        const char* const end = text.data() + std::min(i + 3, text.size());
        const auto parsed = std::from_chars(text.data() + i + 1, end, value, 16);
        if (parsed.ec != std::errc{} || parsed.ptr != text.data() + i + 3) return std::nullopt;
        name += static_cast<char>(value);
        i += 2;
    }
    return name;
}

std::string account_keys::history() const { return join(stem, ":history"); }

std::string account_keys::lock() const { return join(stem, ":lock"); }

std::string account_keys::record(std::string_view idempotency_key) const {
    return join(stem, ":once:", idempotency_key);
}

std::string account_keys::reservations() const { return join(stem, ":reservations"); }

std::string account_keys::reservation(std::string_view id) const { return join(stem, ":reservation:", id); }

std::string account_keys::period(std::string_view id) const { return join(stem, ":period:", id); }

std::string stock_keys::order(std::string_view id) const { return join(orders, id); }

std::string stock_keys::delivery(std::string_view id) const { return join(deliveries, id); }

std::string side_key_prefix(std::string_view name) {
    // Two forms, because "x" and "{x}" must not share a side key.
    if (has_hash_tag(name)) return join(name, ":redislock:t:");
    return join("{", name, "}:redislock:");
}

std::string side_key(std::string_view name, std::string_view suffix) {
    return side_key_prefix(name).append(suffix);
}

result<key_scheme> key_scheme::make(std::string_view prefix, std::string_view balance_template,
                                    std::string_view stock_template) {
    key_scheme scheme;
    if (prefix.find_first_of("{}") != std::string_view::npos) {
        return {errc::configuration, "prefix must not contain braces, because they mark the hash tag"};
    }
    scheme.prefix_ = prefix;
    if (auto parsed = scheme.balance_.parse(balance_template); !parsed) return std::move(parsed.error());
    if (auto parsed = scheme.stock_.parse(stock_template); !parsed) return std::move(parsed.error());
    return scheme;
}

result<done> key_scheme::key_template::parse(std::string_view text) {
    if (text.empty()) return done{};
    const std::string placeholder = "{" + std::string(variable_) + "}";
    const auto at = text.find(placeholder);
    if (at == std::string_view::npos || text.find(placeholder, at + 1) != std::string_view::npos) {
        return {errc::configuration, std::string(option_) + " must contain " + placeholder +
                                         " exactly once, e.g. 'shop:" + placeholder + "'"};
    }
    before_ = text.substr(0, at);
    after_ = text.substr(at + placeholder.size());
    is_set_ = true;
    const std::string sample = before_ + "name" + after_;
    if (sample.find_first_of("{}") != std::string::npos && !has_hash_tag(sample)) {
        return {errc::configuration, std::string(option_) + "'s braces besides " + placeholder +
                                         " must form a hash tag, e.g. 'shop:{" + placeholder + "}'"};
    }
    return done{};
}

result<key_scheme::names> key_scheme::key_template::apply(std::string_view name) const {
    if (name.find_first_of(unsafe_in_template) != std::string_view::npos) {
        return {errc::invalid_argument, std::string(variable_) +
                                            " must not contain braces, CR, LF or NUL if " +
                                            std::string(option_) + " is set"};
    }
    const std::string key = join(before_, name, after_);
    if (!has_hash_tag(key)) return names{key, "{" + key + "}"};
    if (!has_hash_tag(before_)) return names{key, key};
    // If all names share a hash tag, "alice:history" could be the history of "alice" or the balance of a user
    // named "alice:history".
    std::string stem = "redislock:";
    append_delimited(stem, key);
    return names{key, stem};
}

std::string key_scheme::stem_of(std::string_view name) const {
    std::string stem;
    stem.reserve(prefix_.size() + name.size() + 3);
    if (!prefix_.empty()) stem.append(prefix_).append(":");
    append_delimited(stem, name);
    return stem;
}

std::string key_scheme::changes(std::string_view name) const {
    if (!name.empty()) return join(stem_of(name), ":changes");
    return prefix_.empty() ? "changes" : join(prefix_, ":changes");
}

result<stock_keys> key_scheme::stock_of(std::string_view sku) const {
    if (sku.empty()) return {errc::invalid_argument, "sku must not be empty"};
    stock_keys keys;
    std::string stem;
    if (stock_.empty()) {
        stem = stem_of(sku);
        keys.outbox = join(stem, ":outbox");
        stem += ":stock";
        keys.level = stem;
    } else {
        auto found = stock_.apply(sku);
        if (!found) return std::move(found.error());
        stem = join(found->stem, ":stock");
        keys.outbox = join(stem, ":outbox");
        keys.level = std::move(found->key);
    }
    keys.reservations = join(stem, ":reservations");
    keys.buyers = join(stem, ":buyers");
    keys.lock = join(stem, ":lock");
    keys.orders = join(stem, ":order:");
    keys.deliveries = join(stem, ":delivery:");
    return keys;
}

result<account_keys> key_scheme::keys_of(std::string_view user) const {
    if (user.empty()) return {errc::invalid_argument, "user must not be empty"};
    if (balance_.empty()) {
        std::string stem = stem_of(user);
        return account_keys{join(stem, ":balance"), std::move(stem), std::string(user),
                            recovery_of_tag(user)};
    }
    auto found = balance_.apply(user);
    if (!found) return std::move(found.error());
    return account_keys{std::move(found->key), std::move(found->stem), std::string(user),
                        recovery_of_tag(balance_.start())};
}

result<account_keys> key_scheme::quota_of(std::string_view name, std::string_view per,
                                          std::string_view period) const {
    if (name.empty()) return {errc::invalid_argument, "the name of a quota must not be empty"};
    std::string stem = join(stem_of(name), ":quota:", per);
    if (!period.empty()) stem.append(":").append(period);
    return account_keys{stem, stem, std::string(name), recovery_of_tag(name)};
}

std::string key_scheme::recovery_of_tag(std::string_view text) const {
    const auto tag = hash_tag(text);
    return tag.empty() ? std::string{} : recovery_key_of(changes(join("{", tag, "}")));
}

std::optional<std::string_view> key_scheme::key_template::find_name(std::string_view key) const {
    if (!key.starts_with(before_)) return std::nullopt;
    const std::string_view rest = key.substr(before_.size());
    // Names contain no braces. So if there is one behind the name, it shows where the name ends.
    const auto brace = after_.find_first_of("{}");
    const auto found = brace == std::string::npos ? rest.size() : rest.find_first_of("{}");
    const auto behind = brace == std::string::npos ? after_.size() : brace;
    if (found == std::string_view::npos || found < behind) return std::nullopt;
    return rest.substr(0, found - behind);
}

std::string key_scheme::key_template::pattern(std::string_view start) const {
    return quote_pattern(before_) + quote_pattern(start) + "*" + quote_pattern(after_);
}

std::optional<found_key> key_scheme::identify_quota(std::string_view key) const {
    std::string_view rest = key;
    if (!prefix_.empty()) rest.remove_prefix(std::min(rest.size(), prefix_.size() + 1));
    const auto end = rest.find(rest.starts_with('{') ? "}:quota:" : "]:quota:");
    if (end == std::string_view::npos) return std::nullopt;
    const auto name = decode_name(rest.substr(1, end - 1));
    std::string_view suffix = rest.substr(end + 8);
    const auto per = take_until(':', suffix);
    // "once:KEY" and "reservation:ID" belong to all periods. A period begins with a digit.
    std::string_view period;
    if (!suffix.empty() && suffix[0] >= '0' && suffix[0] <= '9') period = take_until(':', suffix);
    const auto keys = name ? quota_of(*name, per, period) : result<account_keys>(error{});
    if (!keys || (suffix.empty() ? keys->balance : join(keys->stem, ":", suffix)) != key) return std::nullopt;
    return found_key{*name, suffix.empty() ? "balance" : std::string(suffix), true};
}

std::optional<found_key> key_scheme::identify(std::string_view key) const {
    if (auto quota = identify_quota(key)) return quota;
    const auto check = [&](std::optional<std::string> user,
                           std::string_view suffix) -> std::optional<found_key> {
        const auto keys = user && !suffix.empty() ? keys_of(*user) : result<account_keys>(error{});
        if (!keys || (suffix == "balance" ? keys->balance : join(keys->stem, ":", suffix)) != key)
            return std::nullopt;
        return found_key{std::move(*user), std::string(suffix)};
    };
    const auto name_in = [&](std::string_view text) -> std::optional<std::string> {
        const auto name = balance_.find_name(text);
        return name ? std::optional(std::string(*name)) : std::nullopt;
    };
    if (!balance_.empty()) {
        if (auto found = check(name_in(key), "balance")) return found;
    }
    // The names of the other keys, see `append_delimited` and `key_template::apply`.
    std::string start = balance_.empty() ? prefix_ : "redislock";
    if (!start.empty()) start += ':';
    std::string_view rest = key;
    if (key.starts_with(start)) rest.remove_prefix(start.size());
    if (rest.starts_with('{') || rest.starts_with('[')) {
        const auto end = rest.find(rest[0] == '{' ? '}' : ']');
        if (end == std::string_view::npos || !rest.substr(end + 1).starts_with(':')) return std::nullopt;
        const auto inner = rest.substr(1, end - 1);
        const bool is_encoded = balance_.empty() || rest[0] == '[';
        auto name = is_encoded ? decode_name(inner) : std::optional(std::string(inner));
        if (name && !balance_.empty()) name = name_in(*name);
        return check(std::move(name), rest.substr(end + 2));
    }
    const auto name = balance_.empty() ? std::nullopt : name_in(key);
    const auto owner = name ? balance_.apply(*name) : result<names>(error{});
    if (!owner || key.size() <= owner->key.size()) return std::nullopt;
    return check(name, key.substr(owner->key.size() + 1));
}

std::string key_scheme::key_template::stem_pattern() const {
    if (has_hash_tag(before_)) {
        std::string start;
        append_encoded(start, before_, "]");
        return join("redislock:\\[", quote_pattern(start), "*\\]");
    }
    return has_hash_tag(join(before_, "name", after_)) ? pattern("") : join("{", pattern(""), "}");
}

result<std::string> key_scheme::layout(std::string_view stream) const {
    const std::string start = prefix_.empty() ? "" : quote_pattern(prefix_) + ":";
    const auto tag = hash_tag(stream);
    std::vector<std::string> stems{start + "{*}", start + "\\[*\\]"};
    if (!tag.empty()) stems = {start + "\\[*{" + quote_pattern(tag) + "}*\\]"};
    std::string text;
    const auto add = [&](const std::string& pattern) {
        text.append(text.empty() ? "" : ",").append(encode_name(pattern, ", "));
    };
    for (const auto& stem : stems) {
        add(stem + ":quota:*");
        if (balance_.empty()) add(stem + ":balance");
    }
    if (!balance_.empty()) {
        const std::array<std::string, 4> others{keys_of("name")->lock(), std::string(stream),
                                                recovery_key_of(stream), "other-prefix:{name}:balance"};
        if (std::any_of(others.begin(), others.end(),
                        [&](const auto& key) { return balance_.matches(key); })) {
            return {errc::configuration,
                    "balance_key also matches keys of other kinds or prefixes, so recovery cannot tell them "
                    "apart; "
                    "give it a beginning and an end of its own, e.g. 'shop:{user}:balance'"};
        }
        add(balance_.pattern(""));
        stems = {balance_.stem_pattern()};
    }
    for (const auto& stem : stems) {
        for (const char* suffix : {":reservations", ":reservation:*", ":once:*"}) add(stem + suffix);
    }
    return text;
}

std::string key_scheme::balance_pattern(std::string_view start) const {
    if (!balance_.empty()) return balance_.pattern(start);
    // Names with a hash tag are encoded differently. If `start` has a part of one, find all accounts.
    if (start.find_first_of("{}]") != std::string_view::npos) start = {};
    std::string encoded;
    append_encoded(encoded, start, "{}]");
    return (prefix_.empty() ? "" : quote_pattern(prefix_) + ":") + "?" + quote_pattern(encoded) + "*:balance";
}

}  // namespace redislock
