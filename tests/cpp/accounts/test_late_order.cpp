// The server does not store that it has refused an order. So after a lost reply, a refusal is only certain if
// the first attempt can no longer arrive.
#include <gtest/gtest.h>

#include <string>

#include "engine/scripted_peer.hpp"
#include "strategy_fixture.hpp"

namespace redislock::accounts {
namespace {

constexpr std::string_view refused_order = "status=insufficient balances=2 unstored=yes";
constexpr std::string_view killed = ":1\r\n";
constexpr std::string_view kill_refused = "-NOPERM no permissions to run the 'client|kill' command\r\n";

struct late_order : engine::connected_test {
    std::shared_ptr<strategy_call> order() const {
        return harness.submit<strategy_call>(
            &withdraw_lua, settings{}, change{*key_scheme::make("p")->keys_of("tee", stock_kind), 3, "id"});
    }
    std::string answer(strategy_call& call, std::string_view reply) const {
        harness.settle();
        EXPECT_TRUE(connection->commands().starts_with("EVALSHA "));
        connection->reply(engine::bulk_bytes(reply));
        harness.settle();
        return call.code();
    }
    // Sends an order, and loses the connection before the reply. The client then sends the order again.
    std::string after_a_loss(int client_id, std::string_view reply_to_kill, std::string_view reply) {
        const auto call = order();
        harness.accept_handshake(client_id)->disconnect();
        connection = harness.accept();
        harness.settle();
        EXPECT_EQ(connection->commands().ends_with("CLIENT KILL ID 7"), client_id == 7);
        connection->reply(
            engine::connected_reactor::handshake_replies("HELLO 3 | CLIENT INFO", 8).append(reply_to_kill));
        return answer(*call, reply);
    }

    std::unique_ptr<engine::server_connection> connection;
};

TEST_F(late_order, refusal_is_certain_if_the_lost_connection_was_killed) {
    EXPECT_EQ(after_a_loss(7, killed, refused_order), "insufficient 2");
}

TEST_F(late_order, refusal_is_uncertain_if_the_server_forbids_the_kill) {
    EXPECT_EQ(after_a_loss(7, kill_refused, refused_order), "outcome_unknown");
    EXPECT_EQ(answer(*order(), refused_order), "insufficient 2") << "the next order is sent only once";
}

TEST_F(late_order, refusal_is_uncertain_if_the_lost_connection_had_no_id) {
    EXPECT_EQ(after_a_loss(0, "", refused_order), "outcome_unknown");
}

TEST_F(late_order, stored_refusal_is_certain_without_a_kill) {
    EXPECT_EQ(after_a_loss(7, kill_refused, "status=insufficient balances=2"), "insufficient 2");
}

}  // namespace
}  // namespace redislock::accounts
