#include "engine/cluster/asking_order.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

namespace redislock::engine {
namespace {

TEST(asking_order, two_of_many_old_addresses_come_before_an_inconclusive_node) {
    address_book book;
    for (int host = 0; host <= 30; ++host) book.expect({"10.0.0." + std::to_string(host), 6379});
    cluster_view view(book, 1);
    const nanos now = 1000 * second;
    view.nodes[0].inconclusive_at = now;
    random_source random{1};
    std::vector<node_number> order = make_asking_order(view, false, random, now);
    EXPECT_EQ(order[2], 0U);
    std::ranges::sort(order);
    EXPECT_EQ(order.size(), book.size());
    EXPECT_EQ(std::ranges::adjacent_find(order), order.end()) << "no address is left out";
}

}  // namespace
}  // namespace redislock::engine
