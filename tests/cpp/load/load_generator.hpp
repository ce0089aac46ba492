// The fixture and the settings for tests of the load generator with a scripted server.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "load/generator.hpp"
#include "scripted_server.hpp"

namespace redislock::load {

inline settings make_settings(std::size_t accounts = 1) {
    settings settings;
    const auto scheme = key_scheme::make("test", "");
    for (std::size_t i = 1; i <= accounts; ++i)
        settings.accounts.push_back(*scheme->keys_of(std::to_string(i)));
    settings.users = 4;
    settings.amount = 3;
    settings.warmup = 0;
    settings.count = 100;
    return settings;
}

// Always replies "ok" and records the amounts.
struct recording_server {
    std::map<std::string, std::int64_t> taken;
    int calls = 0;
    std::string operator()(const withdraw_call& call) {
        ++calls;
        return "status=ok balances=" + std::to_string(1'000'000 - (taken[call.key] += call.amount));
    }
};

class load_generator : public testing::Test {
protected:
    void SetUp() override {
        test_time = second;
        test_tick = microsecond;
    }

    static std::unique_ptr<generator> make(settings settings, reply_function reply) {
        auto created = generator::make(std::move(settings), make_scripted(std::move(reply)), test_clock);
        EXPECT_TRUE(created.has_value());
        return std::move(*created);
    }
    // Runs until the end without blocking. Advances the clock by `stride` after each step.
    static void run(generator& generator, nanos stride = 0, int max_steps = 100'000) {
        while (generator.step(0)) {
            test_time += stride;
            ASSERT_GT(--max_steps, 0) << "the run does not end";
        }
    }
    static std::uint64_t taken(const generator& generator) {
        std::uint64_t sum = 0;
        for (const auto& each : generator.counts().money) sum += each.taken.low;
        return sum;
    }
    static std::uint64_t unknown(const generator& generator) {
        std::uint64_t sum = 0;
        for (const auto& each : generator.counts().money) sum += each.unknown.low;
        return sum;
    }
};

}  // namespace redislock::load
