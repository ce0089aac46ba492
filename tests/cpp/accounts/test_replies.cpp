// Replies to lists of reservations, requests over several budgets and custom rules on the fake engine, also
// those that make no sense.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "accounts/budgets.hpp"
#include "accounts/rule.hpp"
#include "fake_engine.hpp"
#include "receipt_text.hpp"

namespace redislock::accounts {
namespace {

using wire::bulk;
using wire::list;
using wire::number;

account_keys keys_of(const char* user) { return *key_scheme::make("p", "")->keys_of(user); }

std::string to_text(const error& failure) {
    return std::string(to_string(failure.code)) + ": " + failure.message;
}

// "70;3 my id 1500;": the balance. Then amount, id, and the time until it expires in milliseconds.
std::string list_open(const wire::reply& reply) {
    const auto keys = keys_of("a");
    const settings settings;
    const auto function = [&](auto& ctx) { return open_reservations(ctx, settings, keys); };
    const auto found = engine::answer_to<reservation_list>(function, {reply});
    if (!found) return engine::code_of(to_text(found.error()));
    std::string text = (found->balance ? std::to_string(*found->balance) : "-") + ";";
    for (const auto& [id, amount, expires_in] : found->reservations) {
        text += std::to_string(amount) + " " + id + " " + std::to_string(expires_in / millisecond) + ";";
    }
    return text;
}

TEST(open_reservations, are_listed_unless_a_reply_makes_no_sense) {
    const auto balance = bulk("status=ok balances=-70");
    EXPECT_EQ(list_open(list({bulk("status=missing balances=-")})), "-;");
    EXPECT_EQ(list_open(list({})), "protocol");
    EXPECT_EQ(list_open(list({bulk("status=ok balances=x")})), "protocol");
    EXPECT_EQ(list_open(list({bulk("3 my id"), bulk("1500"), bulk("4@last b"), bulk("1"), balance})),
              "-70;3 my id 1500;4 b 1;");
    EXPECT_EQ(list_open(bulk("status=wrong_type key=p:{a}:reservations")), "wrong_type");
    EXPECT_EQ(list_open(list({bulk("somebody's member"), bulk("1500"), balance})), "wrong_type");
    EXPECT_EQ(list_open(list({bulk("3 a"), bulk("-1"), balance})), "wrong_type");
    EXPECT_EQ(list_open(number(3)), "protocol");
}

// A request over two accounts, a and b.
request two_accounts() {
    request request = request_of(keys_of("a"), -3, "id");
    request.budgets.push_back(request_of(keys_of("b"), 3).budgets.front());
    return request;
}

std::string move_between_two(const wire::reply& reply) {
    const settings settings;
    const auto request = two_accounts();
    const auto function = [&](auto& ctx) { return accounts::move(ctx, settings, request); };
    const auto receipt = engine::answer_to<budget_receipt>(function, {reply});
    return receipt ? to_text(*receipt) : to_text(receipt.error());
}

TEST(move, refusals_and_errors_name_the_account) {
    EXPECT_EQ(move_between_two(bulk("status=ok balances=70,-130 amounts=-3,3")), "ok 70 -130 moved -3 3");
    EXPECT_EQ(
        move_between_two(bulk("status=insufficient budgets=a;b balances=2,- refused_by=1 replayed=yes")),
        "=insufficient 2 - by 0");
    EXPECT_EQ(move_between_two(bulk("status=missing balances=5,- refused_by=2")), "missing 5 - by 1");
    EXPECT_EQ(move_between_two(bulk("status=retry_later balances=5,6")), "retry_later 5 6");
    EXPECT_TRUE(move_between_two(bulk("status=corrupt key=p:{b}:balance"))
                    .starts_with("corrupt_balance: key 'p:{b}:balance'"));
    EXPECT_TRUE(move_between_two(bulk("status=wrong_type key=p:{a}:once:id"))
                    .starts_with("wrong_type: key 'p:{a}:once:id'"));
    EXPECT_TRUE(move_between_two(bulk("status=mismatch")).starts_with("idempotency_mismatch: "));
}

TEST(move, unexpected_replies_are_protocol_errors) {
    for (const auto& reply :
         {bulk(""), bulk("status=ok balances=x,1"), bulk("status=ok balances=1,2,3"),
          bulk("status=ok balances=1"), bulk("status=missing balances=1,2 refused_by=3"),
          bulk("status=ok balances=1,2 state=sold"), bulk("status=ok balances=1,2 amounts=5"),
          bulk("status=ok balances=1,2 amounts=5,x"), bulk("status=ok budgets=a,b;;c replayed=yes"),
          bulk("status=other_period now=0"), bulk("status=other_period"), bulk("1"), number(1)}) {
        EXPECT_TRUE(move_between_two(reply).starts_with("protocol: ")) << wire::to_text(reply);
    }
}

TEST(set_charges, refuses_unknown_budgets) {
    auto budgets = two_accounts().budgets;
    EXPECT_TRUE(set_charges(budgets, {5, false, {}}).has_value());
    EXPECT_TRUE(set_charges(budgets, {{}, false, {{"a", 5}}}).has_value());
    EXPECT_TRUE(set_charges(budgets, {{}, false, {{"c", 5}}})
                    .error()
                    .message.starts_with("amount names the budget 'c'"));
}

TEST(set_charges, amount_of_a_stock_applies_to_its_limits_unless_they_are_named) {
    const auto* names = "cap~limit:ever:ann;tee;tee~limit:day:ann;tee~limit:ever:ann;tee~quota:day;tee~stock";
    auto budgets = parse_budgets(*key_scheme::make("p"), names).value_or(std::vector<budget>{});
    ASSERT_TRUE(set_charges(budgets, {0, false, {{"tee~stock", 2}, {"tee~limit:day:ann", 1}}}).has_value());
    std::string amounts;
    for (const auto& each : budgets) amounts += std::to_string(each.amount.value_or(9));
    EXPECT_EQ(amounts, "001202");
}

TEST(names_of, is_reversed_by_parse_budgets) {
    const auto scheme = *key_scheme::make("p");
    const std::string odd = "a~b,c;d e:%";
    std::vector<budget> budgets;
    for (const auto& kind : std::vector<std::string>{"", "stock", "limit:ever:" + odd})
        budgets.push_back({{*make_source(scheme, odd, kind, {}, 0)}});
    budgets.push_back({{*make_source(scheme, odd, "limit:day:" + odd, quota_period{1, 2}, 0)}});
    const auto parsed = parse_budgets(scheme, names_of(budgets)).value_or(std::vector<budget>{});
    ASSERT_EQ(parsed.size(), budgets.size());
    for (std::size_t i = 0; i < budgets.size(); ++i)
        EXPECT_EQ(parsed[i].sources.back().keys.balance, budgets[i].sources.back().keys.balance);
}

// The commit then returns the stored result, or reports that it belongs to another request.
TEST(read_for_rule, returns_no_balance_if_the_idempotency_key_was_used) {
    const settings settings;
    const change request{keys_of("a"), 0, "id"};
    const auto function = [&](auto& ctx) {
        return read_for_rule(ctx, settings, request.keys, request.idempotency_key);
    };
    const auto read = [&](const char* reply) {
        return engine::answer_to<std::optional<amount>>(function, {bulk(reply)});
    };
    for (const auto* record : {"status=ok operation=rule balances=97 replayed=yes",
                               "status=ok operation=change balances=97 replayed=yes"}) {
        const auto found = read(record);
        ASSERT_TRUE(found.has_value()) << record;
        EXPECT_FALSE(found->has_value());
    }
    EXPECT_EQ(read("status=perhaps operation=rule replayed=yes").error().code, errc::protocol);
}

}  // namespace
}  // namespace redislock::accounts
