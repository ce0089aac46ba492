// Key names: no two accounts share a key, and all keys of an account are in one cluster slot.
#include "types/keys.hpp"

#include <gtest/gtest.h>

#include <initializer_list>
#include <set>
#include <string>
#include <vector>

#include "types/amount.hpp"

namespace redislock {
namespace {

using namespace std::string_literals;

key_scheme make_scheme(std::string_view prefix, std::string_view balance_template = {},
                       std::string_view stock_template = {}) {
    auto scheme = key_scheme::make(prefix, balance_template, stock_template);
    EXPECT_TRUE(scheme.has_value());
    return *scheme;
}

// The part of a key that Redis Cluster hashes, according to its specification.
std::string hashed_part(const std::string& key) {
    const auto open = key.find('{');
    if (open == std::string::npos) return key;
    const auto close = key.find('}', open + 1);
    if (close == std::string::npos || close == open + 1) return key;
    return key.substr(open + 1, close - open - 1);
}

std::vector<std::string> all_keys(const account_keys& keys) {
    return {keys.balance,          keys.history(),           keys.lock(),         keys.reservations(),
            keys.record("a"),      keys.delivery("a"),       keys.record("a}b{"), keys.record("balance"),
            keys.record(":once:"), keys.record("stock:lock")};
}

// The keys of the account, the stock, and quotas and limits with this name.
std::vector<std::string> keys_of_all_kinds(const key_scheme& scheme, std::string_view name) {
    std::vector<std::string> found;
    const auto add = [&](std::string_view kind, std::string_view period) {
        for (auto& key : all_keys(*scheme.keys_of(name, kind, period))) found.push_back(std::move(key));
    };
    add("", "");
    add(stock_kind, "");
    for (const auto* kind :
         {"quota:day", "quota:month", "limit:ever:ann", "limit:day:ann", "limit:day:ann:1-2",
          "limit:day:ann%3A1-2", "limit:day:ann:once:a", "limit:day:1-2", "limit:day:{x}"}) {
        for (const auto* period : {"", "1-2", "1-3"}) add(kind, period);
    }
    return found;
}

// All short texts of these characters, which have a special meaning in key names or their encoding.
std::vector<std::string> special_users(std::size_t longest) {
    const std::string alphabet = "{}[]%25B7D:a\r\n\0"s;
    std::vector<std::string> users{""};
    for (std::size_t begin = 0, length = 0; length < longest; ++length) {
        const std::size_t end = users.size();
        for (; begin < end; ++begin) {
            for (char c : alphabet) users.push_back(users[begin] + c);
        }
    }
    users.erase(users.begin());
    return users;
}

TEST(keys, keys_contain_prefix_and_user) {
    const auto keys = *make_scheme("shop").keys_of("alice");
    EXPECT_EQ(keys.balance, "shop:{alice}:balance");
    EXPECT_EQ(keys.history(), "shop:{alice}:history");
    EXPECT_EQ(keys.lock(), "shop:{alice}:lock");
    EXPECT_EQ(keys.record("order-7"), "shop:{alice}:once:order-7");
    EXPECT_EQ(make_scheme("").keys_of("alice")->balance, "{alice}:balance");
}

TEST(keys, stocks_quotas_and_limits_have_keys_of_their_own) {
    const auto scheme = make_scheme("p", "acct:{user}");
    const auto stock = *scheme.keys_of("tee", stock_kind);
    EXPECT_EQ(stock.balance, "p:{tee}:stock");
    EXPECT_EQ(stock.record("a"), "p:{tee}:stock:once:a");
    EXPECT_EQ(stock.delivery("a"), "p:{tee}:stock:delivery:a");
    EXPECT_EQ(scheme.keys_of("tee", "limit:ever:a:b")->balance, "p:{tee}:stock:limit:ever:a%3Ab");
    const auto with_stock_key = make_scheme("p", "", "stock:{sku}");
    EXPECT_EQ(with_stock_key.keys_of("tee", stock_kind)->balance, "stock:tee");
    EXPECT_EQ(with_stock_key.keys_of("tee", "limit:day:ann", "1-2")->balance,
              "{stock:tee}:stock:limit:day:ann:1-2");
    EXPECT_EQ(with_stock_key.keys_of("calls", "quota:day", "1-2")->balance, "p:{calls}:quota:day:1-2");
}

TEST(keys, all_accounts_share_the_stream_of_changes) {
    EXPECT_EQ(make_scheme("shop").changes(), "shop:changes");
    EXPECT_EQ(make_scheme("shop", "acct:{user}").changes(), "shop:changes");
    EXPECT_EQ(make_scheme("").changes(), "changes");
}

TEST(keys, only_characters_that_break_the_hash_tag_are_encoded) {
    const auto scheme = make_scheme("p");
    EXPECT_EQ(scheme.keys_of("a}b{c")->balance, "p:{a%7Db%7Bc}:balance");
    EXPECT_EQ(scheme.keys_of("100%")->balance, "p:{100%25}:balance");
    EXPECT_EQ(scheme.keys_of("a\r\nb\0c"s)->balance, "p:{a%0D%0Ab%00c}:balance");
    EXPECT_EQ(scheme.keys_of("j\xc3\xb6rg / 1:2")->balance, "p:{j\xc3\xb6rg / 1:2}:balance");
}

TEST(keys, a_hash_tag_in_a_name_puts_accounts_into_one_slot) {
    const auto scheme = make_scheme("p");
    const auto gold = *scheme.keys_of("{ann}:gold");
    EXPECT_EQ(gold.balance, "p:[{ann}:gold]:balance");
    EXPECT_EQ(hashed_part(gold.balance), "ann");
    EXPECT_EQ(hashed_part(scheme.keys_of("{ann}:gems")->balance), "ann");
    EXPECT_EQ(hashed_part(scheme.keys_of("{ann}:tee", stock_kind)->balance), "ann");
    EXPECT_EQ(scheme.keys_of("{ann}[1]")->balance, "p:[{ann}[1%5D]:balance");
    EXPECT_NE(scheme.keys_of("{ann}")->balance, scheme.keys_of("ann")->balance);
}

// Expects that the keys are in the slot of the first, and adds them to `seen`, which must not contain them.
void expect_new_keys_of_one_slot(const std::vector<std::string>& keys, std::set<std::string>& seen) {
    const auto slot = hashed_part(keys.front());
    for (const auto& key : keys) {
        EXPECT_TRUE(seen.insert(key).second) << key;
        EXPECT_EQ(hashed_part(key), slot) << key;
    }
}

TEST(keys, keys_of_an_account_are_in_one_slot_and_never_shared) {
    const auto scheme = make_scheme("p");
    std::set<std::string> seen;
    for (const auto& user : special_users(3))
        expect_new_keys_of_one_slot(all_keys(*scheme.keys_of(user)), seen);
}

TEST(keys, kinds_buyers_and_periods_are_in_one_slot_and_never_share_a_key) {
    const auto scheme = make_scheme("p");
    std::set<std::string> seen;
    for (const auto* name : {"a", "{a}", "a}:stock", "{a}]:stock", "a:stock", "{a}:stock"})
        expect_new_keys_of_one_slot(keys_of_all_kinds(scheme, name), seen);
    for (const auto& buyer : special_users(2))
        expect_new_keys_of_one_slot(all_keys(*scheme.keys_of("a", "limit:ever:" + buyer)), seen);
}

TEST(keys, balance_keys_follow_the_template) {
    const auto plain = *make_scheme("ignored", "acct:{user}:bal").keys_of("alice");
    EXPECT_EQ(plain.balance, "acct:alice:bal");
    const auto tagged = *make_scheme("", "acct:{{user}}:bal").keys_of("alice");
    EXPECT_EQ(tagged.balance, "acct:{alice}:bal");
    EXPECT_EQ(make_scheme("", "{user}").keys_of("alice")->balance, "alice");
    EXPECT_EQ(make_scheme("", "100%:{user}").keys_of("%41")->balance, "100%:%41") << "inserted unchanged";
}

// Replaces NAME in a template.
std::string with_variable(std::string text, std::string_view variable) {
    return text.empty() ? text : text.replace(text.find("NAME"), 4, variable);
}

TEST(keys, template_keys_are_in_one_slot_and_never_shared) {
    for (const auto* text :
         {"a:NAME:bal", "a:{NAME}:bal", "NAME", "{shop}:NAME", "NAME:{shop}", "{shop}:NAME:bal", "{NAME}"}) {
        const auto scheme = make_scheme("", with_variable(text, "{user}"));
        const auto of_stocks = make_scheme("", "", with_variable(text, "{sku}"));
        std::set<std::string> seen;
        for (const auto* name :
             {"ann", "ann:history", "ann:lock", "ann:once:a", "bal", ":", "ann:bal", "ann:bal:history",
              "redislock:ann", "%", "ann:stock", "ann:stock:lock", "ann:stock:limit:ever:bob"}) {
            auto keys = all_keys(*scheme.keys_of(name));
            const auto stock = all_keys(*of_stocks.keys_of(name, stock_kind));
            const auto limit = all_keys(*of_stocks.keys_of(name, "limit:ever:bob"));
            EXPECT_EQ(stock.front(), keys.front()) << "only because the templates are the same";
            keys.insert(keys.end(), stock.begin() + 1, stock.end());
            keys.insert(keys.end(), limit.begin(), limit.end());
            expect_new_keys_of_one_slot(keys, seen);
        }
    }
}

TEST(keys, invalid_templates_and_users_are_rejected) {
    const auto scheme = make_scheme("", "acct:{user}");
    for (const auto& user : {"a{b"s, "a}b"s, "a\rb"s, "a\nb"s, "a\0b"s}) {
        const auto rejected = scheme.keys_of(user);
        ASSERT_FALSE(rejected.has_value());
        EXPECT_EQ(rejected.error().code, errc::invalid_argument);
        EXPECT_NE(rejected.error().message.find("user"), std::string::npos);
    }
    for (const auto* text :
         {"acct", "{user}:{user}", "{User}", "user", "acct:{user", "x{}y{user}", "a}b{user}", "x{{user}"}) {
        const auto rejected = key_scheme::make("", text);
        ASSERT_FALSE(rejected.has_value()) << text;
        EXPECT_EQ(rejected.error().code, errc::configuration);
        EXPECT_NE(rejected.error().message.find("balance_key"), std::string::npos);
    }
}

TEST(keys, errors_of_stock_key_name_it) {
    EXPECT_TRUE(
        key_scheme::make("", "", "stock:{user}").error().message.starts_with("stock_key must contain {sku}"));
    const auto rejected = make_scheme("", "", "stock:{sku}").keys_of("{a}", "limit:ever:ann");
    EXPECT_NE(rejected.error().message.find("stock_key"), std::string::npos);
}

TEST(keys, empty_user_and_prefix_with_braces_are_rejected) {
    EXPECT_EQ(make_scheme("p").keys_of("").error().code, errc::invalid_argument);
    EXPECT_EQ(make_scheme("", "a:{user}").keys_of("").error().code, errc::invalid_argument);
    for (const auto* prefix : {"{", "}", "a{b}", "{a}:"}) {
        const auto rejected = key_scheme::make(prefix, "");
        ASSERT_FALSE(rejected.has_value());
        EXPECT_EQ(rejected.error().code, errc::configuration);
        EXPECT_NE(rejected.error().message.find("prefix"), std::string::npos);
    }
}

TEST(keys, names_are_found_by_their_keys) {
    for (const auto& [prefix, pattern] : {std::pair{"p", ""},
                                          {"", ""},
                                          {"p:q", ""},
                                          {"p", "a:NAME"},
                                          {"p", "NAME"},
                                          {"p", "a:NAME:balance"},
                                          {"p", "{shop}:NAME:c"},
                                          {"p", "a:{NAME}"},
                                          {"p", "a:{NAME}:credit"},
                                          {"p", "{NAME}:c"},
                                          {"p", "NAME:{shop}"}}) {
        const auto of_accounts = make_scheme(prefix, with_variable(pattern, "{user}"));
        for (const auto* name :
             {"ann", "a:once:b", "a:balance", "100%", "a%25", "]", "[a]", "{ann}:gold", "x]y{t}"}) {
            if (!of_accounts.keys_of(name)) continue;  // names with braces do not fit into a template
            const auto balance = of_accounts.keys_of(name)->balance;
            for (const auto& key : keys_of_all_kinds(of_accounts, name))
                EXPECT_EQ(of_accounts.account_of(key).value_or(""), key == balance ? name : "")
                    << pattern << " " << key;
        }
    }
    for (const auto* other : {"", "p", "p:", "p:{", "p:{a", "p:changes", "p:{%4}:balance", "q:{a}:balance"})
        EXPECT_FALSE(make_scheme("p").account_of(other)) << other;
}

TEST(keys, side_key_is_in_the_slot_of_its_key) {
    EXPECT_EQ(side_key("a", "x"), "{a}:redislock:x");
    EXPECT_EQ(side_key("a{b}c", "x"), "a{b}c:redislock:t:x");
    EXPECT_EQ(side_key("{a}", "x"), "{a}:redislock:t:x");
    EXPECT_EQ(side_key("{a", "x"), "{{a}:redislock:x");
    EXPECT_EQ(side_key("a{}{b}", "x"), "{a{}{b}}:redislock:x");
}

TEST(key_space, keeps_the_slot_of_a_name_and_finds_the_name_again) {
    const key_space shop("shop");
    EXPECT_EQ(shop.key_of("x"), "shop:redislock:{x}");
    EXPECT_EQ(shop.key_of("{eu}:x"), "shop:redislock:[{eu}:x]");
    for (const char* name : {"x", "{eu}:x", "a{b", "a}b", "{}", "{a}]", "%", "[x]"}) {
        EXPECT_EQ(shop.name_of(shop.key_of(name)), name);
        EXPECT_EQ(shop.name_of(shop.key_of(name) + ":redislock:t:fence"), std::nullopt);
        EXPECT_EQ(key_space("shop:eu").name_of(shop.key_of(name)), std::nullopt);
        EXPECT_EQ(key_space().name_of(shop.key_of(name)), std::nullopt);
    }
}

TEST(key_space, changes_no_name_without_a_prefix) {
    for (const auto& space :
         {key_space(""), key_space("redislock"), key_space("shop").with_names_as_keys()}) {
        EXPECT_EQ(space.key_of("{eu}:x"), "{eu}:x");
        EXPECT_EQ(space.name_of("{eu}:x"), "{eu}:x");
    }
}

}  // namespace
}  // namespace redislock
