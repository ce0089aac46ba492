// Faults that the fuzz targets have found.
#include <gtest/gtest.h>

#include "accounts/budgets.hpp"
#include "memory_driver.hpp"

namespace redislock::fuzz {
namespace {

TEST(findings, record_with_misspelled_budgets_is_an_error_and_no_endless_repetition) {
    memory::driver driver;
    memory::test_account ann(driver);
    memory::test_client client(driver.server());
    for (const std::string names : {"calls~quota:day~86400001~172800000,ann", "ann;bob;"}) {
        client("SET", ann.keys().record("id"),
               "status=ok operation=move requested=12 amounts=7,5 budgets=" + names);
        EXPECT_EQ(ann.find("id"), "-protocol") << names;
    }
}

}  // namespace
}  // namespace redislock::fuzz
