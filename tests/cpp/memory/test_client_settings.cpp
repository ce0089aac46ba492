// The client's settings that can be in the URL. Only the server shows their effects.
#include <gtest/gtest.h>

#include "client/client.hpp"
#include "memory/server.hpp"
#include "wire/command.hpp"

namespace redislock {
namespace {

std::int64_t read_number(const std::string& server, std::string_view command, std::string_view key) {
    memory::session session(memory::server::named(server));
    wire::commands request;
    request.add(command, key);
    std::vector<wire::reply> replies;
    memory::locked_server(session.server()).execute(session, request.bytes(), replies);
    return replies.at(0).integer;
}

std::int64_t length_of_stream() { return read_number("with-stream", "XLEN", "redislock:changes"); }

TEST(change_stream, follows_the_url_unless_the_settings_have_a_value) {
    const std::string_view with_stream = "memory://with-stream?change_stream=yes";
    EXPECT_TRUE(client::open(with_stream, {.change_stream = false})->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 0);
    EXPECT_TRUE(client::open(with_stream)->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 1);
    EXPECT_TRUE(client::open("memory://with-stream", {.change_stream = true})->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 2);
}

TEST(history_limit, follows_the_url_unless_the_settings_have_a_value) {
    const std::string_view url = "memory://long-history?history_limit=1000";
    const auto length = [] { return read_number("long-history", "LLEN", "redislock:{ann}:history"); };
    const auto application = client::open(url);
    EXPECT_TRUE(application->init("ann", 0));
    for (int i = 0; i < 120; ++i) EXPECT_TRUE(application->deposit("ann", 1));
    EXPECT_EQ(length(), 120);
    EXPECT_TRUE(client::open(url, {.history_limit = 100})->deposit("ann", 1));
    EXPECT_EQ(length(), 100);
}

TEST(idempotency_ttl, follows_the_url) {
    const auto application = client::open("memory://long-keys?idempotency_ttl=604800");
    EXPECT_TRUE(application->init("ann", 0));
    EXPECT_TRUE(application->deposit("ann", 1, {.idempotency_key = "k"}));
    const auto milliseconds = read_number("long-keys", "PTTL", "redislock:{ann}:once:k");
    EXPECT_GT(milliseconds, 604'000'000);
    EXPECT_LE(milliseconds, 604'800'000);
}

}  // namespace
}  // namespace redislock
