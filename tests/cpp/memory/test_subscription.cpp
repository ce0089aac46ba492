// Publish and subscribe on memory://.
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "memory_driver.hpp"
#include "memory_fixture.hpp"

namespace redislock::memory {
namespace {

class recording_subscriber final : public engine::subscriber {
public:
    void on_message(std::string_view payload) override {
        events.emplace_back(payload);
        if (events.size() == unsubscribe_after) subscription.reset();
    }
    void on_subscribed() override { events.emplace_back("<subscribed>"); }
    void on_unsubscribed(const error& error) override { events.push_back("<" + error.message + ">"); }

    std::vector<std::string> events;
    std::size_t unsubscribe_after = 0;
    std::unique_ptr<engine::subscription> subscription;
};

/// An event loop with a backend, without a reactor.
struct test_loop {
    explicit test_loop(std::shared_ptr<server> server) {
        wire::options options;
        options.scheme = wire::scheme::memory;
        backend = memory_backend::make(loop, std::move(server), options);
    }
    void run_once(nanos timeout = 0) {
        loop.flush();
        loop.poller().wait(timeout);
        loop.turn();
    }

    engine::loop loop;
    std::unique_ptr<engine::backend> backend;
};

using strings = std::vector<std::string>;

class memory_subscription_test : public ::testing::Test {
public:
    std::shared_ptr<memory::server> server = memory::server::named("");
    test_client c{server};
    test_loop loop{server};
    recording_subscriber subscriber;
};

TEST_F(memory_subscription_test, messages_are_delivered_by_the_loop) {
    subscriber.subscription = loop.backend->subscribe("news", subscriber);
    EXPECT_EQ(c("PUBLISH", "news", "early"), "1");
    EXPECT_EQ(subscriber.events, strings{});
    loop.run_once();
    EXPECT_EQ(subscriber.events, (strings{"<subscribed>", "early"}));
    EXPECT_EQ(c("PUBLISH", "other", "x"), "0");
    EXPECT_EQ(c("PUBLISH", "news", std::string("a\0b", 3)), "1");
    EXPECT_EQ(c("EVAL", "return redis.call('publish', KEYS[1], ARGV[1])", 1, "news", "script"), "1");
    EXPECT_EQ(subscriber.events.size(), 2U);
    loop.run_once();
    EXPECT_EQ(subscriber.events, (strings{"<subscribed>", "early", std::string("a\0b", 3), "script"}));
    loop.run_once();
    EXPECT_EQ(subscriber.events.size(), 4U);
    subscriber.subscription.reset();
    EXPECT_EQ(c("PUBLISH", "news", "late"), "0");
    loop.run_once();
    EXPECT_EQ(subscriber.events.size(), 4U);
}

TEST_F(memory_subscription_test, publish_counts_the_subscribers) {
    recording_subscriber second;
    subscriber.subscription = loop.backend->subscribe("a", subscriber);
    second.subscription = loop.backend->subscribe("a", second);
    EXPECT_EQ(c("PUBLISH", "a", "x"), "2");
    subscriber.subscription.reset();
    EXPECT_EQ(c("PUBLISH", "a", "x"), "1");
    second.subscription.reset();
    EXPECT_EQ(c("PUBLISH", "a", "x"), "0");
}

TEST_F(memory_subscription_test, subscriber_can_unsubscribe_in_a_callback) {
    subscriber.unsubscribe_after = 2;
    subscriber.subscription = loop.backend->subscribe("news", subscriber);
    for (const char* text : {"1", "2", "3"}) c("PUBLISH", "news", text);
    loop.run_once();
    EXPECT_EQ(subscriber.events, (strings{"<subscribed>", "1"}));
    EXPECT_EQ(subscriber.subscription, nullptr);
    EXPECT_EQ(c("PUBLISH", "news", "x"), "0");
}

TEST_F(memory_subscription_test, queued_messages_are_dropped_after_unsubscribing) {
    subscriber.subscription = loop.backend->subscribe("news", subscriber);
    c("PUBLISH", "news", "1");
    subscriber.subscription.reset();
    loop.run_once();
    EXPECT_EQ(subscriber.events, strings{});
    {
        test_loop other_loop(server);
        recording_subscriber other_subscriber;
        other_subscriber.subscription = other_loop.backend->subscribe("news", other_subscriber);
        c("PUBLISH", "news", "2");
        other_subscriber.subscription.reset();
    }
    EXPECT_EQ(c("PUBLISH", "news", "3"), "0");
}

TEST_F(memory_subscription_test, dropped_messages_are_reported) {
    subscriber.subscription = loop.backend->subscribe("news", subscriber);
    loop.run_once();
    const std::string large(std::size_t{12} << 20, 'x');  // three exceed the limit of 32 MiB
    for (int i = 0; i < 3; ++i) c("PUBLISH", "news", large);
    c("PUBLISH", "news", "last");
    loop.run_once();
    ASSERT_EQ(subscriber.events.size(), 4U);
    EXPECT_EQ(subscriber.events[1], "<subscribed>");
    EXPECT_EQ(subscriber.events[3], "last");
}

TEST_F(memory_subscription_test, publish_wakes_the_loop_of_another_thread) {
    constexpr int messages = 1000;
    std::atomic<bool> ready = false;
    std::thread waiting([&] {
        test_loop other_loop(server);
        recording_subscriber other_subscriber;
        other_subscriber.subscription = other_loop.backend->subscribe("news", other_subscriber);
        ready = true;
        while (other_subscriber.events.size() < messages + 1) other_loop.run_once(10 * second);
        EXPECT_EQ(other_subscriber.events.back(), std::to_string(messages - 1));
        other_subscriber.subscription.reset();
    });
    while (!ready) std::this_thread::yield();
    for (int i = 0; i < messages; ++i) EXPECT_EQ(c("PUBLISH", "news", i), "1");
    waiting.join();
}

#if !defined(__SANITIZE_THREAD__)
TEST_F(memory_subscription_test, child_does_not_inherit_subscriptions) {
    subscriber.subscription = loop.backend->subscribe("news", subscriber);
    const pid_t child = fork();
    if (child == 0) _exit(c("PUBLISH", "news", "from the child") == "0" ? 0 : 1);
    int status = -1;
    ASSERT_EQ(waitpid(child, &status, 0), child);
    EXPECT_EQ(status, 0);
    EXPECT_EQ(c("PUBLISH", "news", "from the parent"), "1");
    loop.run_once();
    EXPECT_EQ(subscriber.events, (strings{"<subscribed>", "from the parent"}));
    subscriber.subscription.reset();
}
#endif

}  // namespace
}  // namespace redislock::memory
