// The option `fail_fast` with a scripted server and a fake clock: when the server counts as down, and the
// attempts to connect.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "scripted_peer.hpp"

namespace redislock::engine {
namespace {

struct failing_fast : testing::Test {
    connected_reactor harness{"?fail_fast=true"};

    std::unique_ptr<server_connection> connect() const {
        const auto first = send_command(harness, "FIRST");
        auto connection = harness.accept_handshake(1);
        connection->reply("+OK\r\n");
        harness.settle();
        return connection;
    }
    void go_down() {
        connect()->disconnect();
        harness.peer.stop_listening();
        harness.settle();
        ASSERT_TRUE(has_failed(*send_command(harness, "NEXT")));
    }
    template <class Operation>
    bool has_failed(Operation& operation) const {
        harness.settle();
        return operation.finished() && !operation.outcome() &&
               operation.outcome().error().code == errc::connection_failed;
    }
    std::shared_ptr<exclusive_request> watch() const {
        return harness.submit<exclusive_request>(std::vector{std::pair{std::string("WATCH"), resend::read}});
    }
};

TEST_F(failing_fast, calls_do_not_shorten_the_pauses) {
    harness.peer.stop_listening();  // a client that has never connected keeps trying, too
    ASSERT_TRUE(has_failed(*send_command(harness, "FIRST")));
    harness.peer.listen_again();
    int attempts = 0;
    for (int step = 0; step < 1000; ++step) {
        harness.pass(10 * millisecond);
        if (harness.reconnects()) ++attempts;
        ASSERT_TRUE(has_failed(*send_command(harness, "NEXT")));
        ASSERT_TRUE(has_failed(*watch()));
    }
    EXPECT_GE(attempts, 9);
    EXPECT_LE(attempts, 50);
}

TEST_F(failing_fast, reconnects_without_calls_and_one_attempt_at_a_time) {
    go_down();
    harness.peer.listen_again();
    harness.pass(second);
    const auto attempt = harness.accept();
    harness.pass(3 * second);
    EXPECT_TRUE(has_failed(*send_command(harness, "EARLY")));
    EXPECT_FALSE(harness.reconnects());
    attempt->reply(connected_reactor::handshake_replies(attempt->commands(), 2));
    harness.settle();
    EXPECT_EQ(harness.core->loop().reconnecting, 0);
    EXPECT_FALSE(has_failed(*send_command(harness, "LATE")));
    EXPECT_EQ(attempt->commands(), "LATE");
}

TEST_F(failing_fast, old_failure_does_not_count_if_the_loop_has_not_run) {
    go_down();
    harness.peer.listen_again();
    fake_time += 60 * second;
    const auto operation = send_command(harness, "LATE");
    EXPECT_EQ(harness.accept_handshake(2)->commands(), "LATE");
}

TEST_F(failing_fast, old_failure_does_not_count_if_the_loop_has_stopped_during_an_attempt) {
    go_down();
    harness.peer.listen_again();
    harness.pass(second);
    const auto attempt = harness.accept();
    harness.settle();
    attempt->reply(connected_reactor::handshake_replies(attempt->commands(), 2));
    fake_time += 60 * second;
    EXPECT_FALSE(has_failed(*send_command(harness, "LATE")));
    EXPECT_EQ(attempt->commands(), "LATE");
}

TEST_F(failing_fast, attempt_does_not_time_out_while_the_loop_does_not_run) {
    go_down();
    harness.peer.listen_again();
    fake_time += second;
    std::unique_ptr<server_connection> attempt;
    while (!(attempt = harness.peer.accept_now())) harness.core->pump(0);
    harness.pass(6 * second);  // only now the client sees that it is connected
    attempt->reply(connected_reactor::handshake_replies(attempt->commands(), 2));
    harness.pass(6 * second);
    EXPECT_EQ(harness.core->loop().reconnecting, 0);
}

TEST_F(failing_fast, silent_server_is_noticed_by_calls_on_exclusive_connections) {
    const auto idle = connect();
    harness.pass(6 * second);
    const auto first = watch();
    harness.settle();
    harness.pass(5 * second);  // the server answers no handshake
    EXPECT_TRUE(has_failed(*watch()));
}

}  // namespace
}  // namespace redislock::engine
