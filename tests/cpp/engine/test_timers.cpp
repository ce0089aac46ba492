// The timer queue, compared with a plain list, and changes from within a callback.
#include "engine/loop/timers.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <vector>

#include "types/random.hpp"

namespace redislock::engine {
namespace {

class test_timer final : public timer {
public:
    explicit test_timer(std::function<void()> callback = {}) : callback_(std::move(callback)) {}
    int calls = 0;

private:
    void on_timer() override {
        ++calls;
        if (callback_) callback_();
    }
    std::function<void()> callback_;
};

TEST(timers, timers_fire_in_order) {
    timer_queue queue;
    std::vector<int> order;
    test_timer first([&] { order.push_back(1); });
    test_timer second([&] { order.push_back(2); });
    test_timer third([&] { order.push_back(3); });
    queue.arm(third, 30);
    queue.arm(first, 10);
    queue.arm(second, 20);
    EXPECT_EQ(queue.earliest(), 10);
    queue.run(9);
    EXPECT_TRUE(order.empty());
    queue.run(20);
    EXPECT_EQ(order, (std::vector{1, 2}));
    EXPECT_EQ(queue.earliest(), 30);
    EXPECT_FALSE(first.timer_is_armed());
    EXPECT_TRUE(third.timer_is_armed());
}

TEST(timers, timer_can_be_rearmed) {
    timer_queue queue;
    test_timer timer;
    queue.arm(timer, 10);
    queue.arm(timer, 50);
    EXPECT_EQ(queue.earliest(), 50);
    queue.run(20);
    EXPECT_EQ(timer.calls, 0);
    queue.run(50);
    queue.run(100);
    EXPECT_EQ(timer.calls, 1);
    EXPECT_EQ(queue.earliest(), never);
}

TEST(timers, timer_is_cancelled_explicitly_or_by_its_destructor) {
    timer_queue queue;
    test_timer remaining;
    auto destroyed = std::make_unique<test_timer>();
    test_timer cancelled;
    queue.arm(*destroyed, 1);
    queue.arm(cancelled, 2);
    queue.arm(remaining, 3);
    destroyed.reset();
    cancelled.cancel_timer();
    cancelled.cancel_timer();
    queue.run(10);
    EXPECT_EQ(cancelled.calls, 0);
    EXPECT_EQ(remaining.calls, 1);
}

TEST(timers, timer_can_outlive_the_queue) {
    test_timer remaining;
    {
        timer_queue queue;
        queue.arm(remaining, 1);
    }
    EXPECT_FALSE(remaining.timer_is_armed());
    remaining.cancel_timer();
}

TEST(timers, callback_can_change_timers) {
    timer_queue queue;
    test_timer cancelled_by_callback;
    test_timer late;
    test_timer already_due;
    test_timer rearmed([&] {
        cancelled_by_callback.cancel_timer();
        queue.arm(late, 100);
        queue.arm(already_due, 5);
        if (rearmed.calls == 1) queue.arm(rearmed, 20);
    });
    queue.arm(rearmed, 1);
    queue.arm(cancelled_by_callback, 2);
    queue.run(10);
    EXPECT_EQ(cancelled_by_callback.calls, 0);
    EXPECT_EQ(already_due.calls, 1) << "armed for a time that has passed: in the same run";
    EXPECT_EQ(late.calls, 0);
    queue.run(20);
    EXPECT_EQ(rearmed.calls, 2);
}

TEST(timers, queue_agrees_with_a_plain_list) {
    timer_queue queue;
    random_source random(3);
    std::vector<std::unique_ptr<test_timer>> timers(60);
    std::vector<nanos> model(60, never);  // when each timer is due
    std::vector<int> expected(60, 0);
    for (auto& each : timers) each = std::make_unique<test_timer>();
    nanos now = 0;
    for (int step = 0; step < 20'000; ++step) {
        const auto index = static_cast<std::size_t>(random.below(60));
        switch (random.below(4)) {
            case 0:
            case 1:
                model[index] = now + static_cast<nanos>(random.below(100));
                queue.arm(*timers[index], model[index]);
                break;
            case 2:
                model[index] = never;
                timers[index]->cancel_timer();
                break;
            default:
                now += static_cast<nanos>(random.below(20));
                for (std::size_t i = 0; i < 60; ++i) {
                    if (model[i] > now) continue;
                    model[i] = never;
                    ++expected[i];
                }
                queue.run(now);
        }
        ASSERT_EQ(queue.earliest(), *std::ranges::min_element(model));
    }
    for (std::size_t i = 0; i < 60; ++i) EXPECT_EQ(timers[i]->calls, expected[i]);
}

}  // namespace
}  // namespace redislock::engine
