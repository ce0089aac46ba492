// The poller with real file descriptors: events, removed registrations, wake-ups and timers.
#include "engine/loop/poller.hpp"

#include <gtest/gtest.h>

#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <thread>

#include "long_limit.hpp"

namespace redislock::engine {
namespace {

class test_pipe {
public:
    test_pipe() {
        EXPECT_EQ(pipe(fds_), 0);
        for (int fd : fds_) fcntl(fd, F_SETFL, O_NONBLOCK);
    }
    test_pipe(const test_pipe&) = delete;
    test_pipe& operator=(const test_pipe&) = delete;
    ~test_pipe() {
        close(fds_[0]);
        close_write_end();
    }
    int read_end() const { return fds_[0]; }
    int write_end() const { return fds_[1]; }
    void write_byte() const { EXPECT_EQ(write(fds_[1], "x", 1), 1); }
    void close_write_end() {
        if (fds_[1] >= 0) close(fds_[1]);
        fds_[1] = -1;
    }

private:
    int fds_[2] = {-1, -1};
};

class event_counter final : public pollable {
public:
    void on_event(bool readable, bool writable) override {
        reads += readable ? 1 : 0;
        writes += writable ? 1 : 0;
    }
    int reads = 0;
    int writes = 0;
};

bool is_readable(int fd) {
    pollfd descriptor{fd, POLLIN, 0};
    return poll(&descriptor, 1, 0) == 1;
}

int count_open_files() {
    int count = 0;
    for (int fd = 0; fd < 1024; ++fd) count += fcntl(fd, F_GETFD) >= 0 ? 1 : 0;
    return count;
}

// macOS allows only 256 by default.
void allow_open_files(rlim_t count) {
    rlimit files{};
    ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = std::max(files.rlim_cur, count);
    ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &files), 0);
}

TEST(poller, events_distinguish_readable_and_writable) {
    poller poller;
    const test_pipe pipe;
    const test_pipe other;
    event_counter reader;
    event_counter writer;
    const auto token = poller.add(pipe.read_end(), reader, false);
    poller.add(other.write_end(), writer, true);
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(reader.reads, 0);
    EXPECT_EQ(writer.writes, 1);
    pipe.write_byte();
    EXPECT_TRUE(is_readable(poller.fileno()));
    poller.wait(0);
    EXPECT_FALSE(poller.dispatch()) << "no wake-up";
    EXPECT_EQ(reader.reads, 1);
    poller.remove(token, pipe.read_end());
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(reader.reads, 1);
}

TEST(poller, write_events_can_be_disabled) {
    poller poller;
    const test_pipe pipe;
    event_counter writer;
    const auto token = poller.add(pipe.write_end(), writer, true);
    poller.change(token, pipe.write_end(), false);
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(writer.writes, 0);
    poller.change(token, pipe.write_end(), true);
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(writer.writes, 1);
}

TEST(poller, closed_pipe_is_readable) {
    poller poller;
    test_pipe pipe;
    event_counter reader;
    poller.add(pipe.read_end(), reader, false);
    pipe.close_write_end();
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(reader.reads, 1);
}

// One thread collects the event, another removes its registration before it is dispatched and reuses the
// entry.
TEST(poller, events_of_removed_registrations_are_dropped) {
    poller poller;
    const test_pipe first;
    const test_pipe second;
    auto removed = std::make_unique<event_counter>();
    event_counter reused_entry;
    const auto token = poller.add(first.read_end(), *removed, false);
    first.write_byte();
    poller.wait(0);
    poller.remove(token, first.read_end());
    removed.reset();
    poller.add(second.read_end(), reused_entry, false);
    poller.dispatch();
    EXPECT_EQ(reused_entry.reads, 0);
    second.write_byte();
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(reused_entry.reads, 1);
}

TEST(poller, another_thread_can_wake_the_poller) {
    poller poller;
    auto waker = poller.wake_handle();
    std::thread other([waker] {
        waker->wake();
        waker->wake();
    });
    poller.wait(long_limit);
    other.join();
    EXPECT_TRUE(poller.dispatch());
    poller.wait(0);
    poller.dispatch();
    poller.wait(0);
    EXPECT_FALSE(poller.dispatch());
}

TEST(poller, waker_can_outlive_the_poller) {
    std::shared_ptr<waker> waker;
    {
        const poller poller;
        waker = poller.wake_handle();
    }
    waker->wake();
}

TEST(poller, descriptor_becomes_readable_at_the_armed_time) {
    poller poller;
    poller.arm(monotonic_now() - second);
    poller.wait(second);
    EXPECT_FALSE(poller.dispatch());
    EXPECT_FALSE(is_readable(poller.fileno())) << "the timer fires once";
    poller.arm(monotonic_now() + 3600 * second);
    EXPECT_FALSE(is_readable(poller.fileno()));
    poller.arm(monotonic_now() + millisecond);
    pollfd descriptor{poller.fileno(), POLLIN, 0};
    EXPECT_EQ(poll(&descriptor, 1, 10'000), 1);
    poller.wait(0);
    poller.dispatch();
    poller.arm(never);
    EXPECT_FALSE(is_readable(poller.fileno()));
}

TEST(poller, exact_wait_can_be_shorter_than_a_millisecond) {
    poller poller;
    if (!poller.is_exact()) GTEST_SKIP() << "this kernel has no epoll_pwait2";
    constexpr nanos timeout = 200 * microsecond;
    nanos shortest = never;
    // A busy machine delays many wake-ups. But if the timeout were rounded up, no wait could be this short.
    const nanos until = monotonic_now() + long_limit;
    for (int i = 0; i < 100 || (shortest >= millisecond && monotonic_now() < until); ++i) {
        const nanos before = monotonic_now();
        poller.wait_exactly(timeout);
        shortest = std::min(shortest, monotonic_now() - before);
    }
    EXPECT_GE(shortest, timeout);
    EXPECT_LT(shortest, millisecond);
    EXPECT_FALSE(poller.dispatch());
}

TEST(poller, exact_wait_collects_events) {
    poller poller;
    const test_pipe pipe;
    event_counter reader;
    poller.add(pipe.read_end(), reader, false);
    poller.wait_exactly(0);
    poller.dispatch();
    EXPECT_EQ(reader.reads, 0);
    pipe.write_byte();
    for (const nanos timeout : {nanos{0}, nanos{1}, 10 * second, never}) {
        poller.wait_exactly(timeout);
        poller.dispatch();
    }
    EXPECT_EQ(reader.reads, 4);
}

TEST(poller, number_of_events_is_not_limited) {
    allow_open_files(512);
    poller poller;
    event_counter events;
    std::vector<std::unique_ptr<test_pipe>> pipes;
    for (int i = 0; i < 150; ++i) {  // one wait collects at most 128
        pipes.push_back(std::make_unique<test_pipe>());
        poller.add(pipes.back()->read_end(), events, false);
        pipes.back()->write_byte();
    }
    char byte = 0;
    for (int round = 0; round < 3; ++round) {
        poller.wait(0);
        poller.dispatch();
    }
    EXPECT_GE(events.reads, 150) << "every pipe had an event";
    for (const auto& each : pipes) EXPECT_EQ(read(each->read_end(), &byte, 1), 1);
    const int before = events.reads;
    poller.wait(0);
    poller.dispatch();
    EXPECT_EQ(events.reads, before);
}

TEST(poller, poller_can_wait_for_other_pollers) {
    poller outer;
    poller first;
    poller second;
    event_counter first_events;
    event_counter second_events;
    const auto token = outer.add(first, first_events);
    outer.add(second, second_events);
    outer.wait(0);
    EXPECT_FALSE(outer.dispatch());
    EXPECT_EQ(first_events.reads + second_events.reads, 0);
    const test_pipe pipe;
    event_counter reader;
    second.add(pipe.read_end(), reader, false);
    pipe.write_byte();
    outer.wait(never);
    outer.dispatch();
    EXPECT_EQ(first_events.reads, 0);
    EXPECT_EQ(second_events.reads, 1) << "the pipe of the inner poller";
    second.wait(0);
    second.dispatch();
    EXPECT_EQ(reader.reads, 1);
    first.wake_handle()->wake();
    outer.wait(never);
    EXPECT_FALSE(outer.dispatch()) << "only the inner poller was woken";
    EXPECT_EQ(first_events.reads, 1);
    first.wait(0);
    EXPECT_TRUE(first.dispatch());
    first.arm(monotonic_now() + 2 * millisecond);
    while (first_events.reads < 2) {
        outer.wait(never);
        outer.dispatch();
    }
    outer.remove(token, first.fileno());
    outer.wait(0);
    outer.dispatch();
    EXPECT_EQ(first_events.reads, 2);
}

TEST(poller, forked_child_closes_all_descriptors) {
    const int without_poller = count_open_files();
    poller inherited;
    const pid_t child = fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
        inherited.abandon_after_fork();
        _exit(count_open_files() - without_poller);
    }
    int status = -1;
    ASSERT_EQ(waitpid(child, &status, 0), child);
    ASSERT_TRUE(WIFEXITED(status));
    EXPECT_EQ(WEXITSTATUS(status), 0) << "descriptors that stayed open";
}

// The inner poller closes its descriptor itself. A second close could hit a new descriptor with the same
// number.
TEST(poller, inner_poller_stays_open_when_the_outer_is_abandoned_after_a_fork) {
    poller inner;
    const pid_t child = fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
        auto* outer = std::make_unique<poller>().release();  // leaked, as in every forked child
        event_counter target;
        outer->add(inner, target);
        outer->abandon_after_fork();
        _exit(fcntl(inner.fileno(), F_GETFD) >= 0 ? 0 : 1);
    }
    int status = -1;
    ASSERT_EQ(waitpid(child, &status, 0), child);
    EXPECT_TRUE(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

}  // namespace
}  // namespace redislock::engine
