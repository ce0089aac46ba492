// A subscription on a scripted server: RESP2 and RESP3, errors, lost connections, and servers that stop
// responding.
#include "engine/connections/server_subscription.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <string_view>

#include "scripted_peer.hpp"

namespace redislock::engine {
namespace {

// Records notifications as text: "on", "got MESSAGE" or "off ERROR".
class recording_subscriber final : public subscriber {
public:
    void on_message(std::string_view payload) override { add("got " + std::string(payload)); }
    void on_subscribed() override { add("on"); }
    void on_unsubscribed(const error& reason) override {
        add("off " + std::string(to_string(reason.code)));
        last_reason = reason.message;
    }
    /// The notifications since the last call.
    std::string take() { return std::exchange(text_, {}); }

    std::string last_reason;

private:
    void add(const std::string& event) { text_ += (text_.empty() ? "" : ", ") + event; }
    std::string text_;
};

std::string subscribed(std::string_view kind = ">") {
    return std::string(kind) + "3\r\n" + bulk_bytes("subscribe") + bulk_bytes("ch") + ":1\r\n";
}

std::string message(std::string_view payload, std::string_view kind = ">") {
    return std::string(kind) + "3\r\n" + bulk_bytes("message") + bulk_bytes("ch") + bulk_bytes(payload);
}

constexpr std::string_view permission_error =
    "-NOPERM this user has no permissions to access one of the channels used as arguments\r\n";

struct server_subscriptions : testing::Test {
    explicit server_subscriptions(const std::string& query = {}) : harness(query) {}

    void subscribe() { subscription = harness.core->server().subscribe("ch", subscriber); }
    /// Accepts a connection on which the client has sent SUBSCRIBE.
    std::unique_ptr<server_connection> accept_subscribe() const {
        auto connection = harness.accept_handshake(1);
        EXPECT_EQ(connection->commands(), "SUBSCRIBE ch");
        return connection;
    }
    void reply(const server_connection& connection, std::string_view bytes) const {
        connection.reply(bytes);
        harness.settle();
    }
    /// Waits for the longest possible pause before the next attempt.
    void pause() const { harness.pass(second); }

    connected_reactor harness;
    recording_subscriber subscriber;
    std::unique_ptr<engine::subscription> subscription;
};

TEST_F(server_subscriptions, messages_are_delivered) {
    subscribe();
    EXPECT_EQ(subscriber.take(), "") << "subscribe() itself notifies nobody";
    const auto connection = accept_subscribe();
    EXPECT_EQ(subscriber.take(), "");
    reply(*connection, subscribed());
    EXPECT_EQ(subscriber.take(), "on");
    reply(*connection, message("one") + message("") + message(std::string_view("\0\r\n", 3)));
    EXPECT_EQ(subscriber.take(), "got one, got , got " + std::string("\0\r\n", 3));
    reply(*connection, ">2\r\n+invalidate\r\n*0\r\n" + message("two"));
    EXPECT_EQ(subscriber.take(), "got two") << "other pushes are ignored";
    EXPECT_FALSE(harness.reconnects());
}

TEST_F(server_subscriptions, unexpected_messages_are_ignored) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    const std::string begin = bulk_bytes("message") + bulk_bytes("ch");
    for (const auto& each :
         {std::string(">0\r\n"), ">2\r\n" + begin, ">3\r\n" + begin + ":1\r\n", ">3\r\n" + begin + "*0\r\n",
          ">4\r\n" + begin + ":1\r\n:1\r\n", std::string(">3\r\n_\r\n_\r\n_\r\n"), subscribed(),
          std::string("*1\r\n*1\r\n:1\r\n"), std::string(":-1\r\n"), std::string("-ERR no\r\n")})
        reply(*connection, each);
    reply(*connection, message("one"));
    EXPECT_EQ(subscriber.take(), "on, got one");
    EXPECT_FALSE(harness.reconnects());
}

TEST_F(server_subscriptions, message_can_arrive_byte_by_byte) {
    subscribe();
    const auto connection = accept_subscribe();
    for (const char each : subscribed() + message("slow")) {
        EXPECT_EQ(subscriber.take().find("got"), std::string::npos);
        reply(*connection, {&each, 1});
    }
    EXPECT_EQ(subscriber.take(), "got slow");
}

TEST_F(server_subscriptions, resp2_is_supported) {
    subscribe();
    auto connection = harness.accept();
    harness.settle();
    connection->received();
    reply(*connection, "-ERR unknown command 'HELLO'\r\n-ERR unknown subcommand\r\n");
    EXPECT_EQ(connection->commands(), "CLIENT ID | CLIENT INFO");
    reply(*connection, ":7\r\n-ERR unknown subcommand\r\n");
    EXPECT_EQ(connection->commands(), "SUBSCRIBE ch");
    reply(*connection, subscribed("*") + message("old", "*"));
    EXPECT_EQ(subscriber.take(), "on, got old");
    harness.pass(5 * second);
    EXPECT_EQ(connection->commands(), "PING");
    reply(*connection, "*2\r\n" + bulk_bytes("pong") + bulk_bytes(""));
    harness.pass(5 * second);
    EXPECT_EQ(connection->commands(), "PING");
    reply(*connection, message("still", "*"));
    harness.pass(5 * second);
    EXPECT_EQ(subscriber.take(), "got still");
}

TEST_F(server_subscriptions, rejected_subscribe_is_repeated_on_the_same_connection) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, permission_error);
    EXPECT_EQ(subscriber.take(), "off no_permission");
    EXPECT_NE(subscriber.last_reason.find("one of the channels"), std::string::npos)
        << subscriber.last_reason;
    EXPECT_TRUE(harness.logged("not subscribed to ch on unix://"));
    pause();
    EXPECT_EQ(connection->commands(), "SUBSCRIBE ch");
    reply(*connection, permission_error);
    EXPECT_EQ(subscriber.take(), "off no_permission");
    EXPECT_FALSE(harness.logged("not subscribed")) << "logged once";
    pause();
    EXPECT_EQ(connection->commands(), "SUBSCRIBE ch");
    reply(*connection, subscribed());
    EXPECT_EQ(subscriber.take(), "on");
    EXPECT_TRUE(harness.logged("subscribed again"));
}

TEST_F(server_subscriptions, resubscribes_after_a_lost_connection) {
    subscribe();
    auto connection = accept_subscribe();
    reply(*connection, subscribed());
    harness.pass(2 * second);
    connection->disconnect();
    harness.settle();
    EXPECT_EQ(subscriber.take(), "on, off connection_failed");
    harness.pass(20 * millisecond);
    connection = accept_subscribe();
    reply(*connection, subscribed() + message("again"));
    EXPECT_EQ(subscriber.take(), "on, got again");
}

TEST_F(server_subscriptions, partial_messages_are_not_delivered) {
    subscribe();
    const auto bytes = subscribed() + message("whole");
    for (std::size_t cut = 0; cut < bytes.size(); ++cut) {
        auto connection = accept_subscribe();
        subscriber.take();
        connection->reply(bytes.substr(0, cut));
        connection->disconnect();
        harness.settle();
        ASSERT_EQ(subscriber.take(),
                  cut < subscribed().size() ? "off connection_failed" : "on, off connection_failed")
            << cut;
        pause();
    }
}

TEST_F(server_subscriptions, reconnects_at_least_once_a_second) {
    harness.peer.stop_listening();
    subscribe();
    harness.settle();
    EXPECT_EQ(subscriber.take(), "off connection_failed");
    for (int i = 0; i < 10; ++i) {
        pause();
        EXPECT_TRUE(subscriber.take().starts_with("off connection_failed"));
    }
    harness.peer.listen_again();
    pause();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    EXPECT_EQ(subscriber.take(), "on");
}

TEST_F(server_subscriptions, reconnecting_backs_off_if_every_connection_is_closed_immediately) {
    subscribe();
    int attempts = 0;
    for (int i = 0; i < 1000; ++i) {
        if (auto connection = harness.peer.accept_now()) {
            ++attempts;
            harness.settle();
            connection->reply(connected_reactor::handshake_replies(connection->commands(), 1) + subscribed());
        }
        harness.pass(10 * millisecond);
    }
    EXPECT_GE(attempts, 10);
    EXPECT_LE(attempts, 60) << "in ten seconds";
}

TEST_F(server_subscriptions, idle_subscription_sends_ping) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    harness.pass(5 * second - 1);
    EXPECT_EQ(connection->commands(), "");
    harness.pass(1);
    EXPECT_EQ(connection->commands(), "PING");
    reply(*connection, "+PONG\r\n");
    harness.pass(4 * second);
    reply(*connection, message("alive"));
    harness.pass(4 * second);
    EXPECT_EQ(connection->commands(), "") << "a message makes PING unnecessary";
    harness.pass(1 * second);
    EXPECT_EQ(connection->commands(), "PING");
    EXPECT_EQ(subscriber.take(), "on, got alive");
    EXPECT_FALSE(connection->closed());
}

TEST_F(server_subscriptions, unanswered_ping_closes_the_connection) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    harness.pass(5 * second);
    harness.pass(5 * second - 1);
    EXPECT_FALSE(connection->closed());
    EXPECT_EQ(subscriber.take(), "on");
    harness.pass(1);
    EXPECT_EQ(subscriber.take(), "off connection_failed");
    EXPECT_EQ(subscriber.last_reason, "the server stopped responding");
    EXPECT_TRUE(connection->closed());
    pause();
    accept_subscribe();
}

TEST_F(server_subscriptions, unanswered_subscribe_closes_the_connection) {
    subscribe();
    const auto connection = accept_subscribe();
    harness.pass(5 * second);
    EXPECT_EQ(connection->commands(), "PING");
    reply(*connection, "+PONG\r\n");
    EXPECT_EQ(subscriber.take(), "off protocol");
    EXPECT_TRUE(connection->closed());
}

TEST_F(server_subscriptions, resubscribes_after_an_unsubscribe_by_the_server) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    reply(*connection,
          ">3\r\n" + bulk_bytes("unsubscribe") + bulk_bytes("ch") + ":0\r\n" + message("not delivered"));
    EXPECT_EQ(subscriber.take(), "on, off connection_failed");
    pause();
    const auto next = accept_subscribe();
    reply(*next, subscribed());
    EXPECT_EQ(subscriber.take(), "on");
}

TEST_F(server_subscriptions, destroyed_subscription_closes_its_connection) {
    for (const bool before_subscribed : {true, false}) {
        subscribe();
        const auto connection = accept_subscribe();
        if (!before_subscribed) reply(*connection, subscribed() + message("delivered"));
        subscriber.take();
        connection->reply(message("not delivered"));
        subscription.reset();
        harness.settle();
        pause();
        EXPECT_EQ(subscriber.take(), "");
        connection->received();  // unread bytes cause a reset, which is received first
        EXPECT_TRUE(connection->closed());
        EXPECT_FALSE(harness.reconnects());
    }
}

TEST_F(server_subscriptions, subscription_does_not_use_the_shared_connection) {
    subscribe();
    const auto connection = accept_subscribe();
    reply(*connection, subscribed());
    auto read = harness.submit<request>(command_list{"READ"}, resend::read);
    const auto shared = harness.accept_handshake(2);
    EXPECT_EQ(shared->commands(), "READ");
    reply(*shared, message("not for this connection") + "+OK\r\n");
    EXPECT_EQ(outcome_of(*read), "+OK");
    EXPECT_EQ(subscriber.take(), "on");
    shared->disconnect();
    harness.settle();
    EXPECT_EQ(subscriber.take(), "");
    EXPECT_FALSE(connection->closed());
}

struct named_server_subscriptions : server_subscriptions {
    named_server_subscriptions() : server_subscriptions("?password=secret&client_name=me&db=3") {}
};

TEST_F(named_server_subscriptions, handshake_contains_all_options) {
    subscribe();
    std::string handshake;
    const auto connection = harness.accept_handshake(1, &handshake);
    EXPECT_EQ(handshake, "HELLO 3 AUTH default secret | CLIENT INFO | CLIENT SETNAME me | SELECT 3");
    EXPECT_EQ(connection->commands(), "SUBSCRIBE ch");
}

TEST_F(named_server_subscriptions, authentication_error_is_reported_and_retried) {
    subscribe();
    for (int i = 0; i < 3; ++i) {
        const auto connection = harness.accept();
        harness.settle();
        connection->received();
        reply(*connection,
              "-WRONGPASS invalid username-password pair or user is "
              "disabled.\r\n-NOAUTH\r\n-NOAUTH\r\n-NOAUTH\r\n");
        EXPECT_EQ(subscriber.take(), "off authentication");
        EXPECT_TRUE(connection->closed());
        pause();
    }
}

}  // namespace
}  // namespace redislock::engine
