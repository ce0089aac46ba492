#include "wire/options.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <locale>
#include <sstream>

#include "types/amount.hpp"
#include "types/keys.hpp"
#include "wire/similar_name.hpp"
#include "wire/stray_characters.hpp"
#include "wire/url.hpp"

namespace redislock::wire {
namespace {

error configuration_error(std::string message) { return {errc::configuration, std::move(message)}; }

result<nanos> parse_seconds(std::string_view name, std::string_view text) {
    // strtod depends on the application's locale, and older versions of libc++ lack from_chars for double.
    std::istringstream in{std::string(text)};
    in.imbue(std::locale::classic());
    double value = 0;
    in >> std::noskipws >> value;
    if (in.fail() || in.peek() != std::istringstream::traits_type::eof() || !std::isfinite(value) ||
        value <= 0 || value > 1e6) {
        return configuration_error(
            std::string(name) + " must be a number of seconds greater than 0 and at most 1000000, e.g. 2.5");
    }
    return static_cast<nanos>(value * static_cast<double>(second));
}

result<bool> parse_bool(std::string_view name, std::string_view text) {
    if (text == "true" || text == "True" || text == "1" || text == "yes") return true;
    if (text == "false" || text == "False" || text == "0" || text == "no") return false;
    return configuration_error(std::string(name) + " must be true or false");
}

// `message` is the error if `text` is not an integer from `min` to `max`.
template <class Integer>
result<done> set_integer(Integer& option, std::string_view text, std::int64_t min, std::int64_t max,
                         const char* message) {
    const auto value = parse_integer(text);
    if (!value || *value < min || *value > max) return configuration_error(message);
    option = static_cast<Integer>(*value);
    return done{};
}

result<done> set_db(options& settings, std::string_view /*name*/, std::string_view text) {
    auto set = set_integer(settings.db, text, 0, 1'000'000,
                           "db must be an integer from 0 to 1000000, e.g. /0 at the end of the URL");
    if (set && settings.db != 0 && settings.deployment == deployment::cluster)
        return configuration_error("db must be 0, because redislock uses no other database of a cluster");
    return set;
}

result<done> set_history_limit(account_options& settings, std::string_view /*name*/, std::string_view text) {
    return set_integer(settings.history_limit.emplace(), text, allowed::history_limit.min,
                       allowed::history_limit.max,
                       "history_limit must be a number of entries from 0 to 1000000, e.g. 1000");
}

// `parse_seconds` is for timeouts, and allows less than 12 days.
result<done> set_idempotency_ttl(account_options& settings, std::string_view /*name*/,
                                 std::string_view text) {
    std::int64_t seconds = 0;
    auto set = set_integer(
        seconds, text, 1, 100'000'000,
        "idempotency_ttl must be a whole number of seconds from 1 to 100 million, e.g. 604800 for 7 days");
    if (set) settings.idempotency_ttl = seconds * second;
    return set;
}

result<done> set_cert_reqs(options& settings, std::string_view /*name*/, std::string_view text) {
    // CERT_... are the names in Celery's URLs.
    if (text == "required" || text == "CERT_REQUIRED") settings.tls.verify_peer = true;
    else if (text == "none" || text == "CERT_NONE") settings.tls.verify_peer = false;
    else return configuration_error("ssl_cert_reqs must be 'required' or 'none'");
    return done{};
}

// "NAMED=ACTUAL,NAMED=ACTUAL": addresses with ports.
result<done> set_address_map(options& settings, std::string_view /*name*/, std::string_view text) {
    while (!text.empty()) {
        auto actual = take_until(',', text);
        const auto named = take_until('=', actual);
        if (!parse_address(named) || !parse_address(actual)) {
            return configuration_error(
                "address_map must contain pairs of addresses with ports, e.g. 10.0.0.1:6379=localhost:7001");
        }
        settings.address_map[to_text(*parse_address(named))] = actual;
    }
    return done{};
}

result<done> set_client_name(options& settings, std::string_view /*name*/, std::string_view text) {
    for (char c : text) {
        if (c < '!' || c > '~')
            return configuration_error("client_name must be printable ASCII without spaces");
    }
    settings.client_name = text;
    return done{};
}

result<done> set_max_connections(options& settings, std::string_view /*name*/, std::string_view text) {
    return set_integer(settings.max_connections, text, 1, 10'000,
                       "max_connections must be an integer from 1 to 10000");
}

result<done> set_max_contenders(options& settings, std::string_view /*name*/, std::string_view text) {
    return set_integer(settings.max_contenders, text, 1, 1'000'000,
                       "max_contenders must be an integer from 1 to 1000000; the highest lifts the limit");
}

result<done> set_acks(options& settings, std::string_view /*name*/, std::string_view text) {
    if (text != "0" && settings.scheme == scheme::memory)
        return configuration_error("acks must be 0 with memory://, which has no replicas");
    return set_integer(
        settings.acks.emplace(), text, 0, max_acks,
        "acks must be the number of replicas that have to acknowledge a change, from 0 to 100");
}

// A prefix or a pattern with a stray character would name other data.
result<done> check_key_text(std::string_view name, std::string_view text) {
    const auto refuse = [name](const char* reason) {
        return configuration_error("the URL's " + std::string(name) + ' ' + reason);
    };
    if (!is_utf8(text)) return refuse("must be valid UTF-8");
    if (has_ascii_control_character(text)) return refuse(control_character_advice);
    if (text.starts_with(' ') || text.ends_with(' ')) return refuse("begins or ends with a space; remove it");
    if (text.find('=', text.find_first_of("?;,")) != std::string_view::npos)
        return refuse("seems to contain an option; write a '&' before each option except the first");
    return done{};
}

result<done> set_prefix(account_options& settings, std::string_view name, std::string_view text) {
    if (auto checked = check_key_text(name, text); !checked) return checked;
    if (const auto keys = key_scheme::make(text); !keys) return keys.error();
    settings.prefix = text;
    return done{};
}

template <auto Pattern>
result<done> set_pattern(account_options& settings, std::string_view name, std::string_view text) {
    if (text.empty()) return configuration_error(std::string(name) + " must not be empty");
    if (auto checked = check_key_text(name, text); !checked) return checked;
    settings.*Pattern = text;
    if (const auto keys = key_scheme::make("", settings.balance_key, settings.stock_key); !keys)
        return keys.error();
    return done{};
}

result<done> set_change_stream(account_options& settings, std::string_view name, std::string_view text) {
    const auto parsed = parse_bool(name, text);
    if (!parsed) return parsed.error();
    settings.change_stream = *parsed;
    return done{};
}

// The member at the end of a path of members, such as `&options::tls, &tls_options::certfile`.
template <auto... Path>
auto& option_at(options& settings) noexcept {
    return (settings.*....*Path);
}

template <auto... Path>
result<done> set_text(options& settings, std::string_view /*name*/, std::string_view text) {
    option_at<Path...>(settings) = text;
    return done{};
}

template <auto... Path>
result<done> set_duration(options& settings, std::string_view name, std::string_view text) {
    const auto parsed = parse_seconds(name, text);
    if (!parsed) return parsed.error();
    option_at<Path...>(settings) = *parsed;
    return done{};
}

template <auto... Path>
result<done> set_flag(options& settings, std::string_view name, std::string_view text) {
    const auto parsed = parse_bool(name, text);
    if (!parsed) return parsed.error();
    option_at<Path...>(settings) = *parsed;
    return done{};
}

result<done> set_cluster(options& settings, std::string_view name, std::string_view text) {
    auto set = set_flag<&options::follow_redirections>(settings, name, text);
    if (set && !settings.follow_redirections && settings.deployment != deployment::single)
        return configuration_error("cluster=no needs the URL of one server: redis://host:6379");
    return set;
}

// Sets an option for connections to Sentinels, without its prefix "sentinel_".
result<done> set_sentinel_option(options& sentinel, std::string_view name, std::string_view value) {
    if (name == "ssl") {
        auto parsed = parse_bool("sentinel_ssl", value);
        if (!parsed) return std::move(parsed.error());
        sentinel.scheme = *parsed ? scheme::tls : scheme::tcp;
        return done{};
    }
    if (name.starts_with("ssl_") && sentinel.scheme != scheme::tls) {
        return configuration_error(
            "sentinel_" + std::string(name) +
            " is a TLS option; use rediss+sentinel://, or put sentinel_ssl=true before it");
    }
    return set_option(sentinel, name, value);
}

// Checks such an option now. `options::for_sentinel` applies it.
result<done> add_sentinel_option(options& settings, std::string_view name, std::string_view value) {
    if (settings.deployment != deployment::sentinel) {
        return configuration_error(std::string(name) +
                                   " needs a URL that begins with redis+sentinel:// or rediss+sentinel://");
    }
    name.remove_prefix(std::string_view("sentinel_").size());
    auto sentinel = settings.for_sentinel({});
    if (auto set = set_sentinel_option(sentinel, name, value); !set) return set;
    settings.sentinel_options.emplace_back(name, value);
    return done{};
}

// It has one of the two functions.
struct known_option {
    std::string_view name;
    result<done> (*for_server)(options& settings, std::string_view name, std::string_view text) = nullptr;
    result<done> (*for_accounts)(account_options& settings, std::string_view name,
                                 std::string_view text) = nullptr;
};

constexpr auto known_options = std::to_array<known_option>({
    {"timeout", set_duration<&options::timeout>},
    {"connect_timeout", set_duration<&options::connect_timeout>},
    {"username", set_text<&options::username>},
    {"password", set_text<&options::password>},
    {"db", set_db},
    {"client_name", set_client_name},
    {"max_connections", set_max_connections},
    {"max_contenders", set_max_contenders},
    {"fail_fast", set_flag<&options::fail_fast>},
    {"allow_eviction", set_flag<&options::allow_eviction>},
    {"acks", set_acks},
    {"acks_timeout", set_duration<&options::acks_timeout>},
    {.name = "prefix", .for_accounts = set_prefix},
    {.name = "balance_key", .for_accounts = set_pattern<&account_options::balance_key>},
    {.name = "stock_key", .for_accounts = set_pattern<&account_options::stock_key>},
    {.name = "change_stream", .for_accounts = set_change_stream},
    {.name = "history_limit", .for_accounts = set_history_limit},
    {.name = "idempotency_ttl", .for_accounts = set_idempotency_ttl},
    {"cluster", set_cluster},
    {"address_map", set_address_map},
    {"ssl_ca_certs", set_text<&options::tls, &tls_options::ca_certs>},
    {"ssl_ca_path", set_text<&options::tls, &tls_options::ca_path>},
    {"ssl_certfile", set_text<&options::tls, &tls_options::certfile>},
    {"ssl_keyfile", set_text<&options::tls, &tls_options::keyfile>},
    {"ssl_cert_reqs", set_cert_reqs},
    {"ssl_check_hostname", set_flag<&options::tls, &tls_options::check_hostname>},
    {"sentinel_username", add_sentinel_option},
    {"sentinel_password", add_sentinel_option},
    {"sentinel_ssl", add_sentinel_option},
    {"sentinel_ssl_ca_certs", add_sentinel_option},
    {"sentinel_ssl_ca_path", add_sentinel_option},
    {"sentinel_ssl_certfile", add_sentinel_option},
    {"sentinel_ssl_keyfile", add_sentinel_option},
    {"sentinel_ssl_cert_reqs", add_sentinel_option},
    {"sentinel_ssl_check_hostname", add_sentinel_option},
});

// Does not repeat the name, which may be a part of a password.
error unknown_option_error(std::string_view name) {
    std::array<std::string_view, known_options.size()> names;
    std::ranges::transform(known_options, names.begin(), &known_option::name);
    if (const auto similar = find_similar_name(name, names); !similar.empty())
        return configuration_error("the URL has an unknown option; did you mean " + std::string(similar) +
                                   "=...?");
    std::string list;
    for (const auto known : names) list.append(list.empty() ? "" : ", ").append(known);
    return configuration_error(
        "the URL has an unknown option, or a password with a '&' that is not written as %26; known are " +
        list);
}

}  // namespace

result<done> set_option(options& settings, std::string_view name, std::string_view value) {
    for (const auto& option : known_options) {
        if (option.name != name || option.for_server == nullptr) continue;
        const bool plain = settings.scheme == scheme::tcp || settings.scheme == scheme::unix_socket;
        if (plain && name.starts_with("ssl_")) {
            return configuration_error(std::string(name) +
                                       " is a TLS option, but the URL does not use TLS; use rediss://");
        }
        return option.for_server(settings, name, value);
    }
    return unknown_option_error(name);
}

result<done> set_option(url_options& settings, std::string_view name, std::string_view value) {
    for (const auto& option : known_options) {
        if (option.name == name && option.for_accounts != nullptr)
            return option.for_accounts(settings.accounts, name, value);
    }
    return set_option(settings.server, name, value);
}

options options::for_server(const server_address& address) const {
    options server = *this;
    server.deployment = deployment::single;
    server.servers.clear();
    server.host = address.host;
    server.port = address.port;
    return server;
}

options options::destination() const {
    const options defaults;
    options found = *this;
    found.client_name.clear();
    found.timeout = defaults.timeout;
    found.connect_timeout = defaults.connect_timeout;
    found.max_connections = defaults.max_connections;
    found.max_contenders = defaults.max_contenders;
    found.fail_fast = defaults.fail_fast;
    found.allow_eviction = defaults.allow_eviction;
    found.acks = defaults.acks;
    found.acks_timeout = defaults.acks_timeout;
    return found;
}

options options::for_sentinel(const server_address& address) const {
    options sentinel = for_server(address);
    sentinel.is_sentinel = true;
    sentinel.db = 0;
    sentinel.checks_eviction = false;
    sentinel.username.clear();
    sentinel.password.clear();
    sentinel.credentials.reset();
    for (const auto& [name, value] : sentinel_options) {
        [[maybe_unused]] const auto checked_before = set_sentinel_option(sentinel, name, value);
    }
    return sentinel;
}

std::string options::redacted() const {
    std::string text(url_start(*this));
    if (scheme == wire::scheme::memory) return text + path;
    if (!username.empty() || !password.empty()) {
        // Without a password, the user name is probably one: redis://PASSWORD@host.
        text += password.empty() ? "***@" : username + ":***@";
    }
    if (scheme == wire::scheme::unix_socket)
        return text + path + (db != 0 ? "?db=" + std::to_string(db) : "");
    if (deployment == wire::deployment::single)
        return text + to_text({host, port}) + '/' + std::to_string(db);
    for (const auto& server : servers) text += to_text(server) + ',';
    text.pop_back();
    if (deployment == wire::deployment::sentinel) text += '/' + service + '/' + std::to_string(db);
    return text;
}

}  // namespace redislock::wire
