// The load generator with a rate: withdrawals are due at constant intervals, even if the server stalls.
#include <gtest/gtest.h>

#include <functional>

#include "load_generator.hpp"

namespace redislock::load {
namespace {

// One user, for whom 1000 withdrawals are due during one second.
settings make_rate_settings() {
    auto settings = make_settings();
    settings.users = 1;
    settings.count = 0;
    settings.duration = second;
    settings.rate = 1000;
    return settings;
}

// 1000 withdrawals per second for one second. The clock advances by 100 µs.
TEST_F(load_generator, rate_determines_the_number_of_withdrawals) {
    recording_server server;
    auto settings = make_settings();
    settings.count = 0;
    settings.duration = second;
    settings.rate = 1000;
    auto generator = make(settings, std::ref(server));
    run(*generator, 100 * microsecond);
    const tally& seen = generator->counts();
    EXPECT_NEAR(static_cast<double>(seen.operations), 1000, 2);
    EXPECT_EQ(generator->missed(), 0U);
    EXPECT_EQ(static_cast<int>(seen.operations), server.calls) << "nothing starts after the end";
    EXPECT_LT(seen.ok.quantile(0.99), millisecond);
    EXPECT_EQ(seen.service.count(), seen.ok.count());
}

// The clock jumps by 100 ms, as if the server had stalled. This affects the withdrawal in flight and the 100
// that are due meanwhile.
TEST_F(load_generator, stall_increases_the_latency_of_all_withdrawals_due_meanwhile) {
    recording_server server;
    auto generator = make(make_rate_settings(), std::ref(server));
    for (int i = 0; i < 5000; ++i) {
        generator->step(0);
        test_time += 100 * microsecond;
    }
    test_time += 100 * millisecond;
    run(*generator, 100 * microsecond);
    const tally& seen = generator->counts();
    EXPECT_NEAR(static_cast<double>(seen.operations + generator->missed()), 1000, 2);
    EXPECT_GT(seen.ok.quantile(0.95), 30 * millisecond);
    EXPECT_LT(seen.service.quantile(0.95), 10 * millisecond);
}

TEST_F(load_generator, withdrawals_are_missed_if_all_users_are_busy) {
    recording_server server;
    auto settings = make_rate_settings();
    settings.rtt = 10 * millisecond;  // so the user can only do 100 withdrawals per second
    auto generator = make(settings, std::ref(server));
    run(*generator, 100 * microsecond);
    EXPECT_NEAR(static_cast<double>(generator->counts().ok_in_window), 99, 3);
    EXPECT_NEAR(static_cast<double>(generator->counts().operations), 198, 6)
        << "late withdrawals can start during another second";
    EXPECT_NEAR(static_cast<double>(generator->missed() + generator->counts().operations), 1000, 2);
}

// Without the withdrawals that start late, the percentiles would not show the stall.
TEST_F(load_generator, stall_at_the_end_is_visible_in_the_latencies) {
    recording_server server;
    auto generator = make(make_rate_settings(), std::ref(server));
    const nanos stall_time = test_time + 800 * millisecond;
    while (test_time < stall_time) {
        generator->step(0);
        test_time += 100 * microsecond;
    }
    test_time += 300 * millisecond;
    run(*generator, 100 * microsecond);
    const tally& seen = generator->counts();
    EXPECT_NEAR(static_cast<double>(seen.operations + generator->missed()), 1100, 2)
        << "1000 per second until the end of the stall, at 1.1 s";
    EXPECT_LE(generator->missed(), 1U);
    EXPECT_GT(seen.ok.quantile(0.95), 200 * millisecond);
    EXPECT_LT(seen.ok_in_window, 810U);
}

TEST_F(load_generator, backlog_of_the_warm_up_is_skipped) {
    recording_server server;
    auto settings = make_rate_settings();
    settings.warmup = second;
    settings.rtt = 10 * millisecond;
    auto generator = make(settings, std::ref(server));
    run(*generator, 100 * microsecond);
    const tally& seen = generator->counts();
    EXPECT_NEAR(static_cast<double>(seen.ok_in_window), 99, 3);
    EXPECT_GT(seen.operations, 190U);
    EXPECT_NEAR(static_cast<double>(generator->missed() + seen.operations), 1000, 3) << "without the warm-up";
    EXPECT_LT(seen.ok.min(), 50 * millisecond);
}

TEST_F(load_generator, stopped_run_starts_no_late_withdrawals) {
    recording_server server;
    auto settings = make_rate_settings();
    settings.rtt = 10 * millisecond;
    auto generator = make(settings, std::ref(server));
    while (generator->phase() != phase::draining) {
        ASSERT_TRUE(generator->step(0));
        test_time += 100 * microsecond;
    }
    generator->stop();
    const int before = server.calls;
    run(*generator, 100 * microsecond);
    EXPECT_LE(server.calls, before + 1);
    EXPECT_NEAR(static_cast<double>(generator->missed() + generator->counts().operations), 1000, 2);
}

}  // namespace
}  // namespace redislock::load
