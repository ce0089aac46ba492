// GCC 16.2 compiles this loop wrongly, unless it gets the option that cmake/settings.cmake adds.
#include <gtest/gtest.h>

#include <array>

namespace {

struct counted {
    static inline int alive = 0;

    counted() { ++alive; }
    counted(const counted&) = delete;
    counted& operator=(const counted&) = delete;
    ~counted() { --alive; }
    explicit operator bool() const { return true; }
};

std::array<bool, 1> range_of(bool value) { return {value}; }

TEST(range_for, destroys_only_temporaries_that_were_created) {
    for (const bool create : {true, false}) {
        for (const bool created : range_of(create && counted())) EXPECT_EQ(created, create);
        EXPECT_EQ(counted::alive, 0);
    }
}

}  // namespace
