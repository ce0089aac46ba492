// The shared connection with a scripted server: order, split replies, reconnecting, and permanent errors.
#include "engine/connections/shared_channel.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "scripted_peer.hpp"

namespace redislock::engine {
namespace {

struct shared_channels : connected_test {};

TEST_F(shared_channels, requests_are_written_together) {
    auto first = send_command("ONE");
    auto second = harness.submit<request>(command_list{"TWO", "THREE"}, resend::read);
    const auto connection = harness.accept_handshake(1);
    EXPECT_EQ(connection->commands(), "ONE | TWO | THREE");
    connection->reply("+1\r\n+2\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*first), "+1");
    EXPECT_FALSE(second->finished());
    connection->reply("+3\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*second), "+2 +3");
}

TEST_F(shared_channels, each_request_gets_its_own_replies_even_if_split) {
    const std::string replies = bulk_bytes("one") + ">2\r\n+invalidate\r\n*1\r\n" + bulk_bytes("k") +
                                ":2\r\n" + "*2\r\n" + bulk_bytes("3") + "$-1\r\n" + "-ERR four\r\n";
    auto warm = send_command("WARM");
    const auto connection = harness.accept_handshake(1);
    connection->reply("+OK\r\n");
    for (std::size_t cut = 0; cut <= replies.size(); ++cut) {
        auto first = send_command("ONE");
        auto second = harness.submit<request>(command_list{"TWO", "THREE"}, resend::never);
        auto third = send_command("FOUR", resend::recorded);
        harness.settle();
        connection->reply(std::string_view(replies).substr(0, cut));
        harness.settle();
        connection->reply(std::string_view(replies).substr(cut));
        harness.settle();
        ASSERT_EQ(outcome_of(*first), "\"one\"") << "cut at " << cut;
        ASSERT_EQ(outcome_of(*second), ":2 [\"3\" nil]");
        ASSERT_EQ(outcome_of(*third), "-ERR four");
    }
    EXPECT_FALSE(harness.reconnects());
}

TEST_F(shared_channels, replies_can_arrive_byte_by_byte) {
    auto operation = harness.submit<request>(command_list{"ONE", "TWO"}, resend::never);
    const auto connection = harness.accept_handshake(1);
    for (char c : std::string("$5\r\nhello\r\n*1\r\n:7\r\n")) {
        EXPECT_FALSE(operation->finished());
        connection->reply(std::string_view(&c, 1));
        harness.settle();
    }
    EXPECT_EQ(outcome_of(*operation), "\"hello\" [:7]");
}

TEST_F(shared_channels, reply_received_before_the_connection_is_closed_is_used) {
    auto operation = send_command("ONCE", resend::never);
    auto connection = harness.accept_handshake(1);
    connection->reply("+OK\r\n");
    connection->disconnect();
    harness.settle();
    EXPECT_EQ(outcome_of(*operation), "+OK");
}

TEST_F(shared_channels, reconnects_immediately_then_backs_off) {
    auto operation = send_command("READ", resend::read, 60 * second);
    harness.accept_handshake(1)->disconnect();
    harness.accept()->disconnect();
    int attempts = 0;
    nanos longest = 0;
    for (nanos waited = 0; waited < 20 * second;) {
        EXPECT_FALSE(harness.reconnects()) << "not before the pause is over";
        nanos pause = 0;
        while (!harness.reconnects() && pause < 2 * second) {
            fake_time += millisecond;
            pause += millisecond;
        }
        waited += pause;
        longest = std::max(longest, pause);
        ASSERT_LE(pause, second + millisecond);
        ASSERT_LE(pause, (20 * millisecond << std::min(attempts, 10)) + millisecond)
            << "attempt " << attempts;
        ++attempts;
    }
    EXPECT_GT(attempts, 20) << "pauses are a random part of at most 1 s";
    EXPECT_GT(longest, 300 * millisecond);
    EXPECT_FALSE(operation->finished());
    harness.pass(60 * second);
    EXPECT_EQ(code_of(outcome_of(*operation)), "timed_out");
}

TEST_F(shared_channels, backoff_is_reset_by_a_reply) {
    auto warm = send_command("WARM");
    auto connection = harness.accept_handshake(1);
    for (int round = 0; round < 3; ++round) {
        connection->reply("+OK\r\n");
        auto operation = send_command("READ");
        harness.settle();
        connection->disconnect();
        connection = harness.accept_handshake(2);
        EXPECT_EQ(connection->commands(), "READ");
    }
}

TEST_F(shared_channels, fails_immediately_if_no_connection_ever_succeeded) {
    harness.peer.stop_listening();
    auto operation = send_command("READ");
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*operation)), "connection_failed");
    EXPECT_NE(outcome_of(*operation).find("cannot connect to"), std::string::npos);
    harness.peer.listen_again();
    auto next = send_command("READ");
    EXPECT_TRUE(harness.reconnects()) << "the next request connects again";
}

TEST_F(shared_channels, invalid_reply_fails_all_requests) {
    auto operation = send_command("ONCE", resend::never);
    auto other = send_command("READ", resend::read);
    auto connection = harness.accept_handshake(1);
    connection->reply("HTTP/1.1 400 Bad Request\r\n");
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*operation)), "outcome_unknown");
    EXPECT_EQ(code_of(outcome_of(*other)), "protocol");
}

TEST_F(shared_channels, unexpected_reply_closes_the_connection) {
    auto operation = send_command("ONE");
    auto connection = harness.accept_handshake(1);
    connection->reply("+1\r\n+2\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*operation), "+1");
    EXPECT_TRUE(connection->closed());
}

TEST_F(shared_channels, resp2_is_remembered) {
    auto operation = send_command("READ");
    auto connection = harness.accept();
    EXPECT_EQ(connection->commands(), "HELLO 3 | CLIENT INFO");
    connection->reply("-ERR unknown command 'HELLO'\r\n-ERR unknown subcommand\r\n");
    harness.settle();
    EXPECT_EQ(connection->commands(), "CLIENT ID | CLIENT INFO");
    connection->reply(":7\r\n-ERR unknown subcommand\r\n");
    harness.settle();
    EXPECT_EQ(connection->commands(), "READ");
    connection->disconnect();
    connection = harness.accept();
    EXPECT_EQ(connection->commands(), "CLIENT ID | CLIENT INFO");
}

TEST_F(shared_channels, wrong_password_fails_all_requests_without_a_retry) {
    auto operation = send_command("READ");
    auto other = send_command("OTHER");
    auto connection = harness.accept();
    connection->reply(
        "-NOAUTH HELLO must be called with the client already authenticated\r\n"
        "-NOAUTH Authentication required.\r\n");
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*operation)), "authentication");
    EXPECT_EQ(code_of(outcome_of(*other)), "authentication");
    EXPECT_FALSE(harness.reconnects());
    harness.pass(2 * second);
    EXPECT_FALSE(harness.reconnects());
}

TEST_F(shared_channels, closed_idle_connection_is_detected_before_writing) {
    auto operation = send_command("FIRST", resend::never);
    auto connection = harness.accept_handshake(1);
    connection->reply("+1\r\n");
    harness.settle();
    connection->disconnect();       // the loop does not notice this before the next request
    fake_time += 11 * millisecond;  // idle connections are checked after 10 ms
    auto next = send_command("SECOND", resend::never);
    connection = harness.accept_handshake(2);
    EXPECT_EQ(connection->commands(), "SECOND");
    connection->reply("+2\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*next), "+2");
}

TEST_F(shared_channels, timeout_error_contains_the_state_of_the_connection) {
    auto operation = send_command("READ", resend::read, second);
    auto connection = harness.accept_handshake(1);
    harness.pass(second);
    EXPECT_NE(outcome_of(*operation).find("waiting for unix://"), std::string::npos)
        << outcome_of(*operation);
    harness.peer.stop_listening();
    connection->disconnect();
    harness.settle();
    auto next = send_command("READ", resend::read, second);
    harness.settle();
    harness.pass(second);
    EXPECT_NE(outcome_of(*next).find("not connected to unix://"), std::string::npos) << outcome_of(*next);
}

}  // namespace
}  // namespace redislock::engine
