#include <gtest/gtest.h>

#include "types/hash_slot.hpp"
#include "types/stream_keys.hpp"

namespace redislock {
namespace {

TEST(stream_keys, one_server_has_one_key) {
    const stream_keys stream("p:changes", false);
    EXPECT_EQ(stream.key_for("p:{ann}:balance"), "p:changes");
    EXPECT_TRUE(stream.parts().empty());
}

TEST(stream_keys, each_slot_has_a_part) {
    const auto parts = stream_keys("p:changes", true).parts();
    ASSERT_EQ(parts.size(), slot_count);
    for (std::uint16_t slot = 0; slot < slot_count; ++slot) ASSERT_EQ(hash_slot(parts[slot]), slot);
}

// Entries wait under these names, so they must never change.
TEST(stream_keys, part_has_the_smallest_number_of_its_slot) {
    const stream_keys stream("p:changes", true);
    EXPECT_EQ(stream.parts().front(), "p:changes:{3560}");
    EXPECT_EQ(stream.key_for("p:{0}:balance"), "p:changes:{0}");
    EXPECT_EQ(hash_slot(stream.key_for("balance:42")), hash_slot("balance:42"));
}

}  // namespace
}  // namespace redislock
