// A mistake in a URL can move the password into any other part. So errors repeat no part, and a part that
// later messages show is refused if it may contain a password.
#include "wire/url.hpp"

#include <strings.h>

#include <algorithm>
#include <array>
#include <optional>

#include "types/amount.hpp"
#include "wire/stray_characters.hpp"

namespace redislock::wire {
namespace {

error url_error(std::string message) { return {errc::configuration, std::move(message)}; }

int hex_value(char c) noexcept {
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    if (c >= 'A' && c <= 'F') return c - 'A' + 10;
    return -1;
}

// RFC 3986 section 2.1; nullopt if a '%' is not followed by two hexadecimal digits.
std::optional<std::string> percent_decode(std::string_view text) {
    std::string out;
    out.reserve(text.size());
    for (std::size_t i = 0; i < text.size(); ++i) {
        if (text[i] != '%') {
            out += text[i];
            continue;
        }
        if (i + 2 >= text.size()) return std::nullopt;
        const int high = hex_value(text[i + 1]);
        const int low = hex_value(text[i + 2]);
        if (high < 0 || low < 0) return std::nullopt;
        out += static_cast<char>(high * 16 + low);
        i += 2;
    }
    return out;
}

// Whether one of these characters follows the word "password".
bool contains_password_before(std::string_view characters, std::string_view text) noexcept {
    constexpr std::string_view word = "password";
    for (auto end = text.find_first_of(characters, word.size()); end != std::string_view::npos;
         end = text.find_first_of(characters, end + 1)) {
        if (strncasecmp(&text[end - word.size()], word.data(), word.size()) == 0) return true;
    }
    return false;
}

bool contains_in_order(std::string_view text, char first, char later) noexcept {
    return text.find(later, text.find(first)) != std::string_view::npos;
}

error misplaced_option_error(std::string_view part) {
    return url_error("the URL's " + std::string(part) +
                     " seems to contain an option or a password; write a '?' before the first option, a '&' "
                     "before each other one, and user:password@ directly after the '//'");
}

bool seems_to_have_option_or_login(std::string_view text, std::string_view decoded) noexcept {
    const bool has_option = contains_password_before("=:", decoded) || contains_in_order(text, '&', '=') ||
                            contains_in_order(text, ';', '=');
    return has_option || contains_in_order(text, ':', '@') || text.contains("@/");
}

// The name of a memory server is often the id of a test, such as "tests/t.py::test_a[ann@example.com]". This
// omits the test's name and parameters, which can contain any character.
std::string_view before_test_name(std::string_view text) noexcept {
    return text.substr(0, text.find(".py::"));
}

bool memory_name_seems_to_have_option(std::string_view text, std::string_view decoded) noexcept {
    return seems_to_have_option_or_login(before_test_name(text), before_test_name(decoded)) ||
           contains_password_before("=", decoded);
}

// Decodes the path of a socket, or the name of a service or a memory server.
result<std::string> parse_name(const options& settings, std::string_view part, std::string_view text) {
    auto decoded = percent_decode(text);
    if (!decoded) {
        return url_error("the URL's " + std::string(part) +
                         " has a '%' that is not followed by two hexadecimal digits");
    }
    const auto is_suspect =
        settings.scheme == scheme::memory ? memory_name_seems_to_have_option : seems_to_have_option_or_login;
    if (is_suspect(text, *decoded)) return misplaced_option_error(part);
    return std::move(*decoded);
}

// Parameters that redis-py understands and this client does not need. Other programs may use the same URL.
constexpr std::array<std::string_view, 8> ignored_parameters{
    "decode_responses", "protocol",         "health_check_interval", "socket_keepalive",
    "socket_read_size", "retry_on_timeout", "retry_on_error",        "legacy_responses"};

// The option with the same meaning as this parameter of redis-py, or an empty text.
std::string_view find_equivalent(std::string_view name) noexcept {
    if (name == "socket_timeout") return "timeout";
    return name == "socket_connect_timeout" ? "connect_timeout" : "";
}

result<done> apply_parameter(url_options& settings, std::string_view name, std::string_view text) {
    const auto value = percent_decode(text);
    if (!value) {
        return url_error(
            "an option in the URL has a '%' that is not followed by two hexadecimal digits; write '%' as "
            "%25");
    }
    if (std::ranges::contains(ignored_parameters, name)) return done{};
    const auto equivalent = find_equivalent(name);
    auto set = set_option(settings, equivalent.empty() ? name : equivalent, *value);
    if (!set && !equivalent.empty())
        return url_error(std::string(name) + " is invalid: " + set.error().message);
    // After a success, `name` is a known option, so the error may repeat it.
    if (set && !name.ends_with("password") && contains_password_before("=", *value))
        return misplaced_option_error(name);
    return set;
}

struct query_parameter {
    std::string_view text;  // "name=value"
    std::string_view name;
    std::string_view value;  // not decoded
};

std::vector<query_parameter> split_query(std::string_view query) {
    std::vector<query_parameter> parameters;
    while (!query.empty()) {
        const auto text = take_until('&', query);
        auto value = text;
        const auto name = take_until('=', value);
        if (!text.empty()) parameters.push_back({text, name, value});
    }
    return parameters;
}

result<done> apply_query(url_options& settings, std::string_view query) {
    const auto parameters = split_query(query);
    // The options of this client take precedence, so they come last.
    for (const bool of_redis_py : {true, false}) {
        for (const auto& parameter : parameters) {
            if (find_equivalent(parameter.name).empty() == of_redis_py) continue;
            if (auto set = apply_parameter(settings, parameter.name, parameter.value); !set) return set;
        }
    }
    return done{};
}

result<done> apply_credentials(options& settings, std::string_view text) {
    const auto user = percent_decode(take_until(':', text));
    const auto password = percent_decode(text);
    if (!user || !password) {
        return url_error(
            "the URL's user name or password has a '%' that is not followed by two hexadecimal digits; write "
            "'%' as %25");
    }
    if (contains_password_before("=", *user)) return misplaced_option_error("user name");
    settings.username = *user;
    settings.password = *password;
    return done{};
}

// Reads "host[:port]". The defaults are those of `address`.
result<server_address> parse_host(std::string_view text, server_address address) {
    std::string_view host = text;
    std::string_view port;
    if (!text.empty() && text.front() == '[') {  // an IPv6 address, RFC 3986 section 3.2.2
        const auto close = text.find(']');
        if (close == std::string_view::npos) return url_error("the URL's IPv6 address lacks its closing ']'");
        host = text.substr(1, close - 1);
        const auto rest = text.substr(close + 1);
        if (!rest.empty()) {
            if (rest.front() != ':') return url_error("the URL has text after the ']' that is not ':port'");
            port = rest;
        }
    } else if (const auto colon = text.find(':'); colon != std::string_view::npos) {
        host = text.substr(0, colon);
        port = text.substr(colon);
    }
    const auto decoded = percent_decode(host);
    if (!decoded) return url_error("the URL's host has a '%' that is not followed by two hexadecimal digits");
    for (char c : *decoded) {
        if (c <= ' ' || c == 127) return url_error("the URL's host contains a space or a control character");
    }
    if (decoded->find_first_of("&=;,?@/") != std::string::npos) return misplaced_option_error("host");
    if (!decoded->empty()) address.host = *decoded;
    if (port.empty()) return address;
    const auto number = parse_integer(port.substr(1));
    if (!number || *number < 1 || *number > 65535)
        return url_error("port must be an integer from 1 to 65535");
    address.port = static_cast<std::uint16_t>(*number);
    return address;
}

result<done> apply_hosts(options& settings, std::string_view text) {
    if (settings.deployment == deployment::single && text.contains(',')) {
        return url_error(
            "the URL contains several hosts; write redis+cluster:// for the nodes of a cluster, or "
            "redis+sentinel://host,host/service for Sentinels");
    }
    const std::uint16_t default_port = settings.deployment == deployment::sentinel ? 26379 : settings.port;
    const bool is_list = text.contains(',');
    do {
        const auto host = take_until(',', text);
        if (is_list && host.empty()) return url_error("the URL lacks a host name before a comma");
        auto address = parse_host(host, {settings.host, default_port});
        if (!address) return std::move(address.error());
        settings.servers.push_back(std::move(*address));
    } while (!text.empty());
    settings.host = settings.servers.front().host;
    settings.port = settings.servers.front().port;
    return done{};
}

result<done> apply_service(options& settings, std::string_view& rest) {
    const auto text = take_until('/', rest);
    if (text.contains('@'))
        return url_error("the URL's service contains an '@'; if it belongs to the name, write it as %40");
    const auto service = parse_name(settings, "service", text);
    if (!service) return service.error();
    if (service->empty()) {
        return url_error(
            "the URL lacks the name of the service, which Sentinels need to find the master, e.g. "
            "redis+sentinel://host:26379/mymaster");
    }
    settings.service = *service;
    return done{};
}

result<done> apply_authority(options& settings, std::string_view rest) {
    auto host = take_until('/', rest);
    if (const auto at = host.rfind('@'); at != std::string_view::npos) {
        if (auto set = apply_credentials(settings, host.substr(0, at)); !set) return set;
        host.remove_prefix(at + 1);
    }
    if (auto set = apply_hosts(settings, host); !set) return set;
    if (settings.deployment == deployment::sentinel) {
        if (auto set = apply_service(settings, rest); !set) return set;
    }
    if (rest.empty()) return done{};
    return set_option(settings, "db", rest);
}

result<done> apply_path(options& settings, std::string_view rest) {
    std::string_view path = rest;
    const auto start = settings.scheme == scheme::memory ? before_test_name(rest) : rest;
    if (const auto at = start.find('@'); at != std::string_view::npos && at < start.find('/')) {
        if (auto set = apply_credentials(settings, rest.substr(0, at)); !set) return set;
        path = rest.substr(at + 1);
    }
    const auto decoded = parse_name(settings, "path", path);
    if (!decoded) return decoded.error();
    if (settings.scheme == scheme::unix_socket && (decoded->empty() || decoded->front() != '/')) {
        return url_error("a unix socket needs an absolute path: unix:///run/redis.sock");
    }
    if (settings.scheme == scheme::unix_socket && decoded->size() > 103) {
        return url_error("the unix socket's path is longer than 103 bytes, which not every system supports");
    }
    settings.path = *decoded;
    return done{};
}

// If an '@' follows the first '/' or '?', this '/' or '?' may be part of a user name or password.
bool may_have_unencoded_credentials(std::string_view after_scheme) noexcept {
    return after_scheme.find('@', after_scheme.find_first_of("/?")) != std::string_view::npos;
}

result<done> apply_location_and_query(url_options& settings, std::string_view after_scheme) {
    std::string_view query = after_scheme;
    const auto location = take_until('?', query);
    const bool has_path =
        settings.server.scheme == scheme::unix_socket || settings.server.scheme == scheme::memory;
    const auto apply = has_path ? apply_path : apply_authority;
    auto set = apply(settings.server, location);
    if (set) set = apply_query(settings, query);
    if (set || !may_have_unencoded_credentials(after_scheme)) return set;
    return url_error(set.error().message + "; in a user name or password, write '/' as %2F and '?' as %3F");
}

struct url_prefix {
    std::string_view text;
    wire::scheme scheme;
    wire::deployment deployment = deployment::single;
};

// The first with the same scheme and deployment appears in messages.
constexpr std::array<url_prefix, 10> prefixes{{{"redis://", scheme::tcp},
                                               {"rediss://", scheme::tls},
                                               {"unix://", scheme::unix_socket},
                                               {"memory://", scheme::memory},
                                               {"redis+cluster://", scheme::tcp, deployment::cluster},
                                               {"rediss+cluster://", scheme::tls, deployment::cluster},
                                               {"redis+sentinel://", scheme::tcp, deployment::sentinel},
                                               {"rediss+sentinel://", scheme::tls, deployment::sentinel},
                                               {"valkey://", scheme::tcp},
                                               {"valkeys://", scheme::tls}}};

bool is_host_and_port(std::string_view text) noexcept {
    return !text.empty() && text.front() != ':' && text.find_first_of("=@/%") == std::string_view::npos;
}

// StackExchange.Redis and Azure write "host:6380,password=x,ssl=True". Returns the URL to write instead, or
// "". It never contains the password.
std::string url_for_dotnet_string(std::string_view text, bool has_scheme) {
    const bool has_at = text.contains('@');
    const auto host = take_until(',', text);
    if (!is_host_and_port(host) || (has_scheme && has_at)) return {};
    bool has_options = false;
    bool tls = false;
    while (!text.empty()) {
        auto value = take_until(',', text);
        const std::string name(take_until('=', value));
        has_options = has_options || !value.empty();
        tls = tls ||
              (strcasecmp(name.c_str(), "ssl") == 0 && strcasecmp(std::string(value).c_str(), "true") == 0);
    }
    if (!has_options) return {};
    const bool shows_host = !has_at && parse_host(host, {}).has_value();
    return (tls ? "rediss://:PASSWORD@" : "redis://:PASSWORD@") +
           (shows_host ? std::string(host) : "HOST:PORT");
}

}  // namespace

result<url_options> parse_url(std::string_view url) {
    url_options parsed;
    options& settings = parsed.server;
    if (url.empty())
        return url_error("the URL is empty; write redis://host:6379/0, unix:///path or memory://");
    if (has_ascii_control_character(url))
        return url_error("the URL contains a control character, probably a line break; remove it");
    std::string_view rest = url;
    bool known = false;
    for (const auto& prefix : prefixes) {
        if (rest.starts_with(prefix.text)) {
            settings.scheme = prefix.scheme;
            settings.deployment = prefix.deployment;
            rest.remove_prefix(prefix.text.size());
            known = true;
            break;
        }
    }
    if (!known && rest.contains("://")) {
        return url_error(
            "the URL's scheme must be redis, rediss, valkey, valkeys, unix, memory, redis+cluster, "
            "rediss+cluster, redis+sentinel or rediss+sentinel, e.g. redis://host:6379/0");
    }
    if (!known && rest.front() == '/')
        return url_error("write the path of a unix socket as unix:///run/redis.sock");
    if (settings.deployment == deployment::single &&
        (settings.scheme == scheme::tcp || settings.scheme == scheme::tls)) {
        if (const auto instead = url_for_dotnet_string(rest, known); !instead.empty())
            return url_error("this is a connection string for .NET; write it as a URL: " + instead);
    }
    if (const auto fragment = rest.find('#'); fragment != std::string_view::npos) {
        return url_error("the URL contains a '#'; write it as %23");
    }
    if (auto set = apply_location_and_query(parsed, rest); !set) return set.error();
    return parsed;
}

std::string_view url_start(const options& server) noexcept {
    const auto matches = [&server](const url_prefix& prefix) {
        return prefix.scheme == server.scheme && prefix.deployment == server.deployment;
    };
    return std::ranges::find_if(prefixes, matches)->text;
}

bool has_option(std::string_view url, std::string_view name) {
    take_until('?', url);
    const auto parameters = split_query(url);
    return std::ranges::any_of(parameters,
                               [name](const query_parameter& parameter) { return parameter.name == name; });
}

std::string without_options(std::string_view url, const std::vector<std::string>& names) {
    std::string edited(take_until('?', url));
    char separator = '?';
    for (const auto& parameter : split_query(url)) {
        if (std::ranges::contains(names, parameter.name)) continue;
        edited.append(1, separator).append(parameter.text);
        separator = '&';
    }
    return edited;
}

std::string with_database(std::string_view url, std::int64_t db) {
    std::string edited = without_options(url, {"db"});
    const auto query = std::min(edited.find('?'), edited.size());
    if (url.starts_with("unix://"))
        return edited + (query == edited.size() ? "?db=" : "&db=") + std::to_string(db);
    const auto path = std::min(edited.find('/', edited.find("//") + 2), query);
    return edited.replace(path, query - path, '/' + std::to_string(db));
}

}  // namespace redislock::wire
