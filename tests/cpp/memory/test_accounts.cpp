// Reservations, moves and custom rules on memory://, with a clock that the test controls.
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "accounts/budgets.hpp"
#include "accounts/rule.hpp"
#include "memory_driver.hpp"
#include "memory_fixture.hpp"

namespace redislock::memory {
namespace {

class memory_accounts : public ::testing::Test {
public:
    memory_accounts() {
        ann.init(100);
        bob.init(0);
    }

    static accounts::request request_of(const test_account& account, amount value, const std::string& id) {
        return accounts::request_of(account.keys(), value, id, account.rules.floor);
    }
    // The result without the amounts of the accounts.
    std::string run(function_operation<accounts::budget_receipt>::function_type function) {
        auto receipt = runner.run<accounts::budget_receipt>(std::move(function));
        if (receipt) {
            receipt->amounts.clear();
            if (receipt->status != status::partial) receipt->shortfalls.clear();
        }
        return show(receipt);
    }
    template <class Function>
    std::string call(Function function, const std::string& id, amount value = 0,
                     nanos duration = 30 * second) {
        auto request = request_of(ann, value, id);
        request.hold = duration;
        request.token = token;
        return run([&](auto& ctx) { return function(ctx, ann.rules, request); });
    }
    std::string reserve(const std::string& id, amount value) { return call(&accounts::reserve, id, value); }
    // `requested` only identifies the request, like the amount in `confirm({"ann": 30}, id)`.
    std::string confirm(const std::string& id, std::optional<amount> value = {},
                        std::optional<amount> requested = {}) {
        auto request = accounts::request_of(ann.keys(), 0, id);
        request.budgets.front().amount = requested;
        const accounts::charges charges{value, false, {}};
        return run([&](auto& ctx) { return accounts::confirm(ctx, ann.rules, request, charges); });
    }
    std::string cancel(const std::string& id) {
        auto request = request_of(ann, 0, id);  // without a token, it cancels whatever has this id
        request.budgets.front().amount.reset();
        const std::string no_token;
        return run([&](auto& ctx) { return accounts::cancel(ctx, ann.rules, request, no_token); });
    }
    std::string move(amount change_of_ann, amount change_of_bob, const std::string& id = {}) {
        auto request = request_of(ann, change_of_ann, id);
        request.budgets.push_back(request_of(bob, change_of_bob, id).budgets.front());
        return run([&](auto& ctx) { return accounts::move(ctx, ann.rules, request); });
    }
    std::string commit(amount value, const accounts::rule_commit& commit, const std::string& id = {}) {
        const auto request = ann.change(value, id);
        const auto receipt = runner.run<accounts::receipt>(
            [&](auto& ctx) { return accounts::commit_rule(ctx, ann.rules, request, commit); });
        const amount change = receipt ? receipt->amount.value_or(0) : 0;
        return show(receipt) + (change != 0 ? " changed by " + std::to_string(change) : "");
    }

    std::string token = "1";  // of the next request
    driver runner;
    test_account ann{runner};
    test_account bob{runner, "bob"};
    test_client c{runner.server()};
};

TEST_F(memory_accounts, confirming_less_returns_the_rest) {
    EXPECT_EQ(reserve("r", 60), "ok 40 reserved");
    EXPECT_EQ(reserve("r", 60), "ok 40 reserved") << "sent again by the client";
    token = "2";
    EXPECT_EQ(reserve("r", 60), "=ok 40 reserved");
    EXPECT_EQ(reserve("r", 50), "-idempotency_mismatch");
    EXPECT_EQ(reserve("s", 41), "insufficient 40 by 0");
    EXPECT_EQ(confirm("r", 25), "ok 75 confirmed");
    EXPECT_EQ(confirm("r", 25), "=ok 75 confirmed");
    EXPECT_EQ(confirm("r", 26), "-idempotency_mismatch");
    EXPECT_EQ(reserve("r", 60), "=ok 40 confirmed");
    EXPECT_EQ(cancel("r"), "missing confirmed");
    EXPECT_EQ(c("LRANGE", ann.keys().history(), 0, -1), "['-25 75 1735689600012 confirm r']");
}

TEST_F(memory_accounts, confirming_more_charges_down_to_the_floor) {
    EXPECT_EQ(reserve("r", 30), "ok 70 reserved");
    EXPECT_EQ(confirm("r", 120), "partial 0 confirmed lacks 20");
    EXPECT_EQ(confirm("r", 120), "=partial 0 confirmed lacks 20");
    ann.rules.floor = -10;
    EXPECT_EQ(reserve("t", 11), "insufficient 0 by 0");
    EXPECT_EQ(reserve("t", 4), "ok -4 reserved");
    EXPECT_EQ(confirm("t", 11), "partial -10 confirmed lacks 1");
}

TEST_F(memory_accounts, confirming_with_the_amount_of_another_request_changes_nothing) {
    EXPECT_EQ(reserve("r", 60), "ok 40 reserved");
    EXPECT_EQ(confirm("r", {}, 25), "-invalid_argument");
    EXPECT_EQ(confirm("r", 25, 60), "ok 75 confirmed");
}

TEST_F(memory_accounts, cancelled_reservation_can_be_made_again) {
    EXPECT_EQ(cancel("r"), "missing");
    EXPECT_EQ(reserve("r", 60), "ok 40 reserved");
    EXPECT_EQ(cancel("r"), "ok 100 cancelled");
    EXPECT_EQ(cancel("r"), "=ok 100 cancelled");
    EXPECT_EQ(confirm("r"), "missing cancelled");
    EXPECT_EQ(call(&accounts::extend, "r"), "missing cancelled");
    EXPECT_EQ(reserve("r", 60), "ok 40 reserved");
}

TEST_F(memory_accounts, every_strategy_uses_the_money_of_expired_reservations) {
    for (strategy strategy : {strategy::lua, strategy::lock, strategy::watch}) {
        const std::string id(to_string(strategy));
        ann.init(100);
        EXPECT_EQ(reserve(id, 60), "ok 40 reserved");
        advance(30 * second - millisecond);
        EXPECT_EQ(ann.withdraw(strategy, 41), "insufficient 40") << id;
        advance(millisecond);
        EXPECT_EQ(ann.withdraw(strategy, 41), "ok 59") << id;
        EXPECT_EQ(call(&accounts::extend, id), "missing expired");
        EXPECT_EQ(confirm(id, 1), "ok 58 confirmed") << "charges the account after the expiry, too";
        EXPECT_EQ(confirm(id, 1), "=ok 58 confirmed");
    }
}

TEST_F(memory_accounts, expired_reservation_that_was_cancelled_cannot_be_confirmed) {
    for (const amount withdrawn : {1, 41}) {
        const std::string id = std::to_string(withdrawn);
        ann.init(100);
        EXPECT_EQ(reserve(id, 60), "ok 40 reserved");
        advance(30 * second);
        EXPECT_EQ(ann.withdraw(strategy::lua, withdrawn), "ok " + std::to_string(100 - withdrawn));
        EXPECT_EQ(cancel(id), "missing expired");
        EXPECT_EQ(cancel(id), "missing expired");
        EXPECT_EQ(confirm(id), "missing cancelled");
        EXPECT_EQ(**ann.balance(), 100 - withdrawn);
    }
}

TEST_F(memory_accounts, expired_reservation_can_be_made_again) {
    for (const nanos pause : {30 * second, 86'400 * second}) {  // after a day, its record has expired, too
        EXPECT_EQ(reserve("r", 10), "ok 90 reserved");
        advance(pause);
        EXPECT_EQ(reserve("r", 10), "ok 90 reserved") << "the money of the first one has returned";
        advance(pause);
        EXPECT_EQ(**ann.balance(), 100);
    }
}

TEST_F(memory_accounts, many_expired_reservations_are_returned_in_steps) {
    for (int i = 0; i < 2'500; ++i) c("ZADD", ann.keys().reservations(), 1, "1 " + std::to_string(i));
    EXPECT_EQ(ann.withdraw(strategy::lua, 2'600), "ok 0");
    EXPECT_EQ(c("EXISTS", ann.keys().reservations()), "0");
}

TEST_F(memory_accounts, money_that_exceeds_the_largest_balance_stays_reserved) {
    ann.init(max_balance);
    for (const auto* id : {"r", "s"}) call(&accounts::reserve, id, 30);
    EXPECT_EQ(ann.deposit(59), "ok 9007199254740990");
    advance(30 * second);
    EXPECT_EQ(**ann.balance(), max_balance - 1);
    EXPECT_EQ(ann.withdraw(strategy::lua, 30), "ok 9007199254740960");
    EXPECT_EQ(ann.withdraw(strategy::lua, 30), "ok 9007199254740960") << "the money of one has returned";
    EXPECT_EQ(cancel("r"), "missing expired");
    EXPECT_EQ(**ann.balance(), max_balance - 1);
}

TEST_F(memory_accounts, extending_never_shortens_a_reservation) {
    reserve("r", 60);
    EXPECT_EQ(call(&accounts::extend, "r", 0, 50 * second), "ok reserved");
    EXPECT_EQ(call(&accounts::extend, "r", 0, 10 * second), "ok reserved");
    advance(49 * second);
    const auto open = runner.run<accounts::reservation_list>(
        [&](auto& ctx) { return accounts::open_reservations(ctx, ann.rules, ann.keys()); });
    ASSERT_EQ(open->reservations.size(), 1U);
    EXPECT_EQ(open->reservations[0].expires_in, second);
    EXPECT_EQ(open->balance, 40);
    EXPECT_EQ(confirm("r"), "ok 40 confirmed");
}

TEST_F(memory_accounts, init_and_remove_end_reservations) {
    reserve("r", 60);
    ann.init(50);
    EXPECT_EQ(cancel("r"), "missing expired");
    EXPECT_EQ(**ann.balance(), 50);
    reserve("s", 20);
    ann.remove();
    EXPECT_EQ(confirm("s"), "missing by 0");
    EXPECT_EQ(c("EXISTS", ann.keys().balance, ann.keys().reservations()), "0");
}

TEST_F(memory_accounts, large_balances_are_exact) {
    ann.init(max_balance);
    EXPECT_EQ(reserve("r", 1), "ok 9007199254740990 reserved");
    EXPECT_EQ(confirm("r", 3), "ok 9007199254740988 confirmed");
    EXPECT_EQ(reserve("s", 4), "ok 9007199254740984 reserved");
    EXPECT_EQ(cancel("s"), "ok 9007199254740988 cancelled");
    bob.init(max_balance - 1);
    EXPECT_EQ(move(-1, 1), "ok 9007199254740987 9007199254740991");
    ann.init(max_balance);
    EXPECT_EQ(reserve("t", max_exact_amount), "ok 8007199254740992 reserved");
    EXPECT_EQ(cancel("t"), "ok 9007199254740991 cancelled");
    ann.init(-max_balance);
    EXPECT_EQ(reserve("u", 1), "insufficient -9007199254740991 by 0");
}

TEST_F(memory_accounts, move_changes_all_accounts_or_none) {
    EXPECT_EQ(move(-30, 30), "ok 70 30");
    EXPECT_EQ(c("LRANGE", bob.keys().history(), 0, -1), "['30 30 1735689600012 move']");
    EXPECT_EQ(move(-71, 71), "insufficient 70 30 by 0");
    EXPECT_EQ(move(31, -31), "insufficient 70 30 by 1");
    bob.init(max_balance);
    EXPECT_EQ(move(-1, 1), "overflow 70 9007199254740991 by 1");
    bob.init(30);
    ann.rules.floor = -1;
    EXPECT_EQ(move(-71, 71), "ok -1 101");
    bob.remove();
    EXPECT_EQ(move(5, 5), "missing -1 - by 1");
    EXPECT_EQ(**ann.balance(), -1);
}

TEST_F(memory_accounts, repeated_move_returns_its_first_outcome) {
    EXPECT_EQ(move(-30, 30, "a"), "ok 70 30");
    EXPECT_EQ(move(-30, 30, "a"), "=ok 70 30");
    EXPECT_EQ(move(-31, 31, "a"), "-idempotency_mismatch");
    EXPECT_EQ(bob.deposit(30, "a"), "-idempotency_mismatch");
    EXPECT_EQ(move(-71, 71, "b"), "insufficient 70 30 by 0");
    EXPECT_EQ(ann.deposit(1, "c"), "ok 71");
    EXPECT_EQ(move(-71, 71, "b"), "=insufficient 70 30 by 0");
    EXPECT_EQ(move(1, -1, "c"), "-idempotency_mismatch");
    EXPECT_EQ(**bob.balance(), 30);
}

TEST_F(memory_accounts, rule_is_committed_only_if_the_balance_is_the_expected_one) {
    EXPECT_EQ(commit(-30, {100, strategy::watch, ""}), "ok 70 changed by -30");
    EXPECT_EQ(commit(-30, {100, strategy::watch, ""}), "conflict");
    EXPECT_EQ(commit(-71, {70, strategy::watch, ""}, "a"), "insufficient 70");
    EXPECT_EQ(commit(-5, {70, strategy::watch, ""}, "a"), "=insufficient 70") << "the rule may decide again";
    EXPECT_EQ(ann.withdraw(strategy::lua, 71, "a"), "-idempotency_mismatch");
    EXPECT_EQ(ann.withdraw(strategy::lua, 71, "b"), "insufficient 70");
    EXPECT_EQ(commit(0, {{}, strategy::watch, ""}, "b"), "-idempotency_mismatch");
    EXPECT_EQ(commit(5, {70, strategy::lock, "token"}), "lock_lost");
    c("SET", ann.keys().lock(), "token");
    EXPECT_EQ(commit(5, {70, strategy::lock, "token"}), "ok 75 changed by 5");
    EXPECT_EQ(c("GET", ann.keys().lock()), "'token'") << "its holder releases it";
}

}  // namespace
}  // namespace redislock::memory
