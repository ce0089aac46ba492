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
        EXPECT_EQ(c("GET", ann.keys().balance), "'" + std::string(text) + "'");
        EXPECT_EQ(c("EXISTS", ann.keys().lock(), ann.keys().history()), "0");
    }
    c("DEL", ann.keys().balance);
    c("LPUSH", ann.keys().balance, "x");
    EXPECT_EQ(withdraw(3), "-corrupt_balance");
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
}

TEST_P(memory_strategies, history_is_limited) {
    if (GetParam() == strategy::increx) return;  // writes no history
    ann.rules.history_limit = 2;
    ann.init(10);
    for (int i = 0; i < 3; ++i) EXPECT_EQ(withdraw(1 + i).substr(0, 2), "ok");
    const auto entries = ann.history();
    ASSERT_TRUE(entries);
    ASSERT_EQ(entries->size(), 2U);
    EXPECT_EQ((*entries)[0].amount, -3);
    EXPECT_EQ((*entries)[0].balance, 4);
    EXPECT_EQ((*entries)[0].strategy, to_string(GetParam()));
    EXPECT_GT((*entries)[0].time_ms, 1'700'000'000'000);
    EXPECT_EQ((*entries)[1].balance, 7);
    EXPECT_EQ(ann.history(1)->size(), 1U);
    ann.rules.history_limit = 0;
    EXPECT_EQ(withdraw(1), "ok 3");
    EXPECT_EQ(ann.history()->size(), 2U);
}

TEST_P(memory_safe_strategies, history_of_another_type_is_an_error) {
    ann.init(10);
    c("SET", ann.keys().history(), "x");
    EXPECT_EQ(withdraw(3), "-wrong_type");
    // The script does not look at the history if it refuses the withdrawal.
    EXPECT_EQ(withdraw(30), GetParam() == strategy::watch ? "-wrong_type" : "insufficient 10");
    EXPECT_EQ(c("GET", ann.keys().balance), "'10'");
    ann.rules.history_limit = 0;
    EXPECT_EQ(withdraw(3), "ok 7");
}

TEST_P(memory_safe_strategies, idempotency_key_is_charged_once) {
    ann.init(10);
    EXPECT_EQ(withdraw(3, "a"), "ok 7");
    EXPECT_EQ(withdraw(3, "a"), "=ok 7");
    EXPECT_EQ(withdraw(4, "a"), "-idempotency_mismatch");
    EXPECT_EQ(ann.deposit(3, "a"), "-idempotency_mismatch");
    EXPECT_EQ(withdraw(8, "b"), "insufficient 7");
    ann.deposit(5);
    EXPECT_EQ(withdraw(8, "b"), "=insufficient 7");
    EXPECT_EQ(withdraw(2, "c"), "ok 10");
    EXPECT_EQ(c("GET", ann.keys().record("c")),
              "'status=ok operation=change budgets=ann requested=-2 balances=10 amounts=-2'");
    EXPECT_EQ((*ann.history())[0].idempotency_key, "c");
    EXPECT_EQ(ann.find("b"), "=insufficient 7 by 0");
    EXPECT_EQ(ann.find("unknown"), "missing");
    EXPECT_NEAR(std::stod(c("PTTL", ann.keys().record("c"))), 86'400'000, 60'000);  // 24 hours
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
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

TEST_F(memory_ledger, deposit_returns_every_status) {
    EXPECT_EQ(ann.deposit(1), "missing");
    ann.init(10);
    EXPECT_EQ(ann.deposit(5), "ok 15");
    ann.init(max_balance - max_exact_amount + 1);
    EXPECT_EQ(ann.deposit(max_exact_amount), "overflow 8007199254740993");
    EXPECT_EQ(ann.deposit(max_exact_amount - 1), "ok 9007199254740991");
    EXPECT_EQ((*ann.history())[0].amount, max_exact_amount - 1);
    EXPECT_EQ((*ann.history())[0].strategy, "deposit");
    EXPECT_EQ(ann.deposit(1, "a"), "overflow 9007199254740991");
    ann.withdraw(strategy::lua, 100);
    EXPECT_EQ(ann.deposit(1, "a"), "=overflow 9007199254740991");
    EXPECT_EQ(ann.deposit(1, "b"), "ok 9007199254740892");
    EXPECT_EQ(ann.deposit(1, "b"), "=ok 9007199254740892");
    EXPECT_EQ(ann.deposit(2, "b"), "-idempotency_mismatch");
    EXPECT_EQ(ann.withdraw(strategy::watch, 1, "b"), "-idempotency_mismatch");
    c("SET", ann.keys().history(), "x");
    EXPECT_EQ(ann.deposit(1), "-wrong_type");
    c("SET", ann.keys().balance, "x");
    EXPECT_EQ(ann.deposit(1), "-corrupt_balance");
}

TEST_F(memory_ledger, deposit_naive_returns_every_status) {
    EXPECT_EQ(ann.deposit_naive(1), "missing");
    ann.init(10);
    EXPECT_EQ(ann.deposit_naive(5), "ok 15");
    EXPECT_EQ((*ann.history())[0].strategy, "deposit_naive");
    ann.init(max_balance - 1);
    EXPECT_EQ(ann.deposit_naive(2), "overflow 9007199254740990");
    EXPECT_EQ(ann.deposit_naive(1), "ok 9007199254740991");
}

TEST_F(memory_ledger, init_replaces_and_remove_deletes) {
    EXPECT_FALSE(*ann.balance());
    EXPECT_EQ(ann.init(10, true), "ok 10 created");
    EXPECT_EQ(ann.init(20, true), "ok 10");
    EXPECT_EQ(*ann.balance(), 10);
    ann.withdraw(strategy::lua, 1);
    EXPECT_EQ(ann.init(20), "ok 20");
    EXPECT_EQ(ann.history()->size(), 0U);
    ann.withdraw(strategy::lua, 1);
    EXPECT_EQ(ann.remove(), "ok");
    EXPECT_EQ(ann.remove(), "missing");
    EXPECT_EQ(c("DBSIZE"), "1") << "only the record that shows who created the account";
    c("LPUSH", ann.keys().balance, "x");
    EXPECT_EQ(ann.init(20, true), "-corrupt_balance");
    EXPECT_EQ(ann.balance().error().code, errc::corrupt_balance);
    EXPECT_EQ(ann.init(20), "ok 20");
}

TEST_F(memory_ledger, health_warns_about_missing_persistence) {
    const auto report = runner.run<accounts::health_report>([](auto& ctx) { return accounts::health(ctx); });
    ASSERT_TRUE(report);
    EXPECT_TRUE(report->reachable);
    EXPECT_EQ(report->server, "memory");
    EXPECT_EQ(report->role, "master");
    ASSERT_EQ(report->warnings.size(), 1U);
    EXPECT_NE(report->warnings[0].find("no persistence"), std::string::npos);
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
