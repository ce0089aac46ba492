// A connection to a scripted server: addresses, timeouts, large messages, and servers that stop responding.
#include "engine/connections/connection.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "long_limit.hpp"
#include "scripted_peer.hpp"

namespace redislock::engine {
namespace {

TEST(connections, lost_connection_is_killed_by_id_and_address) {
    const connected_reactor harness({}, scripted_peer::over::tcp);
    auto operation = send_command(harness, "CHANGE", resend::recorded);
    auto connection = harness.accept_handshake(7);
    connection->send_reset();
    std::string handshake;
    connection = harness.accept_handshake(8, &handshake);
    EXPECT_TRUE(handshake.starts_with("HELLO 3 | CLIENT INFO | CLIENT KILL ID 7 ADDR 127.0.0.1:"))
        << handshake;
    EXPECT_EQ(connection->commands(), "CHANGE");
}

TEST(connections, lost_connection_behind_nat_is_killed_by_the_address_that_the_server_sees) {
    for (const auto over : {scripted_peer::over::tcp, scripted_peer::over::unix_socket}) {
        const connected_reactor harness({}, over);
        auto operation = send_command(harness, "CHANGE", resend::recorded);
        harness.accept_handshake(7, nullptr, "192.0.2.7:40123")->disconnect();
        std::string handshake;
        const auto connection = harness.accept_handshake(8, &handshake);
        EXPECT_EQ(handshake, "HELLO 3 | CLIENT INFO | CLIENT KILL ID 7 ADDR 192.0.2.7:40123");
        EXPECT_EQ(connection->commands(), "CHANGE");
    }
}

TEST(connections, forbidden_client_kill_is_logged) {
    const connected_reactor harness;
    auto operation = send_command(harness, "CHANGE", resend::recorded);
    harness.accept_handshake(7)->disconnect();
    auto connection = harness.accept();
    harness.settle();
    connection->reply(
        "%1\r\n+id\r\n:8\r\n+id=8 addr=x:1 laddr=x:2\r\n"
        "-NOPERM this user has no permissions to run the 'client|kill' command\r\n");
    harness.settle();
    EXPECT_TRUE(harness.logged("forbids CLIENT KILL"));
    EXPECT_NE(connection->commands().find("CHANGE"), std::string::npos);
}

TEST(connections, unanswered_handshake_ends_with_the_connect_timeout) {
    const connected_reactor harness("?connect_timeout=0.25");
    auto operation = send_command(harness, "READ");
    const auto connection = harness.accept();
    harness.pass(249 * millisecond);
    EXPECT_FALSE(operation->finished());
    harness.pass(millisecond);
    EXPECT_EQ(code_of(outcome_of(*operation)), "connection_failed");
    EXPECT_NE(
        outcome_of(*operation).find("within 0.25 s: connected, but the server did not answer the handshake"),
        std::string::npos)
        << outcome_of(*operation);
    EXPECT_TRUE(connection->closed());
}

TEST(connections, error_reply_of_a_server_that_refuses_the_connection_is_reported) {
    const connected_reactor harness;
    auto operation = send_command(harness, "READ");
    auto connection = harness.accept();
    connection->reply("-ERR max number of clients reached\r\n");
    connection->disconnect();
    harness.settle();
    EXPECT_EQ(outcome_of(*operation), "connection_failed: " + harness.core->server().name() +
                                          " refused the connection: ERR max number of clients reached");
}

TEST(connections, connection_closed_without_a_reply_may_need_tls_or_end_at_a_proxy) {
    const connected_reactor harness;
    auto operation = send_command(harness, "READ");
    harness.accept()->disconnect();
    harness.settle();
    EXPECT_NE(outcome_of(*operation).find("wants TLS"), std::string::npos) << outcome_of(*operation);
    EXPECT_NE(outcome_of(*operation).find("proxy"), std::string::npos) << outcome_of(*operation);
}

// The timeout is total: single bytes do not extend it.
TEST(connections, slow_handshake_does_not_extend_the_connect_timeout) {
    const connected_reactor harness("?connect_timeout=0.25");
    auto operation = send_command(harness, "READ");
    const auto connection = harness.accept();
    const std::string slow = "%1\r\n+id\r\n:7\r\n";
    for (std::size_t i = 0; i + 1 < slow.size(); ++i) {
        connection->reply(slow.substr(i, 1));
        harness.pass(25 * millisecond);
        if (operation->finished()) break;
    }
    EXPECT_EQ(code_of(outcome_of(*operation)), "connection_failed");
}

TEST(connections, every_address_of_a_host_is_tried) {
    const connected_reactor harness({}, scripted_peer::over::tcp);
    // "localhost" may resolve to ::1 first, where nobody listens.
    const auto port = harness.peer.url().substr(harness.peer.url().rfind(':'));
    auto localhost_reactor = reactor::make(make_backend_factory("redis://localhost" + port), fake_now);
    auto operation = std::make_shared<request>(command_list{"READ"}, resend::read);
    (*localhost_reactor)->submit(operation);
    std::unique_ptr<server_connection> connection;
    const nanos until = monotonic_now() + long_limit;  // another thread resolves the name
    while (!connection && monotonic_now() < until) {
        (*localhost_reactor)->pump(millisecond);
        connection = harness.peer.accept_now();
    }
    ASSERT_NE(connection, nullptr);
    (*localhost_reactor)->pump(0);
    EXPECT_EQ(connection->commands(), "HELLO 3 | CLIENT INFO");
}

TEST(connections, connection_error_names_the_address) {
    connected_reactor harness({}, scripted_peer::over::tcp);
    const auto address = harness.peer.url().substr(8);  // without "redis://"
    harness.peer.stop_listening();
    auto operation = send_command(harness, "READ");
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*operation)), "connection_failed");
    EXPECT_NE(outcome_of(*operation).find("cannot connect to " + address), std::string::npos)
        << outcome_of(*operation);
}

TEST(connections, large_requests_are_written_in_parts) {
    const connected_reactor harness;
    const std::string large(4'000'000, 'x');
    auto operation = send_command(harness, large, resend::never);
    auto next = send_command(harness, "NEXT");
    auto connection = harness.accept_handshake(1);
    const std::string expected = "*1\r\n$4000000\r\n" + large + "\r\n*1\r\n$4\r\nNEXT\r\n";
    std::string received;
    for (int round = 0; round < 2000 && received.size() < expected.size(); ++round) {
        received += connection->received();
        harness.core->pump(0);
    }
    EXPECT_EQ(received, expected);
    connection->reply("+1\r\n+2\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*operation) + outcome_of(*next), "+1+2");
}

TEST(connections, large_replies_are_read_in_parts) {
    const connected_reactor harness;
    auto operation = send_command(harness, "READ");
    auto connection = harness.accept_handshake(1);
    const std::string large(150'000, 'y');
    connection->reply(bulk_bytes(large));
    harness.settle();
    EXPECT_EQ(outcome_of(*operation), "\"" + large + "\"");
}

TEST(connections, unresponsive_connection_is_replaced_but_delivers_late_replies) {
    const connected_reactor harness;
    auto warm = send_command(harness, "WARM");
    auto old_connection = harness.accept_handshake(1);
    old_connection->reply("+OK\r\n");
    harness.settle();
    auto timed_out_request = send_command(harness, "ONE", resend::never, 200 * millisecond);
    auto other_request = send_command(harness, "TWO", resend::never);
    harness.settle();
    EXPECT_EQ(old_connection->commands(), "WARM | ONE | TWO");
    harness.pass(200 * millisecond);
    EXPECT_EQ(code_of(outcome_of(*timed_out_request)), "outcome_unknown");
    EXPECT_FALSE(other_request->finished());
    EXPECT_TRUE(harness.logged("stopped responding"));
    auto later = send_command(harness, "LATER", resend::never);
    auto new_connection = harness.accept_handshake(2);
    EXPECT_EQ(new_connection->commands(), "") << "nothing overtakes the abandoned change";
    old_connection->reply("+late\r\n");
    harness.pass(2 * millisecond);
    EXPECT_EQ(new_connection->commands(), "LATER") << "new requests use the new connection";
    new_connection->reply("+3\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*later), "+3");
    EXPECT_FALSE(other_request->finished() || old_connection->closed());
    old_connection->reply("+2\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*other_request), "+2");
    EXPECT_TRUE(old_connection->closed()) << "all its requests are answered";
}

TEST(connections, timeout_of_one_caller_does_not_replace_a_working_connection) {
    const connected_reactor harness;
    auto slow = send_command(harness, "SLOW", resend::never, 200 * millisecond);
    auto connection = harness.accept_handshake(1);
    auto other = send_command(harness, "OTHER");
    harness.settle();
    harness.pass(150 * millisecond);
    connection->reply("+late but there\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*slow), "+late but there");
    auto timed_out_request = send_command(harness, "THREE", resend::read, 100 * millisecond);
    harness.pass(60 * millisecond);
    connection->reply("+other\r\n");
    harness.settle();
    harness.pass(40 * millisecond);
    EXPECT_EQ(code_of(outcome_of(*timed_out_request)), "timed_out");
    EXPECT_EQ(outcome_of(*other), "+other");
    auto next = send_command(harness, "FOUR");
    harness.settle();
    EXPECT_EQ(connection->commands(), "SLOW | OTHER | THREE | FOUR")
        << "a reply arrived recently, so the connection is kept";
    EXPECT_FALSE(harness.reconnects());
}

TEST(connections, replies_to_cancelled_requests_are_discarded) {
    const connected_reactor harness;
    auto warm = send_command(harness, "WARM");
    auto connection = harness.accept_handshake(1);
    connection->reply("+OK\r\n");
    harness.settle();
    for (int round = 0; round < 20; ++round) {
        auto cancelled = harness.submit<request>(command_list{"ONE", "TWO"}, resend::never);
        auto other = send_command(harness, "THREE");
        harness.settle();
        harness.core->cancel(*cancelled);
        harness.settle();
        EXPECT_EQ(code_of(outcome_of(*cancelled)), "outcome_unknown");
        connection->reply("+1\r\n+2\r\n+three " + std::to_string(round) + "\r\n");
        harness.settle();
        ASSERT_EQ(outcome_of(*other), "+three " + std::to_string(round));
    }
}

TEST(connections, unsent_request_can_be_cancelled) {
    const connected_reactor harness;
    auto operation = send_command(harness, "CHANGE", resend::never, second);
    auto connection = harness.accept();  // connected, but the handshake is unanswered
    harness.core->cancel(*operation);
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*operation)), "cancelled");
    harness.settle();
    connection->reply(connected_reactor::handshake_replies("HELLO 3 | CLIENT INFO", 1));
    harness.settle();
    EXPECT_EQ(connection->commands(), "HELLO 3 | CLIENT INFO") << "the cancelled request is not sent";
}

TEST(connections, connection_is_closed_with_the_reactor) {
    std::unique_ptr<server_connection> connection;
    {
        const connected_reactor harness;
        auto operation = send_command(harness, "READ");
        connection = harness.accept_handshake(1);
        EXPECT_FALSE(connection->closed());
    }
    EXPECT_TRUE(connection->closed());
}

}  // namespace
}  // namespace redislock::engine
