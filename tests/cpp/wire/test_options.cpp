// Valid and invalid URLs and options. No message or log text contains a password.
#include "wire/options.hpp"

#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <utility>

#include "wire/url.hpp"

namespace redislock::wire {
namespace {

url_options parse_all(std::string_view url) {
    auto result = parse_url(url);
    EXPECT_TRUE(result.has_value()) << url << ": " << (result ? "" : result.error().message);
    return result ? *result : url_options{};
}

options parse(std::string_view url) { return parse_all(url).server; }

account_options parse_accounts(std::string_view url) { return parse_all(url).accounts; }

error url_error(std::string_view url) {
    const auto result = parse_url(url);
    EXPECT_FALSE(result.has_value()) << url;
    return result ? error{} : result.error();
}

TEST(options, tcp_url_sets_all_options) {
    const auto settings = parse("redis://bob:s3cret@example.org:7000/3");
    EXPECT_EQ(settings.scheme, scheme::tcp);
    EXPECT_EQ(settings.host, "example.org");
    EXPECT_EQ(settings.port, 7000);
    EXPECT_EQ(settings.db, 3);
    EXPECT_EQ(settings.username, "bob");
    EXPECT_EQ(settings.password, "s3cret");
    EXPECT_EQ(settings.timeout, 5 * second);
    EXPECT_EQ(settings.effective_connect_timeout(), 5 * second);
    EXPECT_EQ(settings.max_connections, 64U);
    EXPECT_EQ(settings.max_contenders, 8U);
    EXPECT_TRUE(settings.tls.verify_peer);
    EXPECT_TRUE(settings.tls.check_hostname);
}

TEST(options, change_stream_is_a_boolean) {
    const std::string start = "redis://h?change_stream=";
    EXPECT_EQ(parse_accounts("redis://h").change_stream, false);
    EXPECT_EQ(parse_accounts(start + "no").change_stream, false);
    EXPECT_EQ(parse_accounts(start + "yes").change_stream, true);
    EXPECT_TRUE(parse(start + "yes").destination() == parse("redis://h").destination());
    for (const auto* value : {"", "Yes", "TRUE", "on", "off", "%FF", "%7Beu%7D"})
        EXPECT_TRUE(url_error(start + value).message.starts_with("change_stream")) << value;
    EXPECT_EQ(url_error(start + std::string(1025, 'a')).code, errc::configuration);
}

TEST(options, names_of_keys_are_no_part_of_the_destination) {
    const auto found = parse_all("redis://h?prefix=my%20shop&balance_key=b:{user}&stock_key=s:%7Bsku%7D");
    EXPECT_EQ(found.accounts.prefix, "my shop");
    EXPECT_EQ(found.accounts.balance_key, "b:{user}");
    EXPECT_EQ(found.accounts.stock_key, "s:{sku}");
    EXPECT_TRUE(found.server.destination() == parse("redis://h").destination());
    EXPECT_EQ(parse_accounts("redis://h").prefix, std::nullopt);
    EXPECT_EQ(parse_accounts("redis://h?prefix=").prefix, "");
    for (const auto* value : {"a%0D", "a%20", "%20a", "%FF", "{a}", "a?db=1"})
        EXPECT_EQ(url_error(std::string("redis://h?prefix=") + value).code, errc::configuration) << value;
}

TEST(options, history_limit_is_a_number_of_entries) {
    const std::string start = "redis://h?history_limit=";
    EXPECT_EQ(parse_accounts("redis://h").history_limit, std::nullopt);
    EXPECT_EQ(parse_accounts(start + "0").history_limit, 0U);
    EXPECT_EQ(parse_accounts(start + "1000000").history_limit, 1'000'000U);
    EXPECT_TRUE(parse(start + "5").destination() == parse("redis://h").destination());
    for (const auto* value : {"", "-1", "1000001", "4294967297", "1.5", "all"})
        EXPECT_TRUE(url_error(start + value).message.starts_with("history_limit")) << value;
}

TEST(options, idempotency_ttl_is_a_whole_number_of_seconds) {
    const std::string start = "redis://h?idempotency_ttl=";
    EXPECT_EQ(parse_accounts("redis://h").idempotency_ttl, 86'400 * second);
    EXPECT_EQ(parse_accounts(start + "1").idempotency_ttl, second);
    EXPECT_EQ(parse_accounts(start + "100000000").idempotency_ttl, 100'000'000 * second);
    EXPECT_TRUE(parse(start + "5").destination() == parse("redis://h").destination());
    for (const auto* value : {"", "0", "-1", "100000001", "99999999999999999999", "1.5", "1e6", "7d"})
        EXPECT_TRUE(url_error(start + value).message.starts_with("idempotency_ttl")) << value;
}

TEST(options, cluster_url_has_several_nodes) {
    const auto settings = parse("rediss+cluster://bob:s3cret@a:7000,b,[::1]:7002?acks=2&acks_timeout=0.5");
    EXPECT_EQ(settings.deployment, deployment::cluster);
    EXPECT_EQ(settings.scheme, scheme::tls);
    EXPECT_EQ(settings.servers, (std::vector<server_address>{{"a", 7000}, {"b", 6379}, {"::1", 7002}}));
    EXPECT_EQ(settings.acks, 2U);
    EXPECT_EQ(settings.acks_timeout, 500 * millisecond);
    EXPECT_EQ(settings.redacted(), "rediss+cluster://bob:***@a:7000,b:6379,[::1]:7002");
    const auto server = settings.for_server({"b", 6379});
    EXPECT_EQ(server.redacted(), "rediss://bob:***@b:6379/0");
    EXPECT_EQ(server.password, "s3cret");
    EXPECT_NE(url_error("redis+cluster://a/1").message.find("db must be 0"), std::string::npos);
}

TEST(options, sentinel_url_names_a_service) {
    const auto settings =
        parse("rediss+sentinel://bob:s3cret@a,b:5/orders/2?sentinel_password=other&sentinel_ssl=no");
    EXPECT_EQ(settings.deployment, deployment::sentinel);
    EXPECT_EQ(settings.servers, (std::vector<server_address>{{"a", 26379}, {"b", 5}}));
    EXPECT_EQ(settings.service, "orders");
    EXPECT_EQ(settings.db, 2);
    EXPECT_EQ(settings.redacted(), "rediss+sentinel://bob:***@a:26379,b:5/orders/2");
    const auto sentinel = settings.for_sentinel({"b", 5});
    EXPECT_TRUE(sentinel.is_sentinel);
    EXPECT_EQ(sentinel.scheme, scheme::tcp);
    EXPECT_EQ(sentinel.password, "other");
    EXPECT_EQ(sentinel.username, "");
    EXPECT_EQ(sentinel.redacted(), "redis://:***@b:5/0");
}

TEST(options, errors_of_several_servers_show_the_solution) {
    for (const auto& [url, expected] :
         {std::pair{"redis+sentinel://a:26379", "name of the service"},
          {"redis://a,b", "redis+cluster://"},
          {"redis://a?sentinel_password=x", "redis+sentinel://"},
          {"redis+sentinel://a/s?sentinel_db=1", "sentinel_username"},
          {"redis+sentinel://a/s?sentinel_ssl_ca_certs=x", "rediss+sentinel://"},
          {"redis+cluster://a,b:0", "65535"},
          {"redis+cluster://a?address_map=b", "10.0.0.1:6379=localhost:7001"},
          {"redis://a?acks=-1", "acks"}}) {
        const auto error = url_error(url);
        EXPECT_EQ(error.code, errc::configuration);
        EXPECT_NE(error.message.find(expected), std::string::npos) << error.message;
    }
    const auto mapped = parse("redis+cluster://a?address_map=[::1]:1=b:2,c:3=d:4").address_map;
    EXPECT_EQ(mapped, (std::map<std::string, std::string>{{"[::1]:1", "b:2"}, {"c:3", "d:4"}}));
}

TEST(options, missing_parts_have_defaults) {
    for (const auto* url : {"redis://", "redis://localhost", "localhost", "localhost:6379", ":6379",
                            "redis:///0", "redis://localhost/", "localhost/0"}) {
        const auto settings = parse(url);
        EXPECT_EQ(settings.host, "localhost") << url;
        EXPECT_EQ(settings.port, 6379) << url;
        EXPECT_EQ(settings.db, 0) << url;
        EXPECT_TRUE(settings.username.empty() && settings.password.empty()) << url;
    }
    EXPECT_EQ(parse("cache.local:6380").host, "cache.local");
    EXPECT_EQ(parse("cache.local:6380").port, 6380);
    EXPECT_EQ(parse(":pw@host").password, "pw");
    EXPECT_EQ(parse("redis://:pw@host").username, "");
    EXPECT_EQ(parse("redis://bob@host").username, "bob");
}

TEST(options, other_schemes_are_parsed) {
    EXPECT_EQ(parse("rediss://host").scheme, scheme::tls);
    const auto unix_socket = parse("unix:///run/redis.sock?db=2&password=pw");
    EXPECT_EQ(unix_socket.scheme, scheme::unix_socket);
    EXPECT_EQ(unix_socket.path, "/run/redis.sock");
    EXPECT_EQ(unix_socket.db, 2);
    EXPECT_EQ(unix_socket.password, "pw");
    const auto with_user = parse("unix://bob:pw@/run/redis.sock");
    EXPECT_EQ(with_user.username, "bob");
    EXPECT_EQ(with_user.path, "/run/redis.sock");
    EXPECT_EQ(parse("unix:///with%20space").path, "/with space");
    EXPECT_EQ(parse("unix:///has@sign").path, "/has@sign");
    EXPECT_EQ(parse("memory://").scheme, scheme::memory);
    EXPECT_EQ(parse("memory://shared").path, "shared");
}

TEST(options, ipv6_addresses_are_parsed) {
    const auto settings = parse("redis://[2001:db8::1]:7000/1");
    EXPECT_EQ(settings.host, "2001:db8::1");
    EXPECT_EQ(settings.port, 7000);
    EXPECT_EQ(parse("[::1]").host, "::1");
    EXPECT_EQ(settings.redacted(), "redis://[2001:db8::1]:7000/1");
}

TEST(options, percent_encoding_is_decoded) {
    const auto settings = parse("redis://b%40b:p%2Fw%3a%25@host%2eorg");
    EXPECT_EQ(settings.username, "b@b");
    EXPECT_EQ(settings.password, "p/w:%");
    EXPECT_EQ(settings.host, "host.org");
    EXPECT_EQ(parse("redis://a:b@c@host").password, "b@c") << "the last @ ends the credentials";
}

TEST(options, spaces_utf8_and_encoded_control_characters_are_valid) {
    for (const auto* url : {"redis://:a é€%0A%7F@host", "redis+cluster://:a é€%0A%7F@a,b",
                            "redis+sentinel://:a é€%0A%7F@a,b/shop", "unix://:a é€%0A%7F@/run/redis.sock"})
        EXPECT_EQ(parse(url).password, "a é€\n\x7f") << url;
    EXPECT_EQ(parse("unix:///a é€%0A").path, "/a é€\n");
    EXPECT_EQ(parse("redis+sentinel://host/a é€%0A").service, "a é€\n");
}

TEST(options, query_parameters_set_options) {
    const auto settings = parse(
        "rediss://host?timeout=2.5&connect_timeout=0.25&username=bob&password=p%26w&db=4&client_name=till-1&"
        "max_connections=7&ssl_ca_certs=/ca.pem&ssl_ca_path=/ca&ssl_certfile=/me.pem&ssl_keyfile=/me.key&"
        "ssl_cert_reqs=none&ssl_check_hostname=false&fail_fast=true");
    EXPECT_TRUE(settings.fail_fast);
    EXPECT_EQ(settings.timeout, 2'500 * millisecond);
    EXPECT_EQ(settings.connect_timeout, 250 * millisecond);
    EXPECT_EQ(settings.effective_connect_timeout(), 250 * millisecond);
    EXPECT_EQ(settings.username, "bob");
    EXPECT_EQ(settings.password, "p&w");
    EXPECT_EQ(settings.db, 4);
    EXPECT_EQ(settings.client_name, "till-1");
    EXPECT_EQ(settings.max_connections, 7U);
    EXPECT_EQ(settings.tls.ca_certs, "/ca.pem");
    EXPECT_EQ(settings.tls.ca_path, "/ca");
    EXPECT_EQ(settings.tls.certfile, "/me.pem");
    EXPECT_EQ(settings.tls.keyfile, "/me.key");
    EXPECT_FALSE(settings.tls.verify_peer);
    EXPECT_FALSE(settings.tls.check_hostname);
    EXPECT_EQ(parse("host?&&db=1&").db, 1);
}

TEST(options, urls_for_other_clients_are_accepted) {
    EXPECT_EQ(parse("valkey://host/2").redacted(), "redis://host:6379/2");
    EXPECT_EQ(parse("valkeys://bob:hunter2@host").redacted(), "rediss://bob:***@host:6379/0");
    const auto settings = parse(
        "rediss://host?socket_timeout=2.5&socket_connect_timeout=0.25&decode_responses=True&protocol=3&"
        "health_check_interval=30&socket_keepalive=True&socket_read_size=65536&retry_on_timeout=yes&"
        "retry_on_error=TimeoutError&legacy_responses=no&ssl_cert_reqs=CERT_NONE");
    EXPECT_EQ(settings.timeout, 2'500 * millisecond);
    EXPECT_EQ(settings.connect_timeout, 250 * millisecond);
    EXPECT_FALSE(settings.tls.verify_peer);
    EXPECT_TRUE(parse("rediss://host?ssl_cert_reqs=none&ssl_cert_reqs=CERT_REQUIRED").tls.verify_peer);
    const auto own =
        parse("redis://host?timeout=1&socket_timeout=2.5&connect_timeout=3&socket_connect_timeout=4");
    EXPECT_EQ(own.timeout, 1 * second) << "the own name takes precedence";
    EXPECT_EQ(own.connect_timeout, 3 * second);
}

TEST(options, error_names_the_invalid_part) {
    const std::pair<std::string_view, std::string_view> cases[] = {
        {"", "empty"},
        {"http://host", "scheme"},
        {"REDIS:/host", "port"},
        {"redis://host:port", "port"},
        {"redis://host:", "port"},
        {"redis://host:0", "port"},
        {"redis://host:65536", "port"},
        {"redis://host:-1", "port"},
        {"redis://::1", "port"},
        {"redis://host/x", "db"},
        {"redis://host/-1", "db"},
        {"redis://host/0/1", "db"},
        {"redis://host/1000001", "db"},
        {"redis://[::1", "]"},
        {"redis://[::1]6379", "]"},
        {"redis://ho st", "host"},
        {"redis://host%0A", "host"},
        {"redis://ho%zzst", "host"},
        {"redis://ho%2", "host"},
        {"redis://a%:b@host", "user name or password"},
        {"redis://a:b%4@host", "user name or password"},
        {"redis://host#1", "#"},
        {"unix://run/redis.sock", "absolute path"},
        {"unix://", "absolute path"},
        {"/run/redis.sock", "unix:///run/redis.sock"},
        {"unix:///a%z0", "path"},
        {"redis://host?timeout=0", "timeout"},
        {"redis://host?timeout=-1", "timeout"},
        {"redis://host?timeout=nan", "timeout"},
        {"redis://host?timeout=inf", "timeout"},
        {"redis://host?timeout=", "timeout"},
        {"redis://host?timeout", "timeout"},
        {"redis://host?timeout=5s", "timeout"},
        {"redis://host?timeout=%205", "timeout"},
        {"redis://host?timeout=2e6", "timeout"},
        {"redis://host?connect_timeout=soon", "connect_timeout"},
        {"redis://host?db=one", "db"},
        {"redis://host?max_connections=0", "max_connections"},
        {"redis://host?max_connections=10001", "max_connections"},
        {"redis://host?max_contenders=0", "max_contenders"},
        {"redis://host?max_contenders=1000001", "max_contenders"},
        {"redis://host?client_name=a%20b", "client_name"},
        {"redis://host?client_name=a%0ab", "client_name"},
        {"rediss://host?ssl_cert_reqs=optional", "ssl_cert_reqs"},
        {"rediss://host?ssl_check_hostname=maybe", "ssl_check_hostname"},
        {"redis://host?fail_fast=maybe", "fail_fast"},
        {"redis://host?db=%zz", "%25"},
        {"redis://host?colour=blue", "unknown option"},
        {"redis://host?socket_timeout=soon", "socket_timeout"},
        {"redis://host?protocol=%zz", "%25"},
        {"rediss://host?ssl_min_version=TLSv1_3", "unknown option"},
        {"rediss://host?ssl_cert_reqs=CERT_OPTIONAL", "ssl_cert_reqs"},
        {"redis://host?ssl_cert_reqs=CERT_NONE", "rediss://"},
    };
    for (const auto& [url, word] : cases) {
        const auto error = url_error(url);
        EXPECT_EQ(error.code, errc::configuration) << url;
        EXPECT_NE(error.message.find(word), std::string::npos) << url << ": " << error.message;
    }
}

TEST(options, error_for_a_connection_string_of_dotnet_contains_the_url) {
    const auto message = [](const char* text) { return parse_url(text).error().message; };
    EXPECT_TRUE(message("host:6380,password=x#y,ssl=True,abortConnect=False")
                    .ends_with("write it as a URL: rediss://:PASSWORD@host:6380"));
    EXPECT_TRUE(message("a.example,b.example:7000,Password=x?y").ends_with(": redis://:PASSWORD@a.example"));
    EXPECT_TRUE(message("redis://host:6380,ssl=true").ends_with(": rediss://:PASSWORD@host:6380"));
    EXPECT_TRUE(message("host,password=p@ss").ends_with(": redis://:PASSWORD@HOST:PORT"));
    EXPECT_EQ(parse_url("redis://:a,b=c@host")->server.password, "a,b=c");
    EXPECT_EQ(parse_url("redis+cluster://a,b?timeout=2")->server.servers.size(), 2U);
}

TEST(options, unix_path_has_a_maximum_length) {
    EXPECT_EQ(parse("unix:///" + std::string(102, 'x')).path.size(), 103U);
    EXPECT_NE(url_error("unix:///" + std::string(103, 'x')).message.find("103"), std::string::npos);
}

TEST(options, error_never_contains_the_password) {
    for (const auto* url : {"redis://bob:hunter2@host:bad",   "redis://bob:hunter2@host/x",
                            "redis://bob:hunter2%@host",      "http://bob:hunter2@host",
                            "redis://:hunter2@[::1",          "redis://bob:hunter2@ho st",
                            "redis://bob:hunter2#@host",      "redis://bob:hunter2/more@host",
                            "redis://bob:a/hunter2@host",     "redis://bob:a?hunter2@host",
                            "redis://bob:1?b=hunter2@host",   "redis://bob:1?hunter2=b@host",
                            "redis://bob:1?b&hunter2@host",   "redis://bob:1?hunter2@host",
                            "redis://bob:1?hunter2=%zz@host", "redis://host?password=hunter2%",
                            "redis://host:hunter2",           "unix://bob:a?hunter2@/run/x",
                            "unix://bob:hunter2@run",         "bob:hunter2@host:x",
                            "redis://bob:hunter2@host?db=x"}) {
        EXPECT_EQ(url_error(url).message.find("hunter2"), std::string::npos)
            << url << ": " << url_error(url).message;
    }
}

TEST(options, redacted_url_has_no_password) {
    EXPECT_EQ(parse("redis://bob:hunter2@host/1").redacted(), "redis://bob:***@host:6379/1");
    EXPECT_EQ(parse("redis://:hunter2@host").redacted(), "redis://:***@host:6379/0");
    EXPECT_EQ(parse("redis://hunter2@host").redacted(), "redis://***@host:6379/0");
    EXPECT_EQ(parse("rediss://host").redacted(), "rediss://host:6379/0");
    EXPECT_EQ(parse("unix://bob:hunter2@/run/x?db=2").redacted(), "unix://bob:***@/run/x?db=2");
    EXPECT_EQ(parse("unix:///run/x").redacted(), "unix:///run/x");
    EXPECT_EQ(parse("memory://till?password=hunter2").redacted(), "memory://till");
}

TEST(options, tls_options_require_a_tls_url) {
    for (const char* name : {"ssl_ca_certs", "ssl_ca_path", "ssl_certfile", "ssl_keyfile", "ssl_cert_reqs",
                             "ssl_check_hostname"}) {
        for (const char* url : {"redis://host", "host", "unix:///run/redis.sock"}) {
            options settings = parse(url);
            const auto set = set_option(settings, name, "true");
            ASSERT_FALSE(set.has_value()) << url << ' ' << name;
            EXPECT_NE(set.error().message.find(name), std::string::npos);
            EXPECT_NE(set.error().message.find("rediss://"), std::string::npos);
            EXPECT_EQ(url_error(std::string(url) + '?' + name + "=true").message, set.error().message);
        }
    }
    options memory_settings = parse("memory://till");
    EXPECT_TRUE(set_option(memory_settings, "ssl_ca_certs", "/ca.pem").has_value())
        << "accepts all options of a real server";
}

TEST(options, options_can_be_set_individually) {
    options settings = parse("rediss://host/1");
    EXPECT_TRUE(set_option(settings, "db", "2").has_value());
    EXPECT_TRUE(set_option(settings, "password", "a b%").has_value());
    EXPECT_TRUE(set_option(settings, "timeout", "1e-05").has_value()) << "as Python writes it";
    EXPECT_EQ(settings.db, 2);
    EXPECT_EQ(settings.password, "a b%") << "not percent-decoded";
    EXPECT_EQ(settings.timeout, 10 * microsecond);
    for (const auto* text : {"true", "True", "1", "yes"}) {
        settings.tls.check_hostname = false;
        EXPECT_TRUE(set_option(settings, "ssl_check_hostname", text).has_value());
        EXPECT_TRUE(settings.tls.check_hostname) << text;
    }
    EXPECT_EQ(set_option(settings, "host", "x").error().code, errc::configuration);
}

TEST(options, destination_contains_what_decides_where_requests_go) {
    const auto destination = parse("redis+sentinel://host:26379/one").destination();
    for (const char* url :
         {"redis+sentinel://host:26379/one?timeout=2", "redis+sentinel://host:26379/one?acks=1",
          "redis+sentinel://host:26379/one?acks=0", "redis+sentinel://host:26379/one?client_name=x",
          "redis+sentinel://host:26379/one?max_contenders=1000000"})
        EXPECT_TRUE(parse(url).destination() == destination) << url;
    for (const char* url : {"redis+sentinel://host:26379/two", "redis+sentinel://host:26380/one",
                            "redis+sentinel://host:26379/one/1", "redis+sentinel://bob:pw@host:26379/one"})
        EXPECT_FALSE(parse(url).destination() == destination) << url;
    EXPECT_FALSE(parse("redis://host?cluster=no").destination() == parse("redis://host").destination());
}

}  // namespace
}  // namespace redislock::wire
