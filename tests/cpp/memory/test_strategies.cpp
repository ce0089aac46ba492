// Operations on accounts on memory://, with each strategy.
#include <gtest/gtest.h>

#include "memory_driver.hpp"
#include "memory_fixture.hpp"

namespace redislock::memory {
namespace {

class memory_ledger : public ::testing::Test {
public:
    driver runner;
    test_account ann{runner};
    test_client c{runner.server()};
};

class memory_strategies : public memory_ledger, public ::testing::WithParamInterface<strategy> {
public:
    std::string withdraw(amount value, const std::string& id = {}) {
        return ann.withdraw(GetParam(), value, id);
    }
};

INSTANTIATE_TEST_SUITE_P(all, memory_strategies, ::testing::ValuesIn(all_strategies),
                         [](const auto& param_info) { return std::string(to_string(param_info.param)); });

// Without naive, which supports neither idempotency keys nor these checks.
class memory_safe_strategies : public memory_strategies {};

INSTANTIATE_TEST_SUITE_P(safe, memory_safe_strategies,
                         ::testing::Values(strategy::lua, strategy::lock, strategy::watch),
                         [](const auto& param_info) { return std::string(to_string(param_info.param)); });

TEST_P(memory_strategies, withdraws) {
    EXPECT_EQ(withdraw(3), "missing");
    EXPECT_EQ(ann.init(10), "ok 10 created");
    EXPECT_EQ(withdraw(3), "ok 7");
    EXPECT_EQ(withdraw(8), "insufficient 7");
    EXPECT_EQ(ann.withdrawal(GetParam(), 2)->amount, -2);
    EXPECT_EQ(withdraw(5), "ok 0");
    EXPECT_EQ(withdraw(1), "insufficient 0");
    EXPECT_EQ(c("GET", ann.keys().balance), "'0'");
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
}

TEST_P(memory_strategies, largest_amounts_and_balances_are_exact) {
    ann.init(max_balance);
    EXPECT_EQ(withdraw(1), "ok 9007199254740990");
    EXPECT_EQ(withdraw(max_exact_amount), "ok 8007199254740991");
    ann.init(max_exact_amount);
    EXPECT_EQ(withdraw(1), "ok 999999999999998");
    EXPECT_EQ(withdraw(max_exact_amount), "insufficient 999999999999998");
    EXPECT_EQ(withdraw(max_exact_amount - 1), "ok 0");
}

TEST_P(memory_strategies, floor_is_the_lowest_balance_that_a_withdrawal_may_leave) {
    ann.init(10);
    ann.rules.floor = -5;
    EXPECT_EQ(withdraw(16), "insufficient 10");
    EXPECT_EQ(withdraw(15), "ok -5");
    ann.rules.floor = 0;
    EXPECT_EQ(withdraw(1), "insufficient -5");
    EXPECT_EQ(ann.deposit(3), "ok -2") << "it does not limit deposits";
    ann.init(-max_balance);
    EXPECT_EQ(withdraw(max_exact_amount), "insufficient -9007199254740991");
}

TEST_P(memory_strategies, corrupt_balances_are_not_changed) {
    for (const char* text : {"007", "-0", "12.5", "", " 5", "abc", "9007199254740992", "-9007199254740992",
                             "9223372036854775808", "-9223372036854775808"}) {
        c("SET", ann.keys().balance, text);
        EXPECT_EQ(withdraw(3), "-corrupt_balance") << text;
        EXPECT_EQ(ann.deposit(1), "-corrupt_balance") << text;
        EXPECT_EQ(c("GET", ann.keys().balance), "'" + std::string(text) + "'");
        EXPECT_EQ(c("EXISTS", ann.keys().lock(), ann.keys().history()), "0");
    }
    c("DEL", ann.keys().balance);
    c("LPUSH", ann.keys().balance, "x");
    EXPECT_EQ(withdraw(3), "-corrupt_balance");
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
}

TEST_P(memory_safe_strategies, history_of_another_type_is_an_error) {
    ann.init(10);
    c("SET", ann.keys().history(), "x");
    EXPECT_EQ(withdraw(3), "-wrong_type");
    EXPECT_EQ(ann.deposit(1), "-wrong_type");
    // No strategy looks at the history if it refuses the withdrawal.
    EXPECT_EQ(withdraw(30), "insufficient 10");
    EXPECT_EQ(c("GET", ann.keys().balance), "'10'");
    ann.rules.history_limit = 0;
    EXPECT_EQ(withdraw(3), "ok 7");
}

TEST_P(memory_safe_strategies, record_of_another_type_is_an_error) {
    ann.init(10);
    c("LPUSH", ann.keys().record("a"), "x");
    EXPECT_EQ(withdraw(3, "a"), "-wrong_type");
    EXPECT_EQ(c("GET", ann.keys().balance), "'10'");
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
}

TEST_P(memory_safe_strategies, record_of_another_request_is_a_mismatch) {
    ann.init(10);
    for (const char* text : {"status=ok operation=change budgets=ann requested=-33",
                             "status=ok operation=change budgets=ann requested=-03",
                             "status=ok operation=change budgets=bob requested=-3",
                             "status=ok operation=rule budgets=ann requested=-3",
                             "status=ok operation=move budgets=ann requested=-3"}) {
        c("SET", ann.keys().record("a"), text);
        EXPECT_EQ(withdraw(3, "a"), "-idempotency_mismatch") << text;
    }
    for (const char* text : {"", "garbage"}) {
        c("SET", ann.keys().record("a"), text);
        EXPECT_EQ(withdraw(3, "a"), "-wrong_type") << text;
        EXPECT_EQ(ann.find("a"), "-wrong_type") << text;
    }
    EXPECT_EQ(c("GET", ann.keys().balance), "'10'");
}

TEST_P(memory_safe_strategies, missing_account_is_not_recorded) {
    EXPECT_EQ(withdraw(3, "a"), "missing");
    EXPECT_EQ(c("DBSIZE"), "0");
}

TEST_F(memory_ledger, remove_leaves_only_the_record_that_shows_who_created_the_account) {
    EXPECT_EQ(ann.init(10, true), "ok 10 created");
    ann.withdraw(strategy::lua, 1);
    EXPECT_EQ(ann.remove(), "ok");
    EXPECT_EQ(c("DBSIZE"), "1");
}

TEST_F(memory_ledger, init_replaces_a_balance_of_another_type) {
    c("LPUSH", ann.keys().balance, "x");
    EXPECT_EQ(ann.init(20, true), "-corrupt_balance");
    EXPECT_EQ(ann.balance().error().code, errc::corrupt_balance);
    EXPECT_EQ(ann.init(20), "ok 20");
}

TEST_F(memory_ledger, scripts_are_sent_again_after_script_flush) {
    ann.init(10);
    c("SCRIPT", "FLUSH");
    EXPECT_EQ(ann.withdraw(strategy::lua, 1), "ok 9");
    c("SCRIPT", "FLUSH");
    EXPECT_EQ(ann.withdraw(strategy::lock, 1), "ok 8");
    EXPECT_TRUE(runner.reactor().loop().has_log());
}

}  // namespace
}  // namespace redislock::memory
