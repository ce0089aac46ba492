// Repeated requests keep their order, and only one of them carries the source of an unknown script.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "resending.hpp"

namespace redislock::engine {
namespace {

TEST_F(resending, order_is_kept_if_several_scripts_are_unknown) {
    std::vector<std::shared_ptr<request>> requests(3);
    for (std::size_t i = 0; i < requests.size(); ++i)
        requests[i] = harness.submit<request>(command_list{"script", std::to_string(i)}, resend::never);
    auto connection = harness.accept_handshake(1);
    connection->received();
    for (int i = 0; i < 3; ++i) connection->reply("-NOSCRIPT No matching script.\r\n+x\r\n");
    harness.settle();
    EXPECT_EQ(connection->commands(), joined({by_source, "0", by_hash, "1", by_hash, "2"}));
    connection->reply("+a\r\n+b\r\n+c\r\n+d\r\n+e\r\n+f\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*requests[0]) + outcome_of(*requests[1]) + outcome_of(*requests[2]),
              "+a +b+c +d+e +f");
}

TEST_F(resending, new_requests_do_not_overtake_repeated_script_calls) {
    auto first = harness.submit<request>(command_list{"script"}, resend::never);
    auto connection = harness.accept_handshake(1);
    auto second = harness.submit<request>(command_list{"script"}, resend::never);
    harness.settle();
    connection->received();
    connection->reply("-NOSCRIPT No matching script.\r\n");
    auto third = harness.submit<request>(command_list{"script"}, resend::never);
    harness.settle();
    auto fourth = harness.submit<request>(command_list{"script"}, resend::never);
    harness.settle();
    EXPECT_EQ(connection->commands(), by_hash) << "sent before NOSCRIPT arrived";
    connection->reply("-NOSCRIPT No matching script.\r\n-NOSCRIPT No matching script.\r\n");
    harness.settle();
    EXPECT_EQ(connection->commands(), joined({by_source, by_hash, by_hash, by_hash}));
    connection->reply("+1\r\n+2\r\n+3\r\n+4\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*first) + outcome_of(*second) + outcome_of(*third) + outcome_of(*fourth),
              "+1+2+3+4");
}

TEST_F(resending, source_of_an_unknown_script_is_sent_once) {
    std::vector<std::shared_ptr<request>> requests(2000);
    for (auto& each : requests) each = harness.submit<request>(command_list{"script"}, resend::never);
    auto connection = harness.accept_handshake(1);
    const auto answer_all = [&](std::string_view reply) {
        std::string received;
        std::string replies;
        for (std::size_t i = 0; i < requests.size(); ++i) {
            received += connection->received();  // in parts, because it exceeds the socket's buffer
            replies += reply;
            harness.core->pump(0);
        }
        connection->reply(replies);
        harness.settle();
        return fake_channel::to_words(received);
    };
    answer_all(no_script);
    const auto repeated = answer_all("+OK\r\n");
    EXPECT_EQ(repeated.find(by_source), 0U) << "the first request sends the source";
    EXPECT_EQ(repeated.find(by_source, 1), std::string::npos);
    for (const auto& each : requests) ASSERT_EQ(outcome_of(*each), "+OK");
}

TEST_F(resending, source_is_sent_again_if_the_request_that_sent_it_was_refused) {
    auto refused = harness.submit<request>(command_list{"script"}, resend::never);
    auto other = harness.submit<request>(command_list{"script"}, resend::never);
    auto connection = harness.accept_handshake(1);
    connection->received();
    connection->reply(std::string(no_script) + std::string(no_script));
    harness.settle();
    EXPECT_EQ(connection->commands(), joined({by_source, by_hash}));
    connection->reply("-OOM command not allowed\r\n" + std::string(no_script));
    harness.settle();
    EXPECT_EQ(outcome_of(*refused), "-OOM command not allowed");
    EXPECT_EQ(connection->commands(), by_source);
    connection->reply("+OK\r\n");
    harness.settle();
    EXPECT_EQ(outcome_of(*other), "+OK");
}

TEST_F(resending, source_is_sent_by_the_next_request_if_the_first_is_cancelled) {
    auto cancelled = harness.submit<request>(command_list{"script"}, resend::never);
    auto next = harness.submit<request>(command_list{"script"}, resend::never);
    auto last = harness.submit<request>(command_list{"script"}, resend::never);
    auto connection = harness.accept_handshake(1);
    connection->received();
    connection->reply(no_script);  // the first request now waits for the replies to the others
    harness.settle();
    harness.core->cancel(*cancelled);
    connection->reply(std::string(no_script) + std::string(no_script));
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*cancelled)), "cancelled");
    EXPECT_EQ(connection->commands(), joined({by_source, by_hash}));
}

TEST_F(resending, order_is_kept_if_the_server_rejects_all_requests) {
    std::vector<std::shared_ptr<request>> requests;
    for (const auto* word : {"ONE", "TWO", "THREE"}) requests.push_back(send_command(word, resend::never));
    auto connection = harness.accept_handshake(1);
    for (int i = 0; i < 3; ++i) connection->reply("-LOADING Redis is loading\r\n");
    harness.settle();
    connection = harness.accept_handshake(2);
    EXPECT_EQ(connection->commands(), "ONE | TWO | THREE");
}

TEST_F(resending, order_is_kept_if_the_connection_is_lost_after_noscript) {
    auto script = harness.submit<request>(command_list{"script"}, resend::recorded);
    auto unanswered = send_command("UNANSWERED", resend::recorded);
    auto connection = harness.accept_handshake(1);
    connection->received();
    connection->reply("-NOSCRIPT No matching script.\r\n");
    connection->disconnect();
    auto later = send_command("LATER", resend::read);
    connection = harness.accept_handshake(2);
    EXPECT_EQ(connection->commands(), "EVAL return 1 1 k | UNANSWERED | LATER");
}

TEST_F(resending, request_cancelled_after_the_loss_is_not_repeated) {
    auto cancelled = send_command("CANCELLED", resend::recorded);
    auto other = send_command("OTHER", resend::recorded);
    auto connection = harness.accept_handshake(1);
    connection->disconnect();
    harness.settle();
    harness.core->cancel(*cancelled);
    harness.settle();
    EXPECT_EQ(code_of(outcome_of(*cancelled)), "outcome_unknown") << "it had been written before";
    connection = harness.accept_handshake(2);
    EXPECT_EQ(connection->commands(), "OTHER");
}

}  // namespace
}  // namespace redislock::engine
