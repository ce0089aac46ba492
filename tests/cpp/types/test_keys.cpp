// Key names: no two accounts share a key, and all keys of an account are in one cluster slot.
#include "types/keys.hpp"

#include <fnmatch.h>

#include <gtest/gtest.h>

#include <initializer_list>
#include <set>
#include <string>
#include <vector>

#include "types/amount.hpp"

namespace redislock {
namespace {

using namespace std::string_literals;

key_scheme make_scheme(std::string_view prefix, std::string_view balance_template = {}) {
    auto scheme = key_scheme::make(prefix, balance_template);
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
    return {keys.balance,        keys.history(),         keys.lock(),           keys.record("a"),
            keys.record("a}b{"), keys.record("balance"), keys.record(":once:"), keys.record("{user}"),
            keys.reservations(), keys.reservation("a"),  keys.reservation("s"), keys.reservation("{user}")};
}

// All texts of up to three of these characters, which have a special meaning in key names or their encoding.
std::vector<std::string> special_users() {
    const std::string alphabet = "{}[]%25B7D:a\r\n\0"s;
    std::vector<std::string> users{""};
    for (std::size_t begin = 0, length = 0; length < 3; ++length) {
        const std::size_t end = users.size();
        for (; begin < end; ++begin) {
            for (char c : alphabet) users.push_back(users[begin] + c);
        }
    }
    users.erase(users.begin());
    return users;
}

TEST(keys, stock_keys_share_a_slot_and_differ_from_account_keys) {
    for (const auto& name : special_users()) {
        const auto stock = *make_scheme("shop").stock_of(name);
        const auto account = all_keys(*make_scheme("shop").keys_of(name));
        std::set<std::string> names(account.begin(), account.end());
        for (const auto& key : {stock.level, stock.reservations, stock.buyers, stock.outbox, stock.lock,
                                stock.order(":lock"), stock.delivery(":lock")}) {
            EXPECT_TRUE(names.insert(key).second) << key;
            EXPECT_EQ(hashed_part(key), hashed_part(account.front()));
        }
    }
    EXPECT_EQ(make_scheme("shop").stock_of("tee")->outbox, "shop:{tee}:outbox");
    EXPECT_EQ(make_scheme("shop", "acct:{user}").stock_of("tee")->level, "shop:{tee}:stock");
    EXPECT_FALSE(make_scheme("shop").stock_of("").has_value());
}

TEST(keys, stock_keys_follow_the_template) {
    for (const auto* text : {"{name}", "shop:{name}", "shop:{{name}}", "{shop}:{name}", "{name}:{shop}"}) {
        const std::string pattern = text;
        const auto of = [&](const std::string& variable) {
            return std::string(pattern).replace(pattern.find("{name}"), 6, variable);
        };
        const auto scheme = *key_scheme::make("", of("{user}"), of("{sku}"));
        std::set<std::string> names;
        std::size_t key_count = 0;
        for (const auto* name : {"tee", "tee:stock", "stock", "tee:stock:lock", ":"}) {
            const auto stock = *scheme.stock_of(name);
            EXPECT_EQ(stock.level, of(name));
            auto keys = all_keys(*scheme.keys_of(name));
            keys.front() = stock.level;  // the balance of an account with the same pattern
            for (const auto& key : {stock.reservations, stock.buyers, stock.outbox, stock.lock,
                                    stock.order("a"), stock.delivery("a")})
                keys.push_back(key);
            for (const auto& key : keys) {
                names.insert(key);
                ++key_count;
                EXPECT_EQ(hashed_part(key), hashed_part(stock.level)) << pattern << " " << key;
            }
        }
        EXPECT_EQ(names.size(), key_count) << pattern;
    }
    const auto rejected = key_scheme::make("", "", "stock:{user}");
    ASSERT_FALSE(rejected.has_value());
    EXPECT_NE(rejected.error().message.find("stock_key must contain {sku}"), std::string::npos);
}

TEST(keys, keys_contain_prefix_and_user) {
    const auto keys = *make_scheme("shop").keys_of("alice");
    EXPECT_EQ(keys.balance, "shop:{alice}:balance");
    EXPECT_EQ(keys.history(), "shop:{alice}:history");
    EXPECT_EQ(keys.lock(), "shop:{alice}:lock");
    EXPECT_EQ(keys.record("order-7"), "shop:{alice}:once:order-7");
    EXPECT_EQ(make_scheme("").keys_of("alice")->balance, "{alice}:balance");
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
    EXPECT_EQ(hashed_part(scheme.stock_of("{ann}:tee")->level), "ann");
    EXPECT_EQ(scheme.keys_of("{ann}[1]")->balance, "p:[{ann}[1%5D]:balance");
    EXPECT_NE(scheme.keys_of("{ann}")->balance, scheme.keys_of("ann")->balance);
}

TEST(keys, two_accounts_never_share_a_key) {
    const auto scheme = make_scheme("p");
    std::set<std::string> seen;
    std::size_t key_count = 0;
    for (const auto& user : special_users()) {
        for (const auto& key : all_keys(*scheme.keys_of(user))) {
            seen.insert(key);
            ++key_count;
        }
    }
    EXPECT_EQ(seen.size(), key_count);
}

TEST(keys, keys_of_an_account_are_in_one_slot) {
    const auto scheme = make_scheme("p");
    for (const auto& user : special_users()) {
        const auto keys = *scheme.keys_of(user);
        for (const auto& key : all_keys(keys)) EXPECT_EQ(hashed_part(key), hashed_part(keys.balance)) << key;
    }
}

TEST(keys, balance_keys_follow_the_template) {
    const auto plain = *make_scheme("ignored", "acct:{user}:bal").keys_of("alice");
    EXPECT_EQ(plain.balance, "acct:alice:bal");
    const auto tagged = *make_scheme("", "acct:{{user}}:bal").keys_of("alice");
    EXPECT_EQ(tagged.balance, "acct:{alice}:bal");
    EXPECT_EQ(make_scheme("", "{user}").keys_of("alice")->balance, "alice");
    EXPECT_EQ(make_scheme("", "100%:{user}").keys_of("%41")->balance, "100%:%41") << "inserted unchanged";
}

TEST(keys, template_keys_are_in_one_slot_and_never_shared) {
    for (const auto* text : {"acct:{user}:bal", "acct:{{user}}:bal", "{user}", "{shop}:{user}",
                             "{user}:{shop}", "{shop}:{user}:bal", "{{user}}"}) {
        const auto scheme = make_scheme("", text);
        std::set<std::string> seen;
        std::size_t key_count = 0;
        for (const auto* user : {"alice", "alice:history", "alice:lock", "alice:once:a", "bal", ":",
                                 "alice:bal", "alice:bal:history", "redislock:alice", "%"}) {
            const auto keys = *scheme.keys_of(user);
            for (const auto& key : all_keys(keys)) {
                seen.insert(key);
                ++key_count;
                EXPECT_EQ(hashed_part(key), hashed_part(keys.balance)) << text << " " << key;
            }
        }
        EXPECT_EQ(seen.size(), key_count) << text;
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

TEST(keys, accounts_are_found_by_their_keys) {
    const std::vector<std::string> suffixes{"balance",
                                            "history",
                                            "lock",
                                            "reservations",
                                            "once:k:once:",
                                            "once:{k}:balance",
                                            "reservation:a]:history"};
    for (const auto& [prefix, pattern] :
         {std::pair{"p", ""}, std::pair{"", ""}, std::pair{"p:q", ""}, std::pair{"p", "acct:{user}"},
          std::pair{"p", "{user}"}, std::pair{"p", "acct:{user}:balance"}, std::pair{"p", "{shop}:{user}:c"},
          std::pair{"p", "shop:{{user}}"}, std::pair{"p", "shop:{{user}}:credit"},
          std::pair{"p", "{user}:{shop}"}}) {
        const auto scheme = make_scheme(prefix, pattern);
        for (const std::string name :
             {"ann", "a:once:b", "a:balance", "100%", "a%25", "]", "{ann}:gold", "x]y{t}"}) {
            const auto keys = scheme.keys_of(name);
            if (!keys) continue;  // names with braces do not fit into a pattern
            for (const auto& suffix : suffixes) {
                const auto key = suffix == "balance" ? keys->balance : keys->stem + ":" + suffix;
                const auto found = scheme.identify(key);
                ASSERT_TRUE(found.has_value()) << pattern << " " << key;
                EXPECT_EQ(found->user, name);
                EXPECT_EQ(found->suffix, suffix);
            }
        }
        for (const auto* other :
             {"", "p", "p:", "p:{", "p:{a", "p:{a}", "p:{a}:", "p:changes", "p:{%4}:balance"}) {
            const auto found = scheme.identify(other);
            EXPECT_TRUE(!found || scheme.keys_of(found->user)->balance == other) << pattern << " " << other;
        }
    }
}

// Whether a pattern of the layout matches the key. SCAN and fnmatch have the same syntax.
bool is_in_layout(std::string_view layout, const std::string& key) {
    while (!layout.empty()) {
        if (fnmatch(decode_name(take_until(',', layout)).value().c_str(), key.c_str(), 0) == 0) return true;
    }
    return false;
}

TEST(keys, layout_matches_only_what_a_relay_restores) {
    struct example {
        const char* prefix;
        const char* balance_key;
        const char* tag;
        const char* name;
    };
    for (const auto& [prefix, balance_key, tag, name] :
         {example{"p", "", "", "ann"}, example{"", "", "", "a}b"}, example{"a*, [b]", "", "", "ann"},
          example{"p", "", "", "{t}:ann"}, example{"p", "", "{t}", "{t}:ann"},
          example{"p", "acct:{user}", "", "ann"}, example{"p", "acct:{{user}}:bal", "", "ann"},
          example{"p", "acct:{user}:{t}", "", "ann"}, example{"p", "{t}:[x]:{user}", "", "ann"}}) {
        const auto scheme = make_scheme(prefix, balance_key);
        const auto stream = scheme.changes(tag);
        const auto layout = scheme.layout(stream);
        ASSERT_TRUE(layout.has_value()) << balance_key;
        EXPECT_EQ(layout->find(' '), std::string::npos) << "it is the value of a field";
        const auto keys = *scheme.keys_of(name);
        for (const auto& key :
             {keys.balance, keys.record("a"), keys.reservations(), keys.reservation("a"),
              scheme.quota_of(name, "day", "1-2")->balance, scheme.quota_of(name, "day")->record("a")})
            EXPECT_TRUE(is_in_layout(*layout, key)) << *layout << " " << key;
        const auto stock = *scheme.stock_of(name);
        for (const auto& key : {keys.lock(), keys.history(), stream, recovery_key_of(stream), stock.level,
                                stock.reservations, stock.outbox, stock.order("a"), "other:{ann}:balance"s})
            EXPECT_FALSE(is_in_layout(*layout, key)) << *layout << " " << key;
    }
}

TEST(keys, layout_of_a_stream_with_a_hash_tag_matches_only_this_tag) {
    const auto scheme = make_scheme("p");
    const auto layout = *scheme.layout(scheme.changes("{t}"));
    for (const auto* name : {"ann", "{u}:ann"})
        EXPECT_FALSE(is_in_layout(layout, scheme.keys_of(name)->balance)) << name;
}

TEST(keys, layout_refuses_a_balance_key_that_matches_other_keys) {
    for (const auto* balance_key : {"{user}", "p:{user}", "{user}:lock", "{user}:recovery"}) {
        const auto rejected = make_scheme("p", balance_key).layout("p:changes");
        ASSERT_FALSE(rejected.has_value()) << balance_key;
        EXPECT_EQ(rejected.error().code, errc::configuration);
        EXPECT_NE(rejected.error().message.find("balance_key"), std::string::npos);
    }
}

TEST(keys, side_key_is_in_the_slot_of_its_key) {
    EXPECT_EQ(side_key("a", "x"), "{a}:redislock:x");
    EXPECT_EQ(side_key("a{b}c", "x"), "a{b}c:redislock:t:x");
    EXPECT_EQ(side_key("{a}", "x"), "{a}:redislock:t:x");
    EXPECT_EQ(side_key("{a", "x"), "{{a}:redislock:x");
    EXPECT_EQ(side_key("a{}{b}", "x"), "{a{}{b}}:redislock:x");
}

}  // namespace
}  // namespace redislock
