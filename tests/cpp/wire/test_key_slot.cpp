// The keys of commands, and the hash slot to which they belong.
#include "wire/key_slot.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "types/hash_slot.hpp"

namespace redislock::wire {
namespace {

TEST(key_slot, first_key_of_each_command_is_found) {
    const std::vector<std::string> keys{"{a}1", "{a}2"};
    EXPECT_EQ(first_key(commands().add("GET", "k")), "k");
    EXPECT_EQ(first_key(commands().add("SET", "k", "v", "PX", 10)), "k");
    EXPECT_EQ(first_key(commands().add("EVALSHA", "sha", 2, keys, "argument")), "{a}1");
    EXPECT_EQ(first_key(commands().add("EVAL", "return 1", 0)), "");
    EXPECT_EQ(first_key(commands().add("EVAL", "return 1", 0).add("GET", "k")), "k");
    EXPECT_EQ(first_key(commands().add("UNWATCH").add("WATCH", "k").add("GET", "other")), "k");
    EXPECT_EQ(first_key(commands().add("MULTI").add("INCRBY", "k", 1).add("EXEC")), "k");
    for (const auto* name : {"PING", "INFO", "TIME", "EXEC"}) EXPECT_EQ(first_key(commands().add(name)), "");
    EXPECT_EQ(first_key(commands()), "");
    EXPECT_EQ(first_key(commands().add("SCAN", "0", "MATCH", "*")), "");
    EXPECT_EQ(first_key(commands().add("GET", "a\r\n$1\r\nb")), "a\r\n$1\r\nb");
}

TEST(key_slot, keys_must_be_in_one_slot) {
    const auto slot = key_slot(commands().add("EVALSHA", "sha", 2, std::vector<std::string>{"{a}1", "a"}));
    ASSERT_TRUE(slot);
    EXPECT_EQ(*slot, hash_slot("a"));
    EXPECT_EQ(*key_slot(commands().add("PING")), std::nullopt);

    const auto scripts = key_slot(commands().add("EVALSHA", "sha", 2, std::vector<std::string>{"x", "y"}));
    const auto transaction =
        key_slot(commands().add("MULTI").add("SET", "x", 1).add("SET", "y", 1).add("EXEC"));
    for (const auto& refused : {scripts, transaction}) {
        ASSERT_FALSE(refused);
        EXPECT_EQ(refused.error().code, errc::cross_slot);
        EXPECT_NE(refused.error().message.find("'x' and 'y'"), std::string::npos);
        EXPECT_NE(refused.error().message.find("hash tag"), std::string::npos);
    }
}

}  // namespace
}  // namespace redislock::wire
