// Concurrent withdrawals on memory://: all strategies except naive must keep the balance consistent. Also
// tests how exclusive connections and locks are passed on.
#include <gtest/gtest.h>

#include <thread>

#include "memory_driver.hpp"
#include "memory_fixture.hpp"

namespace redislock::memory {
namespace {

constexpr amount initial_balance = 1'000'000;
constexpr int users = 64;
constexpr int withdrawals_per_user = 20;

struct counts {
    std::int64_t ok = 0;
    std::int64_t failed = 0;
    std::uint32_t attempts = 0;
};

engine::task<result<counts>> withdraw_repeatedly(engine::context& ctx, strategy strategy,
                                                 const accounts::settings& rules,
                                                 const accounts::change& change) {
    counts total;
    for (int i = 0; i < withdrawals_per_user; ++i) {
        auto receipt = co_await accounts::function_of(strategy)(ctx, rules, change);
        if (!receipt) co_return std::move(receipt.error());
        if (receipt->status == status::ok) ++total.ok;
        else ++total.failed;
        total.attempts += receipt->attempts;
    }
    co_return total;
}

class memory_contention : public ::testing::Test {
public:
    memory_contention() {
        ann.rules.max_retries = 1000;
        ann.rules.history_limit = 100;
        ann.init(initial_balance);
    }
    counts run_users(strategy strategy) {
        const auto change = ann.change(1);
        std::vector<std::shared_ptr<function_operation<counts>>> operations;
        operations.reserve(users);
        for (int i = 0; i < users; ++i) {
            operations.push_back(runner.submit<counts>(
                [&](auto& ctx) { return withdraw_repeatedly(ctx, strategy, ann.rules, change); }));
        }
        runner.finish_all();
        counts total;
        for (auto& each : operations) {
            EXPECT_TRUE(each->outcome()) << each->outcome().error().message;
            if (!each->outcome()) continue;
            total.ok += each->outcome()->ok;
            total.failed += each->outcome()->failed;
            total.attempts += each->outcome()->attempts;
        }
        return total;
    }
    amount balance() { return **ann.balance(); }
    // Withdraws with the strategy `lock`. The client uses the server's fake clock, which advances in steps.
    result<accounts::receipt> withdraw_with_fake_clock(nanos timeout = long_limit) {
        const auto change = ann.change(1);
        driver stepped(runner.server(), 1, fake_clocks.monotonic);
        const auto operation = stepped.submit<accounts::receipt>(
            [&](auto& ctx) { return accounts::withdraw_lock(ctx, ann.rules, change); }, timeout);
        while (!operation->finished()) {
            stepped.pump(1);
            advance(100 * microsecond);
        }
        return operation->outcome();
    }

    driver runner;
    test_account ann{runner};
    test_client c{runner.server()};
};

TEST_F(memory_contention, lock_is_consistent) {
    const auto total = run_users(strategy::lock);
    EXPECT_EQ(total.ok, users * withdrawals_per_user);
    EXPECT_EQ(balance(), initial_balance - total.ok);
    EXPECT_GT(total.attempts, total.ok);  // users had to wait for the lock
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
}

TEST_F(memory_contention, watch_is_consistent_and_retries) {
    const auto total = run_users(strategy::watch);
    EXPECT_EQ(total.ok, users * withdrawals_per_user);
    EXPECT_EQ(balance(), initial_balance - total.ok);
    EXPECT_GT(total.attempts, total.ok);
}

TEST_F(memory_contention, watch_fails_after_max_retries) {
    ann.rules.max_retries = 0;
    const auto total = run_users(strategy::watch);
    EXPECT_GT(total.failed, 0);
    EXPECT_EQ(balance(), initial_balance - total.ok);
}

TEST_F(memory_contention, watch_queues_for_exclusive_connections) {
    driver limited(runner.server(), 2);
    test_account account(limited);
    const auto change = account.change(1);
    std::vector<std::shared_ptr<function_operation<counts>>> operations;
    operations.reserve(users);
    for (int i = 0; i < users; ++i) {
        operations.push_back(limited.submit<counts>(
            [&](auto& ctx) { return withdraw_repeatedly(ctx, strategy::watch, ann.rules, change); }));
    }
    limited.finish_all();
    for (auto& each : operations) EXPECT_TRUE(each->outcome());
    EXPECT_EQ(balance(), initial_balance - amount{users} * withdrawals_per_user);
    EXPECT_EQ(limited.reactor().connections().longest_queue(), static_cast<std::size_t>(users - 2));
}

TEST_F(memory_contention, naive_loses_money) {
    const auto total = run_users(strategy::naive);
    EXPECT_EQ(total.ok, users * withdrawals_per_user);
    EXPECT_GT(balance(), initial_balance - total.ok);
}

TEST_F(memory_contention, threads_can_share_a_server) {
    const auto change = ann.change(1);
    std::vector<std::thread> threads;
    threads.reserve(3);
    for (strategy strategy : {strategy::lua, strategy::lock, strategy::watch}) {
        threads.emplace_back([&, strategy] {
            driver thread_runner(runner.server());
            std::vector<std::shared_ptr<function_operation<counts>>> operations;
            operations.reserve(8);
            for (int i = 0; i < 8; ++i) {
                operations.push_back(thread_runner.submit<counts>(
                    [&](auto& ctx) { return withdraw_repeatedly(ctx, strategy, ann.rules, change); }));
            }
            thread_runner.finish_all();
            for (auto& each : operations) EXPECT_EQ(each->outcome()->ok, withdrawals_per_user);
        });
    }
    for (auto& each : threads) each.join();
    EXPECT_EQ(balance(), initial_balance - amount{3} * 8 * withdrawals_per_user);
}

// Otherwise the watched keys of the previous operation would cause conflicts in the next one.
TEST_F(memory_contention, reused_connection_watches_no_old_keys) {
    driver single_connection(runner.server(), 1);
    test_account first(single_connection);
    test_account second(single_connection, "bob");
    second.init(100);
    EXPECT_EQ(first.withdraw(strategy::watch, initial_balance + 1), "insufficient 1000000");
    c("SET", ann.keys().balance, 5);  // the key that the connection watched
    second.rules.max_retries = 0;
    EXPECT_EQ(second.withdraw(strategy::watch, 1), "ok 99");
}

TEST_F(memory_contention, withdrawal_waits_for_a_held_lock) {
    ann.rules.lock_wait = 30 * millisecond;
    c("SET", ann.keys().lock(), "somebody", "PX", 60'000);
    const auto receipt = withdraw_with_fake_clock();
    EXPECT_EQ(show(receipt), "lock_busy");
    EXPECT_GE(receipt->attempts, 2U);
    EXPECT_EQ(c("GET", ann.keys().lock()), "'somebody'");
    c("PEXPIRE", ann.keys().lock(), 20);
    ann.rules.lock_wait = 2 * second;
    EXPECT_EQ(show(withdraw_with_fake_clock()), "ok 999999");
}

// Deletes or replaces the lock between the two round trips of a withdrawal.
TEST_F(memory_contention, withdrawal_with_lost_lock_changes_nothing) {
    for (const char* other_token : {"", "somebody else"}) {
        const auto change = ann.change(1);
        auto operation = runner.submit<accounts::receipt>(
            [&](auto& ctx) { return accounts::withdraw_lock(ctx, ann.rules, change); });
        runner.reactor().flush();
        ASSERT_NE(c("EXISTS", ann.keys().lock()), "0");
        c("DEL", ann.keys().lock());
        if (*other_token != '\0') c("SET", ann.keys().lock(), other_token);
        runner.finish_all();
        EXPECT_EQ(show(operation->outcome()), "lock_lost");
        EXPECT_EQ(balance(), initial_balance);
        EXPECT_EQ(c("GET", ann.keys().lock()),
                  *other_token != '\0' ? "'" + std::string(other_token) + "'" : "nil");
    }
}

TEST_F(memory_contention, cancelled_withdrawal_releases_its_lock) {
    const auto change = ann.change(1);
    auto operation = runner.submit<accounts::receipt>(
        [&](auto& ctx) { return accounts::withdraw_lock(ctx, ann.rules, change); });
    runner.reactor().flush();
    ASSERT_NE(c("EXISTS", ann.keys().lock()), "0");
    runner.reactor().cancel(*operation);
    runner.finish_all();
    runner.pump(2);  // runs the request that releases the lock
    EXPECT_EQ(show(operation->outcome()), "-cancelled");
    EXPECT_EQ(c("EXISTS", ann.keys().lock()), "0");
    EXPECT_EQ(balance(), initial_balance);
}

TEST_F(memory_contention, cancelled_request_is_not_sent) {
    const auto change = ann.change(1);
    auto operation = runner.submit<accounts::receipt>(
        [&](auto& ctx) { return accounts::function_of(strategy::lua)(ctx, ann.rules, change); });
    runner.reactor().cancel(*operation);
    runner.finish_all();
    EXPECT_EQ(show(operation->outcome()), "-cancelled");
    EXPECT_EQ(balance(), initial_balance);
}

TEST_F(memory_contention, timeout_ends_the_wait_for_a_lock) {
    c("SET", ann.keys().lock(), "somebody");
    const nanos started_at = fake_monotonic;
    EXPECT_EQ(show(withdraw_with_fake_clock(50 * millisecond)), "-timed_out");
    EXPECT_LT(fake_monotonic - started_at, 55 * millisecond);
    EXPECT_EQ(c("GET", ann.keys().lock()), "'somebody'");
}

TEST_F(memory_contention, reactor_can_be_destroyed_with_running_operations) {
    const auto change = ann.change(1);
    {
        driver short_lived(runner.server());
        for (strategy strategy : all_strategies) {
            for (int i = 0; i < 8; ++i) {
                short_lived.submit<accounts::receipt>(
                    [&](auto& ctx) { return accounts::function_of(strategy)(ctx, ann.rules, change); });
            }
        }
        short_lived.reactor().flush();
    }
    EXPECT_GE(initial_balance, balance());
}

}  // namespace
}  // namespace redislock::memory
