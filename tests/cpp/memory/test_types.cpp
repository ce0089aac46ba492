// Hashes and sorted sets on memory://.
#include <gtest/gtest.h>

#include "memory_fixture.hpp"
#include "types/amount.hpp"

namespace redislock::memory {
namespace {

class memory_types : public ::testing::Test {
public:
    std::shared_ptr<memory::server> server = make_test_server();
    test_client c{server};
};

TEST_F(memory_types, hash_commands_reply_like_redis) {
    EXPECT_EQ(c("HSET", "h", "a", 1, "b", 2), "2");
    EXPECT_EQ(c("HSET", "h", "a", 3, "c", 4), "1");
    EXPECT_EQ(c("HSET", "h", "a"), "-ERR wrong number of arguments for 'hset' command");
    EXPECT_EQ(c("HMGET", "h", "a", "x", "c"), "['3', nil, '4']");
    EXPECT_EQ(c("HGET", "h", "b"), "'2'");
    EXPECT_EQ(c("TYPE", "h"), "hash");
    EXPECT_EQ(c("GET", "h"), wrong_type_reply);
    EXPECT_EQ(c("LPUSH", "h", "x"), wrong_type_reply);
    EXPECT_EQ(c("HDEL", "h", "a", "b", "x"), "2");
    EXPECT_EQ(c("HMGET", "h", "a", "b", "c"), "[nil, nil, '4']");
    EXPECT_EQ(c("HDEL", "h", "c"), "1");
    EXPECT_EQ(c("EXISTS", "h"), "0");
    EXPECT_EQ(c("SET", "t", "x"), "OK");
    EXPECT_EQ(c("HSET", "t", "a", 1), wrong_type_reply);
}

TEST_F(memory_types, sorted_set_commands_reply_like_redis) {
    EXPECT_EQ(c("ZADD", "z", 2, "b", 1, "a", 2, "c", "1.5", "d"), "4");
    EXPECT_EQ(c("ZRANGE", "z", 0, -1), "['a', 'd', 'b', 'c']");
    EXPECT_EQ(c("ZADD", "z", "XX", 5, "a"), "0");
    EXPECT_EQ(c("ZADD", "z", "NX", 9, "a"), "0");
    EXPECT_EQ(c("ZADD", "z", "XX", 9, "new"), "0");
    EXPECT_EQ(c("ZSCORE", "z", "d"), "'1.5'");
    EXPECT_EQ(c("ZRANK", "z", "a"), "3");
    EXPECT_EQ(c("ZRANGEBYSCORE", "z", "(1.5", "+inf", "LIMIT", 1, 1), "['c']");
    EXPECT_EQ(c("ZRANGEBYSCORE", "z", 2, 2, "WITHSCORES"), "[['b', '2'], ['c', '2']]");
    EXPECT_EQ(c("EVAL", "return redis.call('zrange', 'z', 0, 0, 'withscores')", 0), "['d', '1.5']");
    EXPECT_EQ(c("ZCOUNT", "z", 2, "(5"), "2");
    EXPECT_EQ(c("ZREM", "z", "d"), "1");
    EXPECT_EQ(c("ZREMRANGEBYSCORE", "z", "-inf", 2), "2");
    EXPECT_EQ(c("TYPE", "z"), "zset");
    EXPECT_EQ(c("ZREM", "z", "a", "x"), "1");
    EXPECT_EQ(c("EXISTS", "z"), "0");
    EXPECT_EQ(c("ZADD", "z", "x", "a"), "-ERR value is not a valid float");
    EXPECT_EQ(c("ZADD", "z", "inf", "a"), "1");
    EXPECT_EQ(c("ZRANGEBYSCORE", "z", "x", 1), "-ERR min or max is not a float");
}

TEST_F(memory_types, hashes_and_sorted_sets_expire_and_notify_watchers) {
    for (const char* change : {"HSET", "ZADD"}) {
        EXPECT_EQ(c("WATCH", "k"), "OK");
        EXPECT_EQ(test_client(server)(change, "k", 1, "m"), "1");
        EXPECT_EQ(c("MULTI"), "OK");
        EXPECT_EQ(c("EXEC"), "nil");
        EXPECT_EQ(c("PEXPIRE", "k", 10), "1");
        advance(10 * millisecond);
        EXPECT_EQ(c("EXISTS", "k"), "0");
    }
}

TEST_F(memory_types, expiry_can_be_read) {
    EXPECT_EQ(c("SET", "k", "v"), "OK");
    EXPECT_EQ(c("PEXPIREAT", "k", 1735689600112), "1");  // `new_year` + 100 ms
    EXPECT_EQ(c("PEXPIRETIME", "k"), "1735689600112");
    EXPECT_EQ(c("PTTL", "k"), "100");
    EXPECT_EQ(c("PEXPIREAT", "k", 253402300799000), "1");  // in the year 9999
    EXPECT_EQ(c("PEXPIRETIME", "k"), "253402300799000");
    EXPECT_EQ(c("PTTL", "k"), "251666611198988");
    EXPECT_EQ(c("PEXPIREAT", "k", max_amount), "1");
    EXPECT_GT(std::stoll(c("PEXPIRETIME", "k")), 253402300799000);
}

}  // namespace
}  // namespace redislock::memory
