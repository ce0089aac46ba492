// The rules that the C++ client cannot reach. tests/cpp/client has the others.
#include <gtest/gtest.h>

#include "accounts/call_operation.hpp"
#include "accounts/checks.hpp"
#include "accounts/rule.hpp"

namespace redislock::accounts {
namespace {

change change_of(amount value, std::string id = {}, std::string_view kind = {}) {
    return {*key_scheme::make("p")->keys_of("a", kind), value, std::move(id)};
}

TEST(checks, no_strategy_withdraws_a_negative_amount) {
    settings rules;
    for (const auto each : all_strategies) {
        EXPECT_TRUE(prepare_withdrawal(rules, change_of(50), each));
        EXPECT_EQ(prepare_withdrawal(rules, change_of(-50), each).error().message,
                  "amount must be at least 1");
    }
}

TEST(checks, retries_end_before_the_stored_result_expires) {
    settings rules;
    rules.idempotency_ttl = 4 * second;
    EXPECT_EQ(time_limit(5 * second, rules, change_of(1, "id")), 2 * second);
    EXPECT_EQ(time_limit(5 * second, rules, change_of(1, "id"), rule_commit{}), 2 * second);
    EXPECT_EQ(time_limit(5 * second, rules, request{{}, "id"}), 2 * second);
    EXPECT_EQ(time_limit(5 * second, rules, change_of(1)), 5 * second);
}

TEST(checks, a_stock_has_no_credit_limit) {
    settings rules;
    rules.floor = -5;
    EXPECT_TRUE(prepare_withdrawal(rules, change_of(1), strategy::lua));
    EXPECT_EQ(rules.floor, -5);
    EXPECT_TRUE(prepare_withdrawal(rules, change_of(1, "id", stock_kind), strategy::lua));
    EXPECT_EQ(rules.floor, 0);
}

TEST(checks, naive_refuses_what_it_cannot_store) {
    settings rules;
    EXPECT_FALSE(prepare_withdrawal(rules, change_of(1, "id"), strategy::naive));
    rules.client = make_client_state(*key_scheme::make("p"), true);
    EXPECT_FALSE(prepare_withdrawal(rules, change_of(1), strategy::naive));
}

}  // namespace
}  // namespace redislock::accounts
