// The histogram, compared with exact quantiles.
#include "load/histogram.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <vector>

#include "types/random.hpp"

namespace redislock::load {
namespace {

constexpr std::array<double, 9> shares{0.001, 0.01, 0.25, 0.5, 0.9, 0.95, 0.99, 0.999, 0.9999};

nanos exact_quantile(const std::vector<nanos>& sorted, double share) {
    const double rank = std::ceil(share * static_cast<double>(sorted.size()) - 1e-6);
    return sorted[static_cast<std::size_t>(std::max(rank, 1.0)) - 1];
}

void expect_exact_quantiles(std::vector<nanos> values) {
    histogram histogram;
    for (nanos each : values) histogram.record(each);
    std::ranges::sort(values);
    for (double share : shares) {
        const auto exact = static_cast<double>(exact_quantile(values, share));
        EXPECT_NEAR(static_cast<double>(histogram.quantile(share)), exact, exact * 0.001) << share;
    }
    EXPECT_EQ(histogram.count(), values.size());
    EXPECT_EQ(histogram.min(), values.front());
    EXPECT_EQ(histogram.max(), values.back());
    EXPECT_EQ(histogram.quantile(0), values.front());
    EXPECT_EQ(histogram.quantile(1), values.back());
}

TEST(histogram, new_histogram_is_empty) {
    const histogram histogram;
    EXPECT_EQ(histogram.count(), 0U);
    EXPECT_EQ(histogram.min(), 0);
    EXPECT_EQ(histogram.max(), 0);
    EXPECT_EQ(histogram.mean(), 0);
    EXPECT_EQ(histogram.quantile(0.5), 0);
}

TEST(histogram, precision_is_three_digits_from_a_microsecond_to_a_minute) {
    for (nanos value = microsecond; value <= 60 * second; value += 1 + value / 997) {
        histogram histogram;
        histogram.record(value - 1);
        histogram.record(value);
        histogram.record(2 * value);
        const auto median = static_cast<double>(histogram.quantile(0.5));
        ASSERT_NEAR(median, static_cast<double>(value), static_cast<double>(value) * 0.0005 + 0.5);
        if (value > second) value += value / 10;  // fewer steps above one second
    }
}

TEST(histogram, quantiles_of_uniform_values_are_exact) {
    random_source random(1);
    std::vector<nanos> values(100'000);
    for (nanos& each : values) each = microsecond + static_cast<nanos>(random.below(10 * millisecond));
    expect_exact_quantiles(std::move(values));
}

TEST(histogram, quantiles_are_exact_on_every_scale) {
    random_source random(2);
    std::vector<nanos> values(100'000);
    // From 1 µs to 60 s.
    for (nanos& each : values) each = static_cast<nanos>(std::pow(10.0, 3 + random.unit() * 7.778));
    expect_exact_quantiles(std::move(values));
}

TEST(histogram, quantiles_of_a_long_tail_are_exact) {
    random_source random(3);
    std::vector<nanos> values(50'000);
    for (nanos& each : values) {
        each = static_cast<nanos>(100e3 * -std::log(1 - random.unit())) + 40 * microsecond;
        if (random.below(500) == 0) each *= 300;
    }
    expect_exact_quantiles(std::move(values));
}

TEST(histogram, quantile_uses_the_nearest_rank) {
    histogram histogram;
    for (nanos value = 1; value <= 1000; ++value) histogram.record(value);
    EXPECT_EQ(histogram.quantile(0.999), 999);
    EXPECT_EQ(histogram.quantile(0.5), 500);
    EXPECT_EQ(histogram.quantile(0.0001), 1);
    EXPECT_DOUBLE_EQ(histogram.mean(), 500.5);
}

TEST(histogram, single_value_is_every_quantile) {
    for (nanos value : {nanos{0}, nanos{1}, nanos{2047}, nanos{2048}, nanos{2049}, 123'456'789 * nanos{10}}) {
        histogram histogram;
        histogram.record(value);
        for (double share : shares) EXPECT_EQ(histogram.quantile(share), value);
    }
}

TEST(histogram, merge_adds_all_values) {
    random_source random(4);
    histogram first;
    histogram second_histogram;
    histogram combined;
    for (int i = 0; i < 10'000; ++i) {
        const auto value = static_cast<nanos>(random.below(1 + (std::uint64_t{1} << random.below(36))));
        (i % 3 == 0 ? first : second_histogram).record(value);
        combined.record(value);
    }
    first.merge(second_histogram);
    first.merge(histogram{});
    EXPECT_EQ(first.count(), combined.count());
    EXPECT_EQ(first.min(), combined.min());
    EXPECT_EQ(first.max(), combined.max());
    EXPECT_NEAR(first.mean(), combined.mean(), 1e-6 * combined.mean());
    for (double share : shares) EXPECT_EQ(first.quantile(share), combined.quantile(share));
    histogram empty;
    empty.merge(combined);
    EXPECT_EQ(empty.min(), combined.min());
}

TEST(histogram, values_out_of_range_are_recorded) {
    histogram histogram;
    histogram.record(-5);
    histogram.record(never);
    histogram.record(3600 * second);
    EXPECT_EQ(histogram.count(), 3U);
    EXPECT_EQ(histogram.min(), 0);
    EXPECT_EQ(histogram.max(), never);
    EXPECT_EQ(histogram.quantile(0.1), 0);
    EXPECT_EQ(histogram.quantile(0.9), never);
    histogram.clear();
    EXPECT_EQ(histogram.count(), 0U);
    EXPECT_EQ(histogram.max(), 0);
    EXPECT_EQ(histogram.quantile(0.5), 0);
}

TEST(histogram, encoded_histogram_can_be_merged) {
    random_source random(7);
    histogram first;
    histogram second_histogram;
    histogram combined;
    for (int i = 0; i < 10'000; ++i) {
        const auto value = static_cast<nanos>(random.below(std::uint64_t{1} << (i % 40)));
        (i % 3 == 0 ? first : second_histogram).record(value);
        combined.record(value);
    }
    histogram merged;
    EXPECT_TRUE(merged.merge_encoded(histogram().encode()));  // an empty histogram
    EXPECT_EQ(merged.count(), 0U);
    EXPECT_TRUE(merged.merge_encoded(first.encode()));
    EXPECT_TRUE(merged.merge_encoded(second_histogram.encode()));
    EXPECT_EQ(merged.count(), combined.count());
    EXPECT_EQ(merged.min(), combined.min());
    EXPECT_EQ(merged.max(), combined.max());
    EXPECT_NEAR(merged.mean(), combined.mean(), combined.mean() * 1e-9);
    for (double share : shares) EXPECT_EQ(merged.quantile(share), combined.quantile(share)) << share;
}

TEST(histogram, invalid_text_changes_nothing) {
    histogram source;
    source.record(5);
    source.record(70'000);
    const std::string text = source.encode();
    histogram unchanged;
    for (std::size_t length = 1; length < text.size(); ++length) {
        if (unchanged.merge_encoded(std::string_view(text).substr(0, length))) {
            EXPECT_LT(unchanged.count(), source.count());  // a text cut between two counters is valid
            unchanged.clear();
        }
    }
    EXPECT_FALSE(unchanged.merge_encoded(text + std::string(20, '\xFF')));
    EXPECT_FALSE(unchanged.merge_encoded(text + "\xFF\xFF\xFF\x01\x01"));  // a counter that does not exist
    EXPECT_EQ(unchanged.count(), 0U);
}

}  // namespace
}  // namespace redislock::load
