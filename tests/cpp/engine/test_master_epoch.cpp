#include <gtest/gtest.h>

#include "engine/cluster/master_epoch.hpp"

namespace redislock::engine {
namespace {

/// An answer has named the second master with the epoch 5, at the time 0.
struct master_epochs : testing::Test {
    master_epochs() { epoch.confirm({.node = second_master, .epoch = 5}, 0); }

    bool refutes(std::optional<std::int64_t> named_epoch, node_number master, nanos now = 0) const {
        return epoch.refutes({.node = first_master, .epoch = named_epoch}, master, now);
    }

    static constexpr node_number first_master = 0;
    static constexpr node_number second_master = 1;
    static constexpr node_number third_master = 2;
    master_epoch epoch;
};

TEST_F(master_epochs, only_a_lower_epoch_is_refuted) {
    EXPECT_TRUE(refutes(0, second_master));
    EXPECT_TRUE(refutes(4, second_master));
    EXPECT_FALSE(refutes(5, second_master));
    EXPECT_FALSE(refutes(std::nullopt, second_master));
    EXPECT_FALSE(refutes(4, third_master)) << "the epoch is not that of this master";
}

TEST_F(master_epochs, epoch_counts_for_120_seconds_after_its_last_confirmation) {
    epoch.confirm({.node = second_master, .epoch = 5}, 100 * second);
    epoch.confirm({.node = second_master, .epoch = 0}, 110 * second);
    epoch.confirm({.node = second_master}, 110 * second);
    EXPECT_TRUE(refutes(4, second_master, 220 * second - 1));
    EXPECT_FALSE(refutes(4, second_master, 220 * second));
}

TEST_F(master_epochs, epochs_of_new_sentinels_replace_one_that_has_ended) {
    epoch.confirm({.node = second_master, .epoch = 1}, 120 * second);
    EXPECT_TRUE(refutes(0, second_master, 120 * second));
    EXPECT_FALSE(refutes(2, second_master, 120 * second));
}

TEST_F(master_epochs, epoch_ends_if_a_sentinel_has_lost_its_state) {
    epoch.note_epoch_of("informed", 5);
    epoch.note_epoch_of("cut off", 4);
    epoch.note_epoch_of("informed", std::nullopt);
    EXPECT_TRUE(refutes(4, second_master));
    epoch.note_epoch_of("informed", 1);
    EXPECT_FALSE(refutes(1, second_master));

    epoch.confirm({.node = second_master, .epoch = 5}, 0);  // by a Sentinel that is replaced later
    epoch.note_epoch_of("informed", 1);
    EXPECT_FALSE(refutes(1, second_master));
}

}  // namespace
}  // namespace redislock::engine
