// Host names that are resolved immediately, and by another thread.
#include "wire/resolve.hpp"

#include <gtest/gtest.h>
#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <memory>
#include <string>
#include <thread>

namespace redislock::wire {
namespace {

// Waits for the lookup thread, but less long than ctest allows.
void wait_for(const std::atomic<int>& notified) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(50);
    while (notified == 0 && std::chrono::steady_clock::now() < deadline) std::this_thread::yield();
}

TEST(resolve, numeric_addresses_are_resolved_immediately) {
    for (const auto* number : {"127.0.0.1", "::1", "2001:db8::1"}) {
        auto pending_lookup = lookup::start(number, [] { FAIL() << "no thread is needed"; });
        ASSERT_TRUE(pending_lookup->ready());
        const auto result = pending_lookup->take();
        ASSERT_TRUE(result.has_value());
        EXPECT_EQ(*result, addresses{number});
    }
}

TEST(resolve, localhost_is_resolved_immediately) {
    auto pending_lookup = lookup::start("localhost", [] { FAIL() << "no thread is needed"; });
    ASSERT_TRUE(pending_lookup->ready());
    const auto result = pending_lookup->take();
    ASSERT_TRUE(result.has_value());
    EXPECT_TRUE(std::ranges::any_of(
        *result, [](const std::string& each) { return each == "127.0.0.1" || each == "::1"; }));
}

TEST(resolve, other_names_are_resolved_by_a_thread_that_notifies_once) {
    std::atomic<int> notified = 0;
    auto pending_lookup = lookup::start("no-such-host.invalid", [&notified] { ++notified; });
    wait_for(notified);
    EXPECT_EQ(notified, 1);
    ASSERT_TRUE(pending_lookup->ready());
    const auto result = pending_lookup->take();
    ASSERT_FALSE(result.has_value());
    EXPECT_EQ(result.error().code, errc::connection_failed);
    EXPECT_NE(result.error().message.find("no-such-host.invalid"), std::string::npos);
}

TEST(resolve, lookup_can_be_dropped) {
    auto notified = std::make_shared<std::atomic<int>>(0);
    lookup::start("no-such-host.invalid", [notified] { ++*notified; }).reset();
    wait_for(*notified);
    EXPECT_EQ(*notified, 1);
}

#ifdef __GLIBC__
// Requests a stack that is larger than the address space, so that no thread can be created. With a smaller
// size, qemu would try to provide it, and use all memory.
class thread_creation_disabled {
public:
    thread_creation_disabled() {
        pthread_getattr_default_np(&before_);
        pthread_attr_t huge;
        pthread_attr_init(&huge);
        pthread_attr_setstacksize(&huge, std::size_t{1} << 62U);
        pthread_setattr_default_np(&huge);
        pthread_attr_destroy(&huge);
    }
    thread_creation_disabled(const thread_creation_disabled&) = delete;
    thread_creation_disabled& operator=(const thread_creation_disabled&) = delete;
    ~thread_creation_disabled() { pthread_setattr_default_np(&before_); }

private:
    pthread_attr_t before_{};
};

TEST(resolve, fails_without_a_thread_and_restores_the_signal_mask) {
    sigset_t before;
    pthread_sigmask(SIG_SETMASK, nullptr, &before);
    std::shared_ptr<lookup> pending_lookup;
    {
        const thread_creation_disabled guard;
        pending_lookup = lookup::start("no-such-host.invalid", [] { FAIL() << "no thread was started"; });
    }
    ASSERT_TRUE(pending_lookup->ready());
    const auto result = pending_lookup->take();
    ASSERT_FALSE(result.has_value());
    EXPECT_EQ(result.error().code, errc::connection_failed);
    EXPECT_NE(result.error().message.find("no thread"), std::string::npos);
    sigset_t after;
    pthread_sigmask(SIG_SETMASK, nullptr, &after);
    EXPECT_EQ(sigismember(&after, SIGINT), sigismember(&before, SIGINT));
}
#endif

}  // namespace
}  // namespace redislock::wire
