#include "types/keys.hpp"

#include <algorithm>
#include <bit>
#include <charconv>
#include <format>

#include "types/amount.hpp"
#include "types/defaults.hpp"
#include "types/hash_slot.hpp"

namespace redislock {
namespace {

constexpr std::string_view unsafe_in_template{"{}\r\n\0", 5};

void append_encoded(std::string& out, std::string_view text, std::string_view brackets) {
    static constexpr char hex[] = "0123456789ABCDEF";
    for (char c : text) {
        if (c == '%' || c == '\r' || c == '\n' || c == '\0' || brackets.contains(c)) {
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

// The text between the brackets with which `key` continues after `start`, see `append_delimited`.
std::optional<std::string> find_delimited(std::string_view key, std::string_view start) {
    if (!key.starts_with(start)) return std::nullopt;
    key.remove_prefix(start.size());
    const auto end = key.find(key.starts_with('{') ? '}' : ']');
    if ((!key.starts_with('{') && !key.starts_with('[')) || end == std::string_view::npos)
        return std::nullopt;
    return decode_name(key.substr(1, end - 1));
}

}  // namespace

bool is_utf8(std::string_view text) {
    int missing = 0;  // bytes of the current character
    unsigned previous = 0;
    for (const char character : text) {
        const auto byte = static_cast<unsigned char>(character);
        const bool continues = std::countl_one(byte) == 1;
        if (continues != (missing > 0) || byte == 0xC0 || byte == 0xC1 || byte > 0xF4) return false;
        if ((previous == 0xE0 && byte < 0xA0) || (previous == 0xF0 && byte < 0x90)) return false;  // too long
        // Surrogates, and numbers above U+10FFFF.
        if ((previous == 0xED && byte > 0x9F) || (previous == 0xF4 && byte > 0x8F)) return false;
        missing = continues ? missing - 1 : std::max(std::countl_one(byte) - 1, 0);
        previous = byte;
    }
    return missing == 0;
}

result<done> check_name_length(std::string_view name, std::string_view argument) {
    if (name.size() <= 1024) return done{};
    return {errc::invalid_argument, join(argument, " must be at most 1024 bytes long")};
}

result<done> check_lookup_length(std::string_view text, std::string_view argument) {
    if (text.size() <= 65'536) return done{};
    return {errc::invalid_argument, join(argument, " must be at most 65536 bytes long")};
}

result<done> check_public_name(std::string_view name, std::string_view argument) {
    if (name.starts_with("redislock:") || name.contains(":redislock:")) {
        return {errc::invalid_argument, join(argument,
                                             " must not begin with 'redislock:' or contain ':redislock:', "
                                             "because redislock uses such keys itself; choose another one")};
    }
    return check_name_length(name, argument);
}

std::string quote_pattern(std::string_view text) {
    std::string quoted;
    for (const char character : text) {
        if (std::string_view("*?[]^-\\").contains(character)) quoted += '\\';
        quoted += character;
    }
    return quoted;
}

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

std::string account_keys::record(std::string_view id) const { return join(stem, ":once:", id); }

std::string account_keys::delivery(std::string_view id) const { return join(stem, ":delivery:", id); }

std::string account_keys::reservations() const { return join(stem, ":reservations"); }

std::string account_keys::mark() const { return join(stem, ":load-test"); }

std::string side_key_prefix(std::string_view name) {
    // Two forms, because "x" and "{x}" must not share a side key.
    if (has_hash_tag(name)) return join(name, ":redislock:t:");
    return join("{", name, "}:redislock:");
}

std::string side_key(std::string_view name, std::string_view suffix) {
    return side_key_prefix(name).append(suffix);
}

key_space::key_space(std::string_view prefix) {
    if (prefix.empty() || prefix == defaults::prefix) return;
    start_ = join(prefix, ":");
    stem_ = join(prefix, ":redislock:");
}

key_space key_space::with_names_as_keys() const {
    key_space changed = *this;
    changed.stem_.clear();
    return changed;
}

std::string key_space::key_of(std::string_view name) const {
    if (stem_.empty()) return std::string(name);
    std::string key = stem_;
    append_delimited(key, name);
    return key;
}

std::optional<std::string> key_space::name_of(std::string_view key) const {
    if (!stem_.empty()) {
        auto name = find_delimited(key, stem_);
        return name && key_of(*name) == key ? name : std::nullopt;
    }
    for (const std::string_view start_of_name : {":redislock:{", ":redislock:["}) {
        if (key.contains(start_of_name)) return std::nullopt;
    }
    return std::string(key);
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
    if (scheme.balance_.overlaps(scheme.stock_)) {
        return {errc::configuration,
                "one key could match both balance_key and stock_key, so a user could spend a stock; give "
                "each a beginning of its own, as in 'shop:user:{user}' and 'shop:stock:{sku}'"};
    }
    return scheme;
}

bool key_scheme::key_template::overlaps(const key_template& other) const {
    if (empty() || other.empty()) return false;
    // Names contain no braces, so a key has as many as its template.
    const auto braces = [](const std::string& text) { return std::ranges::count(text, '{'); };
    if (braces(before_ + after_) != braces(other.before_ + other.after_)) return false;
    const bool same_start = before_.starts_with(other.before_) || other.before_.starts_with(before_);
    const bool same_end = after_.ends_with(other.after_) || other.after_.ends_with(after_);
    return same_start && same_end;
}

result<done> key_scheme::key_template::parse(std::string_view text) {
    if (text.empty()) return done{};
    const std::string placeholder = "{" + std::string(variable_) + "}";
    const auto at = text.find(placeholder);
    if (at == std::string_view::npos || text.find(placeholder, at + 1) != std::string_view::npos) {
        return {errc::configuration,
                std::format("{0} must contain {1} exactly once, e.g. 'shop:{1}'", option_, placeholder)};
    }
    before_ = text.substr(0, at);
    after_ = text.substr(at + placeholder.size());
    is_set_ = true;
    const std::string sample = before_ + "name" + after_;
    if (sample.find_first_of("{}") != std::string::npos && !has_hash_tag(sample)) {
        return {errc::configuration,
                std::format("{0}'s braces besides {1} must form a hash tag, e.g. 'shop:{{{1}}}'", option_,
                            placeholder)};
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

std::string key_scheme::changes() const { return prefix_.empty() ? "changes" : join(prefix_, ":changes"); }

// The keys of a name: from the template if it is set, otherwise with this suffix for the balance.
result<account_keys> key_scheme::place(std::string_view name, const key_template& pattern,
                                       std::string_view suffix) const {
    if (pattern.empty()) {
        std::string stem = stem_of(name);
        return account_keys{join(stem, suffix), std::move(stem), std::string(name), {}};
    }
    auto found = pattern.apply(name);
    if (!found) return std::move(found.error());
    return account_keys{std::move(found->key), std::move(found->stem), std::string(name), {}, true};
}

result<account_keys> key_scheme::keys_of(std::string_view name, std::string_view kind,
                                         std::string_view period) const {
    if (name.empty()) return {errc::invalid_argument, "user must not be empty"};
    if (auto checked = check_name_length(name, "user"); !checked) return std::move(checked.error());
    if (kind.empty()) return place(name, balance_, ":balance");
    std::string_view buyer = kind;
    const std::string_view type = take_until(':', buyer);
    const std::string_view per = take_until(':', buyer);
    auto keys = place(name, type == "quota" ? key_template{{}, {}} : stock_, ":stock");
    if (!keys) return keys;
    keys->kind = kind;
    keys->stem.append(type == "quota" ? ":quota:" : ":stock");
    if (keys->is_stock()) return keys;
    if (type == "quota") keys->stem.append(per).append(keys->is_loaded_quota() ? ":loaded" : "");
    else keys->stem.append(":limit:").append(per).append(":").append(encode_name(buyer, ":"));
    if (!period.empty()) keys->stem.append(":").append(period);
    keys->balance = keys->stem;
    keys->has_pattern = false;
    return keys;
}

std::optional<std::string_view> key_scheme::key_template::find_name(std::string_view key) const {
    if (!key.starts_with(before_)) return std::nullopt;
    const std::string_view rest = key.substr(before_.size());
    if (!rest.ends_with(after_)) return std::nullopt;
    return rest.substr(0, rest.size() - after_.size());
}

std::string key_scheme::key_template::pattern(std::string_view start) const {
    return quote_pattern(before_) + quote_pattern(start) + "*" + quote_pattern(after_);
}

std::optional<std::string> key_scheme::account_of(std::string_view key) const {
    auto name = find_delimited(key, prefix_.empty() ? "" : prefix_ + ":");
    if (!balance_.empty()) name = balance_.find_name(key);
    const auto keys = keys_of(name.value_or(""));
    return keys && keys->balance == key ? name : std::nullopt;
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
