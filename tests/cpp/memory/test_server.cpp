// The commands of the memory:// server, with the replies of Redis.
#include <gtest/gtest.h>

#include <thread>

#include "accounts/scripts.hpp"
#include "memory_fixture.hpp"

namespace redislock::memory {
namespace {

constexpr const char* not_an_integer = "-ERR value is not an integer or out of range";

class memory_server : public ::testing::Test {
public:
    std::shared_ptr<memory::server> server = make_test_server();
    test_client c{server};
};

TEST_F(memory_server, replies_to_ping_and_echo) {
    EXPECT_EQ(c("PING"), "PONG");
    EXPECT_EQ(c("ping"), "PONG");
    EXPECT_EQ(c("PING", "a", "b"), "-ERR wrong number of arguments for 'ping' command");
    EXPECT_EQ(c("ECHO", "hello"), "'hello'");
}

TEST_F(memory_server, rejects_unknown_commands_and_wrong_arity) {
    EXPECT_EQ(c("FROBNICATE", "a", "b"),
              "-ERR unknown command 'FROBNICATE', with args beginning with: 'a' 'b' ");
    EXPECT_EQ(c("GET"), "-ERR wrong number of arguments for 'get' command");
    EXPECT_EQ(c("LPUSH", "k"), "-ERR wrong number of arguments for 'lpush' command");
    EXPECT_EQ(c("A_NAME_LONGER_THAN_ANY"),
              "-ERR unknown command 'A_NAME_LONGER_THAN_ANY', with args beginning with: ");
}

TEST_F(memory_server, rejects_malformed_requests) {
    for (const char* bytes : {"PING\r\n", "*0\r\n", "*1\r\n$4\r\nPI", "*1\r\n$4\r\nPINGxx", "*1\r\n$-1\r\n",
                              "*x\r\n", "*1\r\n$99999999999999999999\r\n", "*1", "*1\r\n"}) {
        const auto replies = c.send(bytes);
        ASSERT_EQ(replies.size(), 1U) << bytes;
        EXPECT_TRUE(replies[0].failed_with("ERR")) << bytes;
    }
    EXPECT_EQ(c("PING"), "PONG");
}

TEST_F(memory_server, replies_to_a_pipeline_in_order) {
    wire::commands request;
    request.add("SET", "k", 1).add("GETT").add("INCRBY", "k", 2).add("GET", "k");
    const auto replies = c.send(request.bytes());
    ASSERT_EQ(replies.size(), 4U);
    EXPECT_EQ(show(replies[0]), "OK");
    EXPECT_TRUE(replies[1].is_failure());
    EXPECT_EQ(show(replies[2]), "3");
    EXPECT_EQ(show(replies[3]), "'3'");
}

TEST_F(memory_server, get_returns_what_set_stored) {
    EXPECT_EQ(c("GET", "k"), "nil");
    EXPECT_EQ(c("SET", "k", "v"), "OK");
    EXPECT_EQ(c("GET", "k"), "'v'");
    EXPECT_EQ(c("SET", "k", "w", "NX"), "nil");
    EXPECT_EQ(c("SET", "k", "w", "xx"), "OK");
    EXPECT_EQ(c("GET", "k"), "'w'");
    EXPECT_EQ(c("SET", "other", "w", "XX"), "nil");
    EXPECT_EQ(c("SET", "other", "w", "NX"), "OK");
    const std::string binary("a\r\n\0b", 5);
    EXPECT_EQ(c("SET", binary, binary), "OK");
    EXPECT_EQ(c("GET", binary), "'" + binary + "'");
    EXPECT_EQ(c("LPUSH", "list", "x"), "1");
    EXPECT_EQ(c("GET", "list"), wrong_type_reply);
    EXPECT_EQ(c("SET", "list", "x"), "OK");
    EXPECT_EQ(c("TYPE", "list"), "string");
}

TEST_F(memory_server, set_rejects_invalid_options) {
    EXPECT_EQ(c("SET", "k", "v", "NX", "XX"), "-ERR syntax error");
    EXPECT_EQ(c("SET", "k", "v", "PX"), "-ERR syntax error");
    EXPECT_EQ(c("SET", "k", "v", "SOON"), "-ERR syntax error");
    EXPECT_EQ(c("SET", "k", "v", "PX", "x"), not_an_integer);
    EXPECT_EQ(c("SET", "k", "v", "PX", 0), "-ERR invalid expire time in 'set' command");
    EXPECT_EQ(c("SET", "k", "v", "PX", -1), "-ERR invalid expire time in 'set' command");
    EXPECT_EQ(c("EXISTS", "k"), "0");
}

TEST_F(memory_server, keys_expire) {
    EXPECT_EQ(c("PTTL", "k"), "-2");
    EXPECT_EQ(c("SET", "k", "v", "PX", 1500), "OK");
    EXPECT_EQ(c("PTTL", "k"), "1500");
    advance(1499 * millisecond);
    EXPECT_EQ(c("PTTL", "k"), "1");
    EXPECT_EQ(c("GET", "k"), "'v'");
    advance(1 * millisecond);
    EXPECT_EQ(c("GET", "k"), "nil");
    EXPECT_EQ(c("PTTL", "k"), "-2");
    EXPECT_EQ(c("SET", "k", "w", "NX", "PX", 1000), "OK");
    EXPECT_EQ(c("INCRBY", "n", 5), "5");
    EXPECT_EQ(c("PTTL", "n"), "-1");
    EXPECT_EQ(c("PTTL", "k"), "1000");
    EXPECT_EQ(c("SET", "k", "w"), "OK");
    EXPECT_EQ(c("PTTL", "k"), "-1");
}

TEST_F(memory_server, expiry_can_be_changed) {
    EXPECT_EQ(c("PEXPIRE", "k", 10), "0");
    EXPECT_EQ(c("SET", "k", 5), "OK");
    EXPECT_EQ(c("PEXPIRE", "k", 10), "1");
    EXPECT_EQ(c("PEXPIRE", "k", "x"), not_an_integer);
    EXPECT_EQ(c("PEXPIRE", "k", max_amount), "-ERR invalid expire time in 'pexpire' command");
    EXPECT_EQ(c("INCRBY", "k", 1), "6");
    EXPECT_EQ(c("PTTL", "k"), "10");
    EXPECT_EQ(c("PERSIST", "k"), "1");
    EXPECT_EQ(c("PERSIST", "k"), "0");
    EXPECT_EQ(c("PTTL", "k"), "-1");
    EXPECT_EQ(c("PEXPIRE", "k", 2000), "1");
    EXPECT_EQ(c("PTTL", "k"), "2000");
    EXPECT_EQ(c("PEXPIRE", "k", -max_amount - 1), "1");
    EXPECT_EQ(c("EXISTS", "k"), "0");
    EXPECT_EQ(c("LPUSH", "l", "a"), "1");
    EXPECT_EQ(c("PEXPIRE", "l", 5), "1");
    advance(5 * millisecond);
    EXPECT_EQ(c("LLEN", "l"), "0");
    EXPECT_EQ(c("SET", "k", "v", "PX", max_amount), "-ERR invalid expire time in 'set' command");
    EXPECT_EQ(c("SET", "k", "v", "PX", max_amount / 2), "OK");
    advance(1'000'000 * second);
    EXPECT_EQ(c("GET", "k"), "'v'");
}

TEST_F(memory_server, expired_keys_are_deleted_without_being_read) {
    for (int i = 0; i < 10'000; ++i) {
        c("SET", "record:" + std::to_string(i), "x", "PX", 1000);
        advance(1 * millisecond);
    }
    const int kept = std::stoi(c("DBSIZE"));
    EXPECT_GE(kept, 1000);  // not expired yet
    EXPECT_LT(kept, 4000);  // of 10,000
}

TEST_F(memory_server, increments_and_decrements) {
    EXPECT_EQ(c("DECRBY", "n", 7), "-7");
    EXPECT_EQ(c("GET", "n"), "'-7'");
    EXPECT_EQ(c("INCRBY", "n", "1.5"), not_an_integer);
    EXPECT_EQ(c("INCRBY", "n", "007"), not_an_integer);
    EXPECT_EQ(c("INCRBY", "n", "9223372036854775808"), not_an_integer);
    EXPECT_EQ(c("DECRBY", "n", "-9223372036854775808"), "-ERR decrement would overflow");
    EXPECT_EQ(c("SET", "n", "9223372036854775807"), "OK");
    EXPECT_EQ(c("INCRBY", "n", 1), "-ERR increment or decrement would overflow");
    EXPECT_EQ(c("GET", "n"), "'9223372036854775807'");
    for (const char* text : {"007", "+1", " 1", "1 ", "-0", "", "1e3", "99999999999999999999"}) {
        EXPECT_EQ(c("SET", "n", text), "OK");
        EXPECT_EQ(c("INCRBY", "n", 1), not_an_integer) << text;
    }
    EXPECT_EQ(c("LPUSH", "list", "x"), "1");
    EXPECT_EQ(c("DECRBY", "list", 1), wrong_type_reply);
}

TEST_F(memory_server, list_commands_reply_like_redis) {
    EXPECT_EQ(c("LLEN", "l"), "0");
    EXPECT_EQ(c("LRANGE", "l", 0, -1), "[]");
    EXPECT_EQ(c("LTRIM", "l", 0, 1), "OK");
    EXPECT_EQ(c("LPUSH", "l", "f", "e"), "2");
    EXPECT_EQ(c("LPUSH", "l", "d", "c", "b", "a"), "6");
    EXPECT_EQ(c("LRANGE", "l", 0, -1), "['a', 'b', 'c', 'd', 'e', 'f']");
    EXPECT_EQ(c("LRANGE", "l", -2, 100), "['e', 'f']");
    EXPECT_EQ(c("LRANGE", "l", -100, 0), "['a']");
    EXPECT_EQ(c("LRANGE", "l", 4, 2), "[]");
    EXPECT_EQ(c("LRANGE", "l", "x", 2), not_an_integer);
    EXPECT_EQ(c("LTRIM", "l", 1, -2), "OK");
    EXPECT_EQ(c("LRANGE", "l", 0, -1), "['b', 'c', 'd', 'e']");
    EXPECT_EQ(c("TYPE", "l"), "list");
    EXPECT_EQ(c("LTRIM", "l", 5, 9), "OK");
    EXPECT_EQ(c("EXISTS", "l"), "0");
    EXPECT_EQ(c("SET", "t", "x"), "OK");
    EXPECT_EQ(c("LPUSH", "t", "x"), wrong_type_reply);
    for (const char* command : {"LRANGE", "LTRIM"}) EXPECT_EQ(c(command, "t", 0, 1), wrong_type_reply);
    EXPECT_EQ(c("LLEN", "t"), wrong_type_reply);
}

TEST_F(memory_server, trimmed_list_stays_in_order) {
    for (int i = 0; i < 1000; ++i) {
        c("LPUSH", "l", i);
        c("LTRIM", "l", 0, 4);
    }
    EXPECT_EQ(c("LRANGE", "l", 0, -1), "['999', '998', '997', '996', '995']");
    for (int i = 0; i < 100; ++i) c("LPUSH", "l", i);
    EXPECT_EQ(c("LRANGE", "l", -6, -1), "['0', '999', '998', '997', '996', '995']");
    EXPECT_EQ(c("LRANGE", "l", 0, 0), "['99']");
    EXPECT_EQ(c("LTRIM", "l", 98, 101), "OK");
    EXPECT_EQ(c("LRANGE", "l", 0, -1), "['1', '0', '999', '998']");
}

TEST_F(memory_server, deletes_keys) {
    EXPECT_EQ(c("SET", "a", 1), "OK");
    EXPECT_EQ(c("LPUSH", "b", 1), "1");
    EXPECT_EQ(c("EXISTS", "a", "b", "c", "a"), "3");
    EXPECT_EQ(c("DEL", "a", "b", "c"), "2");
    EXPECT_EQ(c("SET", "a", 1), "OK");
    EXPECT_EQ(c("DEL", "a", "a"), "1");
    EXPECT_EQ(c("TYPE", "a"), "none");
    EXPECT_EQ(c("DBSIZE"), "0");
}

TEST_F(memory_server, scan_filters_keys) {
    EXPECT_EQ(c("SCAN", 0), "['0', []]");
    c("SET", "p:{1}:balance", 1);
    c("LPUSH", "p:{1}:history", 1);
    c("SET", "q", 1);
    EXPECT_EQ(c("SCAN", 0, "MATCH", "p:*balance", "COUNT", 1000), "['0', ['p:{1}:balance']]");
    EXPECT_EQ(c("SCAN", 0, "MATCH", "?"), "['0', ['q']]");
    EXPECT_EQ(c("SCAN", 0, "MATCH", "\\q"), "['0', ['q']]");
    EXPECT_EQ(c("SCAN", "x"), "-ERR invalid cursor");
    EXPECT_EQ(c("SCAN", 0, "COUNT", 0), "-ERR syntax error");
    EXPECT_EQ(c("SCAN", 0, "MATCH"), "-ERR syntax error");
}

TEST_F(memory_server, time_returns_the_wall_clock) {
    EXPECT_EQ(c("TIME"), "['1735689600', '12345']");
    advance(1 * second);
    EXPECT_EQ(c("TIME"), "['1735689601', '12345']");
}

TEST_F(memory_server, replies_to_info_config_and_client) {
    const std::string info = c("INFO");
    EXPECT_NE(info.find("server_name:memory\r\n"), std::string::npos);
    EXPECT_NE(info.find("role:master\r\n"), std::string::npos);
    EXPECT_EQ(c("CONFIG", "GET", "save"), "['save', '']");
    EXPECT_EQ(c("CONFIG", "GET", "maxmemory-policy"), "['maxmemory-policy', 'noeviction']");
    EXPECT_EQ(c("CONFIG", "GET", "nonsense"), "[]");
    EXPECT_EQ(c("CONFIG", "SET", "save", ""), "-ERR unknown subcommand 'SET'. Try CONFIG HELP.");
    EXPECT_EQ(c("CLIENT", "ID"), "1");
    EXPECT_EQ(test_client(server)("CLIENT", "ID"), "2");
    EXPECT_EQ(c("CLIENT", "KILL", "ID", 77), "0");
}

TEST_F(memory_server, evalsha_runs_loaded_scripts) {
    const auto& init = accounts::scripts::init;
    const auto run_init = [&](const char* command, std::string_view script, int balance) {
        return c(command, script, 4, "b", "h", "r", "absent", "init", "ann", balance, 0, 10, "", 0, "", "",
                 "replaces=yes");
    };
    EXPECT_EQ(run_init("EVAL", init.body, 9), "'status=ok balances=9 created=yes'");
    EXPECT_EQ(run_init("EVALSHA", init.sha1, 10), "'status=ok balances=10'");
    EXPECT_EQ(c("SCRIPT", "FLUSH"), "OK");
    EXPECT_EQ(run_init("EVALSHA", init.sha1, 10), "-NOSCRIPT No matching script. Please use EVAL.");
    EXPECT_EQ(run_init("EVAL", init.body, 11), "'status=ok balances=11'");
    EXPECT_EQ(run_init("EVALSHA", init.sha1, 12), "'status=ok balances=12'");
    EXPECT_EQ(c("EVAL", "return 1", 0), "1");
    EXPECT_EQ(c("EVALSHA", init.sha1, -1, "b"), "-ERR Number of keys can't be negative");
    EXPECT_EQ(c("EVALSHA", init.sha1, 3, "b"), "-ERR Number of keys can't be greater than number of args");
    EXPECT_EQ(c("EVALSHA", init.sha1, "x", "b"), not_an_integer);
    EXPECT_EQ(c("EVALSHA", init.sha1, 1, "b").substr(0, 4), "-ERR");
}

TEST(memory_registry, same_name_returns_same_server) {
    EXPECT_EQ(server::named("test-registry"), server::named("test-registry"));
    EXPECT_NE(server::named("test-registry"), server::named("test-registry-2"));
    EXPECT_NE(server::named(""), server::named(""));
}

TEST(memory_registry, server_is_thread_safe) {
    const auto server = server::named("");
    std::vector<std::thread> threads;
    threads.reserve(4);
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([server] {
            test_client client(server);
            for (int n = 0; n < 1000; ++n) client("INCRBY", "n", 1);
        });
    }
    for (auto& each : threads) each.join();
    EXPECT_EQ(test_client(server)("GET", "n"), "'4000'");
}

}  // namespace
}  // namespace redislock::memory
