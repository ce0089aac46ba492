// Names of statuses, strategies and error codes, and result<T>.
#include "types/status.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "types/result.hpp"

namespace redislock {
namespace {

TEST(status, names_can_be_parsed) {
    std::set<std::string_view> names;
    for (std::size_t i = 0; i < status_count; ++i) {
        const auto each = static_cast<status>(i);
        EXPECT_EQ(parse_status(to_string(each)), each);
        names.insert(to_string(each));
    }
    EXPECT_EQ(names,
              (std::set<std::string_view>{"ok", "insufficient", "missing", "lock_busy", "conflict",
                                          "lock_lost", "overflow", "partial", "retry_later", "refunded"}));
    for (auto each : all_strategies) EXPECT_EQ(parse_strategy(to_string(each)), each);
}

TEST(status, unknown_names_are_rejected) {
    for (const auto* name : {"", "OK", "ok ", "okay", "lua"}) EXPECT_FALSE(parse_status(name)) << name;
    for (const auto* name : {"", "Lua", "ok", "redlock"}) EXPECT_FALSE(parse_strategy(name)) << name;
}

TEST(error, every_code_has_a_unique_name) {
    std::set<std::string_view> names;
    const int last = static_cast<int>(errc::closed);
    for (int i = 0; i <= last; ++i) names.insert(to_string(static_cast<errc>(i)));
    EXPECT_EQ(names.size(), static_cast<std::size_t>(last) + 1);
    EXPECT_EQ(names.count("unknown"), 0U);
}

TEST(result, holds_a_value_or_an_error) {
    result<std::string> success = std::string("yes");
    EXPECT_TRUE(success);
    EXPECT_EQ(*success, "yes");
    EXPECT_EQ(success->size(), 3U);
    const result<std::string> failure{errc::timed_out, "too late"};
    EXPECT_FALSE(failure);
    EXPECT_FALSE(failure.has_value());
    EXPECT_EQ(failure.error().code, errc::timed_out);
    EXPECT_EQ(failure.error().message, "too late");
}

TEST(result, value_can_be_move_only) {
    result<std::unique_ptr<int>> pointer = std::make_unique<int>(7);
    const auto moved = *std::move(pointer);
    EXPECT_EQ(*moved, 7);
}

}  // namespace
}  // namespace redislock
