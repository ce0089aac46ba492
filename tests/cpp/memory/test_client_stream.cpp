// The client's setting `change_stream`. Only the server shows the stream.
#include <gtest/gtest.h>

#include "client/client.hpp"
#include "memory/server.hpp"
#include "wire/command.hpp"

namespace redislock {
namespace {

std::int64_t length_of_stream() {
    memory::session session(memory::server::named("with-stream"));
    wire::commands request;
    request.add("XLEN", "redislock:changes");
    std::vector<wire::reply> replies;
    memory::locked_server(session.server()).execute(session, request.bytes(), replies);
    return replies.at(0).integer;
}

TEST(change_stream, follows_the_url_unless_the_settings_have_a_value) {
    const std::string_view with_stream = "memory://with-stream?change_stream=yes";
    EXPECT_TRUE(client::open(with_stream, {.change_stream = false})->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 0);
    EXPECT_TRUE(client::open(with_stream)->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 1);
    EXPECT_TRUE(client::open("memory://with-stream", {.change_stream = true})->init("ann", 1));
    EXPECT_EQ(length_of_stream(), 2);
}

}  // namespace
}  // namespace redislock
