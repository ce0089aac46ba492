// The pool of exclusive connections: its limit, its queue, and connections that fail.
#include "engine/operations/connection_pool.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <utility>

#include "fake_engine.hpp"

namespace redislock::engine {
namespace {

class pool_user final : public connection_waiter {
public:
    explicit pool_user(connection_pool& pool) : pool_(pool) {}
    pool_user(const pool_user&) = delete;
    pool_user& operator=(const pool_user&) = delete;
    ~pool_user() { pool_.remove_waiter(*this); }
    void on_connection(std::unique_ptr<channel> channel, bool watching) override {
        connection = exclusive_connection(pool_, std::move(channel));
        connection.watching = watching;
        ++grants;
    }
    channel* channel_in_use() const { return connection ? &connection.channel() : nullptr; }

    exclusive_connection connection;
    int grants = 0;

private:
    connection_pool& pool_;
};

struct pooled_connections : testing::Test {
    fake_backend server;
    connection_pool pool{server};
};

TEST_F(pooled_connections, connections_are_opened_on_demand_and_reused) {
    pool_user first(pool);
    pool.request(first, "key");
    ASSERT_TRUE(first.connection);
    channel* const used = first.channel_in_use();
    first.connection.release();
    EXPECT_FALSE(first.connection);
    pool_user second(pool);
    pool.request(second, "key");
    EXPECT_EQ(second.channel_in_use(), used);
    EXPECT_EQ(server.made, 1);
}

TEST_F(pooled_connections, number_of_connections_is_limited) {
    server.limit = 2;
    pool_user a(pool);
    pool_user b(pool);
    pool_user c(pool);
    for (auto* each : {&a, &b, &c}) pool.request(*each, "key");
    EXPECT_TRUE(a.connection && b.connection);
    EXPECT_EQ(c.grants, 0);
    EXPECT_EQ(server.made, 2);
    EXPECT_EQ(pool.longest_queue(), 1U);
}

TEST_F(pooled_connections, waiters_are_served_in_order) {
    server.limit = 1;
    pool_user holder(pool);
    pool_user first(pool);
    pool_user second(pool);
    pool_user third(pool);
    for (auto* each : {&holder, &first, &second, &third}) pool.request(*each, "key");
    EXPECT_EQ(pool.longest_queue(), 3U);
    holder.connection.release();
    EXPECT_TRUE(first.connection);
    EXPECT_EQ(second.grants + third.grants, 0);
    pool.request(holder, "key");  // queued behind the others
    first.connection.release();
    EXPECT_TRUE(second.connection);
    second.connection.release();
    EXPECT_TRUE(third.connection);
    third.connection.release();
    EXPECT_TRUE(holder.connection);
    EXPECT_EQ(server.made, 1);
}

TEST_F(pooled_connections, removed_waiter_is_skipped) {
    server.limit = 1;
    pool_user holder(pool);
    pool_user gone(pool);
    pool_user waiting(pool);
    for (auto* each : {&holder, &gone, &waiting}) pool.request(*each, "key");
    pool.remove_waiter(gone);
    pool.remove_waiter(gone);
    holder.connection.release();
    EXPECT_EQ(gone.grants, 0);
    EXPECT_TRUE(waiting.connection);
}

TEST_F(pooled_connections, broken_connection_is_replaced) {
    server.limit = 1;
    pool_user first(pool);
    pool.request(first, "key");
    server.exclusive[0]->usable = false;
    first.connection.release();
    EXPECT_TRUE(server.exclusive.empty());
    pool.request(first, "key");
    EXPECT_TRUE(first.connection);
    EXPECT_EQ(server.made, 2);
    pool_user waiting(pool);
    pool.request(waiting, "key");
    server.exclusive[0]->usable = false;
    first.connection.release();
    EXPECT_TRUE(waiting.connection) << "a new connection replaces the broken one";
    EXPECT_EQ(server.made, 3);
    EXPECT_EQ(server.exclusive.size(), 1U);
}

TEST_F(pooled_connections, connection_that_broke_while_idle_is_not_reused) {
    pool_user first(pool);
    pool.request(first, "key");
    first.connection.release();
    server.exclusive[0]->usable = false;
    pool.request(first, "key");
    EXPECT_TRUE(first.connection);
    EXPECT_EQ(server.made, 2);
}

TEST_F(pooled_connections, pool_remembers_whether_a_watch_is_active) {
    pool_user first(pool);
    pool.request(first, "key");
    EXPECT_FALSE(first.connection.watching);
    first.connection.watching = true;
    first.connection.release();
    pool_user second(pool);
    pool.request(second, "key");
    EXPECT_TRUE(second.connection.watching);
    server.limit = 1;
    pool_user third(pool);
    pool.request(third, "key");
    second.connection.release();
    EXPECT_TRUE(third.connection.watching) << "also if the connection goes directly to a waiter";
    third.connection.watching = false;
    third.connection.release();
    pool.request(first, "key");
    EXPECT_FALSE(first.connection.watching);
}

TEST_F(pooled_connections, moved_connection_is_returned_once) {
    server.limit = 1;
    pool_user first(pool);
    pool.request(first, "key");
    first.connection.watching = true;
    {
        exclusive_connection moved = std::move(first.connection);
        EXPECT_FALSE(first.connection);  // NOLINT(bugprone-use-after-move): a moved-from connection is empty
        EXPECT_TRUE(moved.watching);
        exclusive_connection again;
        again = std::move(moved);
        EXPECT_TRUE(again && again.watching);
    }
    pool_user second(pool);
    pool.request(second, "key");
    EXPECT_TRUE(second.connection);
    EXPECT_EQ(server.made, 1);
}

}  // namespace
}  // namespace redislock::engine
