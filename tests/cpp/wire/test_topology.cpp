// What servers say about other servers: addresses, CLUSTER SLOTS, redirections.
#include "wire/topology.hpp"

#include <gtest/gtest.h>

#include <string>

#include "reply_text.hpp"

namespace redislock::wire {
namespace {

TEST(topology, addresses_are_parsed) {
    EXPECT_EQ(parse_address("10.0.0.1:6379"), (server_address{"10.0.0.1", 6379}));
    EXPECT_EQ(parse_address("::1:6379"), (server_address{"::1", 6379}));  // as in MOVED
    EXPECT_EQ(parse_address("[::1]:6379"), (server_address{"::1", 6379}));
    EXPECT_EQ(parse_address(":7004"),
              (server_address{"", 7004}));  // the server does not know its own address
    EXPECT_EQ(parse_address("?:7004"), (server_address{"", 7004}));
    for (const auto* text : {"", "host", "host:", "host:0", "host:65536", "host:1x"})
        EXPECT_EQ(parse_address(text), std::nullopt) << text;
    EXPECT_EQ(to_text(server_address{"::1", 6379}), "[::1]:6379");
}

TEST(topology, slots_are_parsed) {
    const auto node = [](reply host, int port) {
        return list({std::move(host), number(port), bulk("id" + std::to_string(port))});
    };
    const auto ranges =
        parse_slots(list({list({number(0), number(5460), node(bulk("a"), 7000), node(nil(), 7001)}),
                          list({number(5461), number(16383), list({bulk("?"), number(7002)})})}));
    ASSERT_TRUE(ranges);
    ASSERT_EQ(ranges->size(), 2U);
    EXPECT_EQ((*ranges)[0].last, 5460);
    EXPECT_EQ((*ranges)[0].master, (listed_node{{"a", 7000}, "id7000"}));
    EXPECT_EQ((*ranges)[0].replicas, (std::vector<listed_node>{{{"", 7001}, "id7001"}}));
    EXPECT_EQ((*ranges)[1].master, (listed_node{{"", 7002}, ""}));
}

TEST(topology, master_with_port_0_has_no_address) {
    const auto ranges =
        parse_slots(list({list({number(0), number(9), list({bulk(""), number(0), bulk("id")})})}));
    ASSERT_TRUE(ranges);
    EXPECT_FALSE(ranges->front().has_address);
    EXPECT_EQ(ranges->front().master.id, "id");
}

TEST(topology, invalid_slots_are_refused) {
    const auto server = list({bulk("a"), number(7000)});
    for (const auto& range : {list({number(0), number(16384), server}), list({number(5), number(4), server}),
                              list({number(-1), number(4), server}), list({number(0), number(1)}),
                              list({number(0), number(1), list({bulk("a"), number(70000)})}), bulk("text")}) {
        const auto parsed = parse_slots(list({range}));
        ASSERT_FALSE(parsed) << to_text(range);
        EXPECT_EQ(parsed.error().code, errc::protocol);
    }
    EXPECT_EQ(parse_slots(error_reply("ERR no cluster")).error().code, errc::server_refused);
}

TEST(topology, role_is_read) {
    const auto replica = list({bulk("10.0.0.2"), bulk("6379"), bulk("17")});
    EXPECT_TRUE(is_master_role(list({bulk("master"), number(17), list({replica, replica})})));
    for (const auto& other : {list({bulk("slave"), bulk("10.0.0.1"), number(6379)}), error_reply("NOPERM")})
        EXPECT_FALSE(is_master_role(other));
}

TEST(refusal, redirections_name_slot_and_server) {
    for (const auto* text :
         {"MOVED 866 10.0.0.2:6381", "EXECABORT Transaction discarded because of: MOVED 866 10.0.0.2:6381"}) {
        const auto moved = read_refusal(error_reply(text));
        ASSERT_TRUE(moved) << text;
        EXPECT_EQ(moved->kind, refusal::kind::moved);
        EXPECT_EQ(moved->slot, 866);
        EXPECT_EQ(moved->address, (server_address{"10.0.0.2", 6381}));
        EXPECT_EQ(moved->text, text);
    }
    EXPECT_EQ(read_refusal(error_reply("ASK 1 a:1"))->kind, refusal::kind::ask);
    for (const auto* text : {"MOVED", "MOVED x a:1", "MOVED 16384 a:1", "MOVED 1 a", "ASK 1"})
        EXPECT_FALSE(read_refusal(error_reply(text))) << text;
}

TEST(refusal, replicas_and_unavailable_slots_apply_nothing) {
    for (const auto* text :
         {"READONLY You can't write against a read only replica.", "LOADING Redis is loading",
          "MASTERDOWN Link with MASTER is down", "CLUSTERDOWN Hash slot not served", "TRYAGAIN Multiple keys",
          "ERR Error running script (call to f_6b1bf): @user_script:3: -READONLY You can't write",
          "MOVED 3820 :0", "ASK 3820 ?:0", "ERR Error running script: -LOADING Redis is loading",
          "EXECABORT Transaction discarded because of: READONLY You can't write against a replica."}) {
        const auto refused = read_refusal(error_reply(text));
        ASSERT_TRUE(refused) << text;
        EXPECT_EQ(refused->kind, refusal::kind::unavailable);
    }
    for (const auto* text : {"ERR no", "NOSCRIPT No matching script", "READONLYX", "OOM command not allowed",
                             "EXECABORT Transaction discarded because of: OOM command not allowed",
                             "EXECABORT Transaction discarded because of previous errors.", ""}) {
        EXPECT_FALSE(read_refusal(error_reply(text))) << text;
    }
    EXPECT_FALSE(read_refusal(bulk("READONLY is a user's own text here")));
    EXPECT_FALSE(read_refusal(nil()));
}

}  // namespace
}  // namespace redislock::wire
