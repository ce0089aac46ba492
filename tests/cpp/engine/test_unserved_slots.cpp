#include "engine/cluster/unserved_slots.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <vector>

namespace redislock::engine {
namespace {

wire::slot_range range_of_slots(std::uint16_t first, std::uint16_t last, bool has_address = true) {
    return {.first = first, .last = last, .master = {}, .replicas = {}, .has_address = has_address};
}

TEST(unserved_slots, are_the_gaps_and_the_ranges_without_an_address) {
    const std::vector ranges{range_of_slots(20, 98), range_of_slots(10, 19, false), range_of_slots(1, 9)};
    const unserved_slots unserved(ranges, 100);
    EXPECT_EQ(unserved.describe(), "the slots 0, 10-19, 99 have no master with an address");
    EXPECT_TRUE(unserved.contains(10) && unserved.contains(19) && unserved.contains(99));
    EXPECT_FALSE(unserved.contains(9) || unserved.contains(20));
    EXPECT_TRUE(unserved_slots(std::vector{range_of_slots(0, 99)}, 100).empty());
}

TEST(unserved_slots, description_is_short) {
    std::vector ranges{range_of_slots(1, 1)};
    EXPECT_EQ(unserved_slots(ranges, 2).describe(), "the slot 0 has no master with an address");
    for (std::uint16_t slot = 3; slot < 100; slot += 2) ranges.push_back(range_of_slots(slot, slot));
    EXPECT_TRUE(unserved_slots(ranges, 100).describe().contains("16, 18 and others have"));
}

}  // namespace
}  // namespace redislock::engine
