// The fuzz targets reach their parsers, and the seeds have the present formats.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "fuzz/targets.hpp"

namespace redislock::fuzz {
namespace {

void check_seeds(const char* folder, bool (*target)(std::string_view)) {
    for (const auto& seed :
         std::filesystem::directory_iterator(std::filesystem::path(REDISLOCK_SEEDS) / folder)) {
        std::ostringstream bytes;
        bytes << std::ifstream(seed.path()).rdbuf();
        EXPECT_TRUE(target(bytes.str())) << seed.path();
    }
    EXPECT_FALSE(target("not://valid"));
}

TEST(seeds, urls_are_accepted) { check_seeds("urls", urls); }
TEST(seeds, replies_are_accepted) { check_seeds("replies", replies); }
TEST(seeds, topologies_are_accepted) { check_seeds("topologies", topologies); }
TEST(seeds, records_are_accepted) { check_seeds("records", records); }

}  // namespace
}  // namespace redislock::fuzz
