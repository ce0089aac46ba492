// The load generator with a scripted server and a fake clock: what is counted, and how a run ends.
#include "load/generator.hpp"

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "load_generator.hpp"

namespace redislock::load {
namespace {

TEST_F(load_generator, run_ends_after_count_withdrawals) {
    recording_server server;
    auto generator = make(make_settings(), std::ref(server));
    EXPECT_EQ(generator->phase(), phase::fresh);
    run(*generator);
    const tally& seen = generator->counts();
    EXPECT_EQ(generator->phase(), phase::over);
    EXPECT_EQ(seen.operations, 100U);
    EXPECT_EQ(seen.statuses[0], 100U);
    EXPECT_EQ(seen.attempts, 100U);
    EXPECT_EQ(seen.ok_in_window, 100U);
    EXPECT_EQ(seen.all.count(), 100U);
    EXPECT_EQ(seen.ok.count(), 100U);
    EXPECT_EQ(seen.money[0].taken.low, 300U);
    EXPECT_EQ(seen.money[0].taken_count, 100U);
    EXPECT_EQ(server.calls, 100);
    EXPECT_GT(seen.ok.min(), 0);
    EXPECT_GT(generator->elapsed(), 0);
    EXPECT_EQ(generator->in_flight(), 0U);
    EXPECT_EQ(generator->progress(), 1);
    EXPECT_FALSE(generator->step(second));
}

TEST_F(load_generator, warm_up_counts_money_but_not_operations) {
    recording_server server;
    auto settings = make_settings();
    settings.warmup = 10 * millisecond;
    auto generator = make(settings, std::ref(server));
    run(*generator);
    EXPECT_GT(server.calls, 200);
    EXPECT_EQ(generator->counts().operations, 100U);
    EXPECT_EQ(generator->counts().ok.count(), 100U);
    EXPECT_EQ(taken(*generator), 3U * static_cast<std::uint64_t>(server.calls));
}

TEST_F(load_generator, run_is_measured_for_its_duration) {
    recording_server server;
    auto settings = make_settings();
    settings.count = 0;
    settings.warmup = 5 * millisecond;
    settings.duration = 20 * millisecond;
    auto generator = make(settings, std::ref(server));
    run(*generator);
    EXPECT_GE(generator->elapsed(), 20 * millisecond);
    EXPECT_LT(generator->elapsed(), 21 * millisecond);
    // Up to four withdrawals that ended in the measured time had started in the warm-up.
    EXPECT_LE(generator->counts().ok_in_window, generator->counts().operations + 4);
    EXPECT_LT(generator->counts().operations, static_cast<std::uint64_t>(server.calls));
    EXPECT_EQ(taken(*generator), 3U * static_cast<std::uint64_t>(server.calls));
}

TEST_F(load_generator, rtt_is_added_to_each_round_trip) {
    recording_server server;
    auto settings = make_settings();
    settings.rtt = 5 * millisecond;
    auto generator = make(settings, std::ref(server));
    run(*generator, 100 * microsecond);
    EXPECT_GE(generator->counts().ok.quantile(0.01), 5 * millisecond);
    EXPECT_LT(generator->counts().ok.quantile(0.99), 6 * millisecond);
    EXPECT_EQ(generator->counts().round_trips, 100U);
    EXPECT_EQ(generator->counts().statements, 100U);
}

TEST_F(load_generator, same_seed_produces_the_same_withdrawals) {
    const auto amounts_taken = [](std::uint64_t seed) {
        recording_server server;
        auto settings = make_settings(10);
        settings.keys = distribution::zipf;
        settings.amount = 10;
        settings.jitter = 9;
        settings.seed = seed;
        auto generator = make(settings, std::ref(server));
        run(*generator);
        for (std::size_t i = 0; i < 10; ++i) {
            EXPECT_EQ(static_cast<std::int64_t>(generator->counts().money[i].taken.low),
                      server.taken[settings.accounts[i].balance]);
        }
        return server.taken;
    };
    EXPECT_EQ(amounts_taken(1), amounts_taken(1));
    EXPECT_NE(amounts_taken(1), amounts_taken(2));
}

TEST_F(load_generator, statuses_and_errors_are_counted) {
    int call_number = 0;
    auto generator = make(make_settings(), [&](const withdraw_call&) -> std::string {
        switch (call_number++ % 4) {
            case 0: return "status=ok balances=5";
            case 1: return "status=insufficient balances=1";
            case 2: return "status=missing";
            default: return "-OOM not now " + std::to_string(call_number);
        }
    });
    run(*generator, millisecond);
    const tally& seen = generator->counts();
    EXPECT_EQ(seen.operations, 100U);
    EXPECT_EQ(seen.statuses[static_cast<std::size_t>(status::ok)], 25U);
    EXPECT_EQ(seen.statuses[static_cast<std::size_t>(status::insufficient)], 25U);
    EXPECT_EQ(seen.statuses[static_cast<std::size_t>(status::missing)], 25U);
    ASSERT_EQ(seen.faults.size(), 1U);
    EXPECT_EQ(seen.faults.at(errc::server_refused).count, 25U);
    EXPECT_NE(seen.faults.at(errc::server_refused).first.find("not now 4"), std::string::npos);
    EXPECT_EQ(seen.money[0].taken.low, 75U);
    EXPECT_EQ(unknown(*generator), 0U);
    EXPECT_EQ(seen.ok.count(), 25U);
    EXPECT_EQ(seen.all.count(), 100U);
}

TEST_F(load_generator, user_pauses_after_an_error) {
    int calls = 0;
    auto settings = make_settings();
    settings.count = 0;
    settings.duration = 10 * second;
    auto generator = make(settings, [&](const withdraw_call&) -> std::string {
        ++calls;
        return "-OOM command not allowed";
    });
    run(*generator, 100 * microsecond, 1'000'000);
    EXPECT_GT(calls, 100);  // about 800: four users, pauses of 50 ms on average
    EXPECT_LT(calls, 2500);
}

TEST_F(load_generator, unanswered_withdrawals_have_an_unknown_outcome) {
    int calls = 0;
    auto settings = make_settings();
    settings.count = 0;
    settings.duration = 8 * second;
    auto generator = make(settings, [&](const withdraw_call&) -> std::string {
        return ++calls > 40 ? "" : "status=ok balances=9";
    });
    run(*generator, 10 * millisecond);
    const tally& seen = generator->counts();
    EXPECT_EQ(taken(*generator), 120U);
    EXPECT_EQ(seen.money[0].unknown_count, 8U);  // four users, two timeouts each
    EXPECT_EQ(unknown(*generator), 24U);
    EXPECT_EQ(seen.faults.at(errc::outcome_unknown).count, 8U);
    EXPECT_EQ(seen.all.count(), 48U);
    EXPECT_GE(seen.all.max(), 5 * second);  // includes withdrawals that ended after the measured time
}

TEST_F(load_generator, invalid_reply_means_an_unknown_outcome) {
    auto generator = make(make_settings(), [](const withdraw_call&) -> std::string { return "perhaps"; });
    run(*generator, millisecond);
    EXPECT_EQ(generator->counts().faults.at(errc::protocol).count, 100U);
    EXPECT_EQ(unknown(*generator), 300U);
}

TEST_F(load_generator, run_stops_after_a_permanent_error) {
    int calls = 0;
    auto generator = make(make_settings(), [&](const withdraw_call&) -> std::string {
        return ++calls > 10 ? "-NOPERM no evalsha for you" : "status=ok balances=1";
    });
    run(*generator, millisecond);
    ASSERT_TRUE(generator->fatal().has_value());
    EXPECT_EQ(generator->fatal()->code, errc::no_permission);
    EXPECT_LE(calls, 20);
    EXPECT_EQ(taken(*generator), 30U);
}

TEST_F(load_generator, stop_waits_for_withdrawals_in_flight) {
    recording_server server;
    auto settings = make_settings();
    settings.count = 1'000'000;
    auto generator = make(settings, std::ref(server));
    for (int i = 0; i < 10; ++i) EXPECT_TRUE(generator->step(0));
    generator->stop();
    EXPECT_EQ(generator->phase(), phase::draining);
    run(*generator);
    EXPECT_LT(server.calls, 100);
    EXPECT_EQ(taken(*generator), 3U * static_cast<std::uint64_t>(server.calls));
    EXPECT_EQ(unknown(*generator), 0U);
}

TEST_F(load_generator, abort_leaves_an_unknown_outcome) {
    auto generator = make(make_settings(), [](const withdraw_call&) -> std::string { return ""; });
    EXPECT_TRUE(generator->step(0));
    EXPECT_EQ(generator->in_flight(), 4U);
    generator->abort();
    EXPECT_EQ(generator->phase(), phase::over);
    EXPECT_FALSE(generator->step(0));
    EXPECT_EQ(generator->counts().money[0].unknown_count, 4U);
    EXPECT_EQ(unknown(*generator), 12U);
    generator->abort();
    EXPECT_EQ(unknown(*generator), 12U);
}

TEST_F(load_generator, stop_before_the_start_ends_the_run) {
    recording_server server;
    auto generator = make(make_settings(), std::ref(server));
    generator->stop();
    EXPECT_FALSE(generator->step(0));
    EXPECT_EQ(server.calls, 0);
    EXPECT_EQ(generator->elapsed(), 0);
}

TEST_F(load_generator, generator_can_be_destroyed_during_a_run) {
    auto generator = make(make_settings(), [](const withdraw_call&) -> std::string { return ""; });
    EXPECT_TRUE(generator->step(0));
    generator.reset();
}

TEST_F(load_generator, error_names_the_invalid_setting) {
    const auto invalid_setting = [](auto change) {
        auto settings = make_settings();
        change(settings);
        auto created = generator::make(settings, make_scripted(recording_server{}), test_clock);
        EXPECT_FALSE(created.has_value());
        EXPECT_EQ(created.error().code, errc::invalid_argument);
        return created.error().message.substr(0, created.error().message.find(' '));
    };
    EXPECT_EQ(invalid_setting([](settings& s) { s.users = 0; }), "users");
    EXPECT_EQ(invalid_setting([](settings& s) { s.accounts.clear(); }), "accounts");
    EXPECT_EQ(invalid_setting([](settings& s) { s.amount = 0; }), "amount");
    EXPECT_EQ(invalid_setting([](settings& s) { s.jitter = -1; }), "jitter");
    EXPECT_EQ(invalid_setting([](settings& s) { s.jitter = max_amount; }), "amount");
    EXPECT_EQ(invalid_setting([](settings& s) { s.amount = max_exact_amount + 1; }), "amount");
    EXPECT_EQ(invalid_setting([](settings& s) { s.warmup = -1; }), "warmup");
    EXPECT_EQ(invalid_setting([](settings& s) { s.count = 0, s.duration = 0; }), "duration");
    EXPECT_EQ(invalid_setting([](settings& s) { s.timeout = 0; }), "timeout");
    EXPECT_EQ(invalid_setting([](settings& s) { s.rtt = -1; }), "rtt");
    EXPECT_EQ(invalid_setting([](settings& s) { s.rate = -1; }), "rate");
}

TEST_F(load_generator, exact_sum_cannot_overflow) {
    exact_sum sum;
    for (int i = 0; i < 5; ++i) sum.add(max_amount);
    EXPECT_EQ(sum.high, 2U);  // 5 * (2^63 - 1) = 2 * 2^64 + 2^63 - 5
    EXPECT_EQ(sum.low, (std::uint64_t{1} << 63U) - 5);
}

}  // namespace
}  // namespace redislock::load
