// The commands of the handshake, and the interpretation of every reply.
#include "wire/handshake.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "reply_text.hpp"

namespace redislock::wire {
namespace {

// The commands of a handshake as text: "HELLO 3 | CLIENT INFO".
std::string commands_of(const options& settings, const handshake_request& request) {
    const auto handshake = make_handshake(settings, request);
    const std::string& bytes = handshake.bytes();
    std::string text;
    for (std::size_t at = 0; at < bytes.size();) {
        const bool begins = bytes[at] == '*';
        const std::size_t size = begins ? 0 : std::stoul(bytes.substr(at + 1));
        at = bytes.find("\r\n", at) + 2;
        if (begins) {
            if (!text.empty()) text += " | ";
            continue;
        }
        if (!text.empty() && text.back() != ' ') text += ' ';
        text += bytes.substr(at, size);
        at += size + 2;
    }
    return text;
}

options with_credentials(std::string username, std::string password) {
    options settings;
    settings.username = std::move(username);
    settings.password = std::move(password);
    return settings;
}

handshake_request resp2_request() {
    handshake_request request;
    request.resp3 = false;
    return request;
}

handshake_request exclusive_request() {
    handshake_request request;
    request.exclusive = true;
    return request;
}

reply hello(std::int64_t id) {
    return list({bulk("server"), bulk("redis"), bulk("id"), number(id), bulk("proto"), number(3)});
}

reply info(const std::string& address = "127.0.0.1:5000") {
    return bulk("id=7 addr=" + address + " laddr=10.0.0.1:6379 fd=8 name= db=0");
}

reply no_permission(const std::string& command) {
    return error_reply("NOPERM User bob has no permissions to run the '" + command + "' command");
}

result<handshake_result> read_replies(const options& settings, const handshake_request& request,
                                      std::vector<reply> replies) {
    EXPECT_EQ(make_handshake(settings, request).count(), replies.size());
    return read_handshake(settings, request, replies);
}

TEST(handshake, minimal_handshake_is_hello_and_client_info) {
    const auto handshake = make_handshake({}, {});
    EXPECT_EQ(handshake.bytes(),
              "*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n"
              "*2\r\n$6\r\nCLIENT\r\n$4\r\nINFO\r\n");
    EXPECT_EQ(handshake.count(), 2U);
}

TEST(handshake, hello_contains_the_credentials) {
    EXPECT_EQ(commands_of(with_credentials("", "pw"), {}), "HELLO 3 AUTH default pw | CLIENT INFO");
    EXPECT_EQ(commands_of(with_credentials("bob", "pw"), {}), "HELLO 3 AUTH bob pw | CLIENT INFO");
}

TEST(handshake, user_name_is_sent_even_without_a_password) {
    const std::string info = "*2\r\n$6\r\nCLIENT\r\n$4\r\nINFO\r\n";
    const auto handshake = make_handshake(with_credentials("bob", ""), {});
    EXPECT_EQ(handshake.bytes(),
              "*5\r\n$5\r\nHELLO\r\n$1\r\n3\r\n$4\r\nAUTH\r\n$3\r\nbob\r\n$0\r\n\r\n" + info);
    const auto older = make_handshake(with_credentials("bob", ""), resp2_request());
    EXPECT_EQ(older.bytes(),
              "*3\r\n$4\r\nAUTH\r\n$3\r\nbob\r\n$0\r\n\r\n*2\r\n$6\r\nCLIENT\r\n$2\r\nID\r\n" + info);
    EXPECT_EQ(older.count(), 3U);
}

TEST(handshake, all_options_are_sent_in_one_batch) {
    options settings = with_credentials("bob", "pw");
    settings.client_name = "till";
    settings.db = 3;
    handshake_request request = exclusive_request();
    request.lost = {{7, "127.0.0.1:5000"}, {8, ""}};
    EXPECT_EQ(commands_of(settings, request),
              "HELLO 3 AUTH bob pw | CLIENT INFO | CLIENT SETNAME till | SELECT 3 | "
              "CLIENT KILL ID 7 ADDR 127.0.0.1:5000 | CLIENT KILL ID 8 | MULTI | EXEC");
}

// Servers before 7.2 do not know it, and an ACL may forbid it.
TEST(handshake, library_is_named_and_a_refusal_ignored) {
    options settings;
    settings.library_version = "1.2";
    EXPECT_EQ(commands_of(settings, {}),
              "HELLO 3 | CLIENT INFO | CLIENT SETINFO LIB-NAME redislock | "
              "CLIENT SETINFO LIB-VER 1.2");
    const auto refusal = no_permission("client|setinfo");
    EXPECT_EQ(read_replies(settings, {}, {hello(42), info(), refusal, refusal})->client_id, 42);
}

TEST(handshake, eviction_is_checked_in_the_same_batch) {
    handshake_request request;
    request.checks_eviction = true;
    EXPECT_EQ(commands_of({}, request), "HELLO 3 | CLIENT INFO | INFO memory");
}

TEST(handshake, resp2_handshake_uses_auth_and_client_id) {
    EXPECT_EQ(commands_of({}, resp2_request()), "CLIENT ID | CLIENT INFO");
    EXPECT_EQ(commands_of(with_credentials("", "pw"), resp2_request()), "AUTH pw | CLIENT ID | CLIENT INFO");
    options settings = with_credentials("bob", "pw");
    settings.client_name = "till";
    settings.db = 1;
    handshake_request request = resp2_request();
    request.exclusive = true;
    EXPECT_EQ(commands_of(settings, request),
              "AUTH bob pw | CLIENT ID | CLIENT INFO | CLIENT SETNAME till | SELECT 1 | MULTI | EXEC");
}

TEST(handshake, client_id_is_read_from_hello_or_client_id) {
    const auto resp3_result = read_replies({}, {}, {hello(42), info()});
    ASSERT_TRUE(resp3_result.has_value());
    EXPECT_EQ(resp3_result->client_id, 42);
    const auto unknown_command = error_reply("ERR unknown command 'CLIENT'");
    EXPECT_FALSE(resp3_result->downgrade || resp3_result->kill_refused);
    EXPECT_EQ(read_replies({}, resp2_request(), {number(9), info()})->client_id, 9);
    EXPECT_EQ(read_replies({}, {}, {list({bulk("proto"), number(3)}), info()})->client_id, 0)
        << "the reply has no id";
    EXPECT_EQ(read_replies({}, resp2_request(), {unknown_command, unknown_command})->client_id, 0);
}

// With NAT or a proxy it differs from the client's own address.
TEST(handshake, address_is_read_from_client_info) {
    for (const auto* address : {"192.0.2.7:40123", "[2001:db8::1]:40123", "/run/with space/redis.sock:0"})
        EXPECT_EQ(read_replies({}, {}, {hello(1), info(address)})->address, address);
    EXPECT_EQ(read_replies({}, {}, {hello(1), bulk("id=7 addr=10.0.0.2:1")})->address, "10.0.0.2:1");
    for (const auto& client_info :
         {error_reply("ERR Unknown subcommand"), no_permission("client|info"), number(1), nil(), bulk(""),
          bulk("id=7 laddr=10.0.0.1:6379"), info(std::string(100'000, 'x'))}) {
        const auto result = read_replies({}, {}, {hello(1), client_info});
        ASSERT_TRUE(result.has_value());
        EXPECT_EQ(result->address, "");
    }
}

TEST(handshake, downgrades_if_hello_is_unsupported) {
    for (const auto* words :
         {"ERR unknown command 'HELLO'", "ERR unknown command `HELLO`, with args beginning with: `3`",
          "NOPROTO unsupported protocol version", "NOPROTO sorry, this protocol version is not supported"}) {
        const auto result = read_replies({}, {}, {error_reply(words), info()});
        ASSERT_TRUE(result.has_value()) << words;
        EXPECT_TRUE(result->downgrade) << words;
    }
    // The replies after HELLO are errors, too, and are ignored.
    options settings = with_credentials("bob", "pw");
    settings.db = 1;
    EXPECT_TRUE(read_replies(settings, {},
                             {error_reply("ERR unknown command 'HELLO'"),
                              error_reply("NOAUTH Authentication required."),
                              error_reply("NOAUTH Authentication required.")})
                    ->downgrade);
}

TEST(handshake, wrong_password_is_an_authentication_error_on_every_server) {
    for (const auto* words :
         {"WRONGPASS invalid username-password pair or user is disabled.",
          "NOAUTH HELLO must be called with the client already authenticated", "ERR invalid password",
          "ERR AUTH <password> called without any password configured for the default user."}) {
        const auto resp3_result =
            read_replies(with_credentials("bob", "hunter2"), {}, {error_reply(words), error_reply(words)});
        ASSERT_FALSE(resp3_result.has_value()) << words;
        EXPECT_EQ(resp3_result.error().code, errc::authentication) << words;
        EXPECT_EQ(resp3_result.error().message.find("hunter2"), std::string::npos);
        EXPECT_NE(resp3_result.error().message.find("password="), std::string::npos)
            << "names the option to set";
        const auto resp2_result = read_replies(with_credentials("", "hunter2"), resp2_request(),
                                               {error_reply(words), number(1), info()});
        ASSERT_FALSE(resp2_result.has_value()) << words;
        EXPECT_EQ(resp2_result.error().code, errc::authentication) << words;
    }
    const auto without_password =
        read_replies({}, resp2_request(), {error_reply("NOAUTH Authentication required."), info()});
    ASSERT_FALSE(without_password.has_value());
    EXPECT_EQ(without_password.error().code, errc::authentication);
}

TEST(handshake, invalid_db_is_a_configuration_error) {
    options settings;
    settings.db = 99;
    const auto result =
        read_replies(settings, {}, {hello(1), info(), error_reply("ERR DB index is out of range")});
    ASSERT_FALSE(result.has_value());
    EXPECT_EQ(result.error().code, errc::configuration);
    EXPECT_NE(result.error().message.find("db=99"), std::string::npos);
}

TEST(handshake, temporary_error_of_select_is_not_a_configuration_error) {
    options settings;
    settings.db = 1;
    const auto busy = error_reply("BUSY Redis is busy running a script.");
    const auto result = read_replies(settings, {}, {hello(1), info(), busy});
    ASSERT_FALSE(result.has_value());
    EXPECT_NE(result.error().code, errc::configuration);
    EXPECT_NE(result.error().message.find("busy running a script"), std::string::npos);
}

TEST(handshake, refusal_contains_the_text_of_the_server) {
    for (const auto* words : {"ERR max number of clients reached", "DENIED Redis is in protected mode",
                              "LOADING Redis is loading the dataset in memory"}) {
        const auto refusal = to_refusal(error_reply(words), {});
        EXPECT_EQ(refusal.code, errc::connection_failed) << words;
        EXPECT_EQ(refusal.message, "redis://localhost:6379/0 refused the connection: " + std::string(words));
    }
    const auto wrong_password = to_refusal(error_reply("WRONGPASS invalid password"), {});
    EXPECT_EQ(wrong_password.code, errc::authentication);
}

TEST(handshake, error_names_the_command_that_the_acl_forbids) {
    const auto no_hello = read_replies({}, {}, {no_permission("hello"), info()});
    ASSERT_FALSE(no_hello.has_value());
    EXPECT_EQ(no_hello.error().code, errc::no_permission);
    EXPECT_NE(no_hello.error().message.find("HELLO"), std::string::npos);
}

TEST(handshake, refused_name_is_not_an_error) {
    options named;
    named.client_name = "till";
    const auto no_name = read_replies(named, {}, {hello(1), info(), no_permission("client|setname")});
    ASSERT_TRUE(no_name.has_value());
    EXPECT_TRUE(no_name->name_refused);
}

// If MULTI were forbidden, the following commands would run immediately, without a transaction.
TEST(handshake, exclusive_preconditions_permission_for_transactions) {
    EXPECT_TRUE(read_replies({}, exclusive_request(), {hello(1), info(), simple(), list({})}).has_value());
    const auto no_multi =
        read_replies({}, exclusive_request(),
                     {hello(1), info(), no_permission("multi"), error_reply("ERR EXEC without MULTI")});
    ASSERT_FALSE(no_multi.has_value());
    EXPECT_EQ(no_multi.error().code, errc::no_permission);
    EXPECT_NE(no_multi.error().message.find("MULTI"), std::string::npos);
    const auto no_exec =
        read_replies({}, exclusive_request(), {hello(1), info(), simple(), no_permission("exec")});
    ASSERT_FALSE(no_exec.has_value());
    EXPECT_EQ(no_exec.error().code, errc::no_permission);
}

TEST(handshake, failed_client_kill_is_not_an_error) {
    handshake_request request;
    request.lost = {{7, ""}, {8, ""}};
    const auto killed =
        read_replies({}, request, {hello(1), info(), error_reply("ERR No such client"), number(1)});
    ASSERT_TRUE(killed.has_value());
    EXPECT_FALSE(killed->kill_refused);
    const auto forbidden =
        read_replies({}, request, {hello(1), info(), no_permission("client|kill"), number(1)});
    ASSERT_TRUE(forbidden.has_value());
    EXPECT_TRUE(forbidden->kill_refused);
    EXPECT_EQ(forbidden->client_id, 1);
}

// Otherwise a late request of the lost connection could still run.
TEST(handshake, fails_if_the_server_is_too_busy_to_kill_a_lost_connection) {
    handshake_request request;
    request.lost = {{7, ""}};
    const auto busy = error_reply("BUSY Redis is busy running a script.");
    EXPECT_FALSE(read_replies({}, request, {hello(1), info(), busy}).has_value());
}

TEST(handshake, other_errors_contain_the_text_of_the_server) {
    const auto loading =
        read_replies({}, {}, {error_reply("LOADING Redis is loading the dataset in memory"), info()});
    ASSERT_FALSE(loading.has_value());
    EXPECT_EQ(loading.error().code, errc::server_refused);
    EXPECT_NE(loading.error().message.find("loading the dataset"), std::string::npos);
}

TEST(handshake, repeated_password_is_hidden) {
    EXPECT_EQ(without_password("WRONGPASS 'abc' is wrong", {"", "abc"}), "WRONGPASS ***");
    EXPECT_EQ(without_password("ERR bad: long secr...", {"", "long\nsecret"}), "ERR ***");
    EXPECT_EQ(without_password("SECRET1 is wrong", {"", "SECRET1"}), "***");
    for (const char* password : {"", "x", "secret"})
        EXPECT_EQ(without_password("ERR max number of clients", {"", password}), "ERR max number of clients");
}

}  // namespace
}  // namespace redislock::wire
