// Coroutines: the order of resumption, flat stacks, exceptions and destruction.
#include "engine/loop/task.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace redislock::engine {
namespace {

// Puts the coroutine into the ready queue once, like every wait of the engine.
struct yield_once {
    ready_queue& queue;
    bool await_ready() const noexcept { return false; }
    void await_suspend(std::coroutine_handle<> handle) const { queue.push(handle); }
    void await_resume() const noexcept {}
};

// Suspends the coroutine and stores its handle for the test.
struct suspend_here {
    std::coroutine_handle<>& stored;
    bool await_ready() const noexcept { return false; }
    void await_suspend(std::coroutine_handle<> handle) const noexcept { stored = handle; }
    void await_resume() const noexcept {}
};

void run_all(ready_queue& queue) {
    while (!queue.empty()) queue.run_batch();
}

task<int> return_value(int value) { co_return value; }

task<int> sum_of(ready_queue& queue, int count) {
    int sum = 0;
    for (int i = 0; i < count; ++i) {
        auto child = return_value(1);
        sum += co_await std::move(child);
        if (i % 7 == 0) co_await yield_once{queue};  // mixed with other waits
    }
    co_return sum;
}

task<int> nested(int depth) {
    if (depth == 0) co_return 0;
    auto child = nested(depth - 1);
    co_return 1 + co_await std::move(child);
}

task<int> throwing() {
    throw std::runtime_error("no");
    co_return 0;
}

task<std::string> catching() {
    try {
        auto child = throwing();
        co_await std::move(child);
    } catch (const std::runtime_error& failure) {
        co_return failure.what();
    }
    co_return "not thrown";
}

void increment(void* counter) { ++*static_cast<int*>(counter); }

template <class T>
T finish(task<T> task) {
    ready_queue queue;
    int finished = 0;
    task.start(queue, {increment, &finished});
    run_all(queue);
    EXPECT_TRUE(task.done());
    EXPECT_EQ(finished, 1);
    return task.take();
}

TEST(task, task_returns_its_value) { EXPECT_EQ(finish(return_value(7)), 7); }

TEST(task, task_does_not_run_before_start) {
    bool ran = false;
    auto coroutine = [](bool& flag) -> task<int> {
        flag = true;
        co_return 0;
    }(ran);
    EXPECT_FALSE(ran);
    EXPECT_EQ(finish(std::move(coroutine)), 0);
    EXPECT_TRUE(ran);
}

TEST(task, many_ready_children_do_not_overflow_the_stack) {
    ready_queue queue;
    auto coroutine = sum_of(queue, 200'000);
    coroutine.start(queue, {});
    run_all(queue);
    EXPECT_EQ(coroutine.take(), 200'000);
}

TEST(task, tasks_can_be_nested) { EXPECT_EQ(finish(nested(1000)), 1000); }

TEST(task, exceptions_reach_the_awaiting_task) {
    EXPECT_EQ(finish(catching()), "no");
    ready_queue queue;
    auto coroutine = throwing();
    coroutine.start(queue, {});
    EXPECT_TRUE(coroutine.done());
    EXPECT_THROW(coroutine.take(), std::runtime_error);
}

TEST(task, parent_is_resumed_by_the_ready_queue) {
    ready_queue queue;
    std::vector<std::string> events;
    auto parent = [](std::vector<std::string>& log) -> task<int> {
        auto child = return_value(1);
        log.emplace_back("before");
        const int value = co_await std::move(child);
        log.emplace_back("after");
        co_return value;
    }(events);
    parent.start(queue, {});
    EXPECT_EQ(events, std::vector<std::string>{"before"});
    queue.run_batch();
    EXPECT_EQ(events.back(), "after");
}

TEST(task, suspended_task_can_be_destroyed) {
    auto shared_value = std::make_shared<int>(1);
    ready_queue queue;
    std::coroutine_handle<> handle;
    bool resumed = false;
    {
        auto coroutine = [](std::shared_ptr<int> value_in_coroutine, std::coroutine_handle<>& stored,
                            bool& flag) -> task<int> {
            co_await suspend_here{stored};
            flag = true;
            co_return *value_in_coroutine;
        }(shared_value, handle, resumed);
        coroutine.start(queue, {});
        EXPECT_EQ(shared_value.use_count(), 2);
    }
    EXPECT_EQ(shared_value.use_count(), 1);
    EXPECT_FALSE(resumed);
}

TEST(ready_queue, coroutines_pushed_during_a_batch_run_in_the_next) {
    ready_queue queue;
    std::vector<int> order;
    auto body = [](ready_queue& ready, std::vector<int>& seen, int name) -> task<int> {
        seen.push_back(name);
        co_await yield_once{ready};
        seen.push_back(name + 10);
        co_return 0;
    };
    auto first = body(queue, order, 1);
    auto second = body(queue, order, 2);
    first.start(queue, {});
    second.start(queue, {});
    EXPECT_EQ(order, (std::vector{1, 2}));
    EXPECT_FALSE(queue.empty());
    queue.run_batch();
    EXPECT_EQ(order, (std::vector{1, 2, 11, 12}));
    EXPECT_TRUE(queue.empty());
    queue.run_batch();
}

TEST(ready_queue, cleared_queue_resumes_nothing) {
    ready_queue queue;
    std::vector<int> order;
    auto coroutine = [](ready_queue& ready, std::vector<int>& seen) -> task<int> {
        co_await yield_once{ready};
        seen.push_back(1);
        co_return 0;
    }(queue, order);
    coroutine.start(queue, {});
    queue.clear();
    EXPECT_TRUE(queue.empty());
    queue.run_batch();
    EXPECT_TRUE(order.empty());
}

}  // namespace
}  // namespace redislock::engine
