// The keys of a lock are in one hash slot and belong to no other lock.
#include "locks/target.hpp"

#include <gtest/gtest.h>

#include <set>

namespace redislock::locks {
namespace {

TEST(lock_keys, have_the_hash_tag_of_the_name) {
    const lock_keys plain("orders");
    EXPECT_EQ(plain.name, "orders");
    EXPECT_EQ(plain.queue, "{orders}:redislock:queue");
    const lock_keys tagged("shop:{42}:stock");
    EXPECT_EQ(tagged.queue, "shop:{42}:stock:redislock:t:queue");
    EXPECT_EQ(tagged.fence, "shop:{42}:stock:redislock:t:fence");
}

TEST(lock_keys, differ_for_different_names) {
    std::set<std::string> seen;
    std::size_t made = 0;
    for (const char* name :
         {"x", "{x}", "{x}:redislock:t", "{{x}}", "{}x", "x{}", "x}", "{x", "", "{x}{y}"}) {
        const lock_keys keys(name);
        for (const auto& each : {keys.queue, keys.waiters, keys.alive, keys.fence, keys.holders}) {
            seen.insert(each);
            ++made;
        }
    }
    EXPECT_EQ(seen.size(), made);
}

TEST(target, sorts_names_and_packs_them_with_their_lengths) {
    const auto both = target::make({"stock", "a b"}, kind::mutex);
    ASSERT_TRUE(both);
    EXPECT_EQ(both->locks[0].name, "a b");
    EXPECT_EQ(both->packed_keys, "3:a b5:stock");
    EXPECT_EQ(both->words(), "'a b' and 'stock'");
    const auto one = target::make({"stock"}, kind::permit, 3);
    ASSERT_TRUE(one);
    EXPECT_EQ(one->packed_keys, "");
}

TEST(target, rejects_invalid_names_and_kinds) {
    for (const auto& names : {std::vector<std::string>{}, {""}, {"a", "a"}}) {
        const auto made = target::make(names, kind::mutex);
        ASSERT_FALSE(made);
        EXPECT_EQ(made.error().code, errc::invalid_argument);
    }
    EXPECT_FALSE(target::make({"a", "b"}, kind::reader));
}

}  // namespace
}  // namespace redislock::locks
