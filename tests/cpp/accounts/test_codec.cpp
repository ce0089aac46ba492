// Encoding and decoding of script replies, idempotency records and history entries.
#include "accounts/codec.hpp"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "receipt_text.hpp"
#include "reply_text.hpp"

namespace redislock::accounts {
namespace {

const account_keys& alice() {
    static const account_keys keys = *key_scheme::make("p", "")->keys_of("alice");
    return keys;
}

result<receipt> decode(const std::string& text) { return decode_outcome(wire::bulk(text), "id"); }

errc code_of(const std::string& text) {
    const auto decoded = decode(text);
    EXPECT_FALSE(decoded.has_value()) << text;
    return decoded ? errc{} : decoded.error().code;
}

TEST(codec, reads_every_status) {
    for (std::size_t i = 0; i < status_count; ++i) {
        const auto name = std::string(to_string(static_cast<status>(i)));
        const auto without_balance = decode("status=" + name);
        ASSERT_TRUE(without_balance.has_value()) << name;
        EXPECT_EQ(without_balance->status, static_cast<status>(i));
        EXPECT_FALSE(without_balance->balance || without_balance->replayed);
        const auto with_balance = decode("status=" + name + " balances=9007199254740991 replayed=yes");
        ASSERT_TRUE(with_balance.has_value()) << name;
        EXPECT_EQ(with_balance->balance, max_balance);
        EXPECT_TRUE(with_balance->replayed);
    }
    EXPECT_EQ(to_text(*decode_outcome(wire::simple("status=ok balances=97"))), "ok 97");
    EXPECT_EQ(decode_outcome(wire::number(97)).error().code, errc::protocol);
}

TEST(codec, reads_every_error) {
    EXPECT_EQ(code_of("status=corrupt"), errc::corrupt_balance);
    EXPECT_EQ(code_of("status=mismatch"), errc::idempotency_mismatch);
    EXPECT_EQ(code_of("status=wrong_type"), errc::wrong_type);
    EXPECT_EQ(code_of("status=added_to_stock"), errc::idempotency_mismatch);
    for (const auto* reply :
         {"status=different_amounts", "status=more_than_reserved", "status=too_many_refunds",
          "status=other_amounts", "status=floor_for_order", "status=different_sizes",
          "status=unbalanced_request", "status=unbalanced_refund"})
        EXPECT_EQ(code_of(reply), errc::invalid_argument) << reply;
    for (const auto& [reply, key] :
         {std::pair{"status=corrupt key=p:{alice}:balance", "'p:{alice}:balance'"},
          std::pair{"status=wrong_type key=p:{alice}:history", "'p:{alice}:history'"},
          std::pair{"status=wrong_type key=p:{alice}:once:5%25%20off", "'p:{alice}:once:5% off'"},
          std::pair{"status=mismatch", "'id'"}}) {
        EXPECT_NE(decode(reply).error().message.find(key), std::string::npos) << reply << " names the key";
    }
    const auto refused = decode_outcome(wire::error_reply("OOM command not allowed"));
    EXPECT_EQ(refused.error().code, errc::server_refused);
}

TEST(codec, reads_what_follows_the_balance) {
    EXPECT_EQ(to_text(*decode("status=ok balances=-97 created=yes")), "ok -97 created");
    EXPECT_EQ(to_text(*decode("status=missing balances=- refused_by=1")), "missing");
}

TEST(codec, unexpected_replies_are_protocol_errors) {
    for (const auto* text :
         {"", "=", "yes", "ok 1", "status=", "status==ok", "status= ok", "status=OK", "balances=1",
          "status=ok balances=x", "status=ok balances=-0", "status=ok balances=007", "status=ok balances=1,2",
          "status=ok balances=9007199254740992"}) {
        EXPECT_EQ(code_of(text), errc::protocol) << "'" << text << "'";
    }
    EXPECT_LT(decode(std::string(10'000, 'x')).error().message.size(), 300U) << "shortens long replies";
}

TEST(codec, records_can_be_encoded_and_decoded) {
    for (const amount balance : {amount{97}, amount{0}, max_balance, -max_balance}) {
        const auto text = encode_record(alice(), -3, balance, settings{});
        const auto decoded =
            decode_budgets(wire::bulk(text + " replayed=yes"), {}, request_of(alice(), -3, "id"));
        ASSERT_TRUE(decoded.has_value()) << text;
        EXPECT_EQ(to_text(*decoded), "=ok " + std::to_string(balance) + " moved -3");
    }
    settings noted;
    noted.memo = "5% off";
    EXPECT_EQ(encode_record(alice(), -3, 97, noted),
              "status=ok operation=change budgets=alice requested=-3 balances=97 amounts=-3 memo=5%25%20off");
}

TEST(codec, history_entries_can_be_encoded_and_decoded) {
    for (const auto& entry :
         {history_entry{-3, 97, 1'732'222'222'222, "lua", "", ""},
          history_entry{max_amount, max_amount, 0, "deposit", "order 7 of 9", "for: a b\n%"},
          history_entry{-max_amount, -1, -5, "watch", "{a}\r\n\xff", ""}}) {
        const auto text = encode_entry(entry);
        const auto decoded = decode_entry(text);
        ASSERT_TRUE(decoded.has_value()) << text;
        EXPECT_EQ(decoded->amount, entry.amount);
        EXPECT_EQ(decoded->balance, entry.balance);
        EXPECT_EQ(decoded->time_ms, entry.time_ms);
        EXPECT_EQ(decoded->action, entry.action);
        EXPECT_EQ(decoded->idempotency_key, entry.idempotency_key);
        EXPECT_EQ(decoded->memo, entry.memo);
    }
    EXPECT_EQ(encode_entry({-3, 97, 5, "lua", "k", "a b"}), "-3 97 5 lua:a%20b k");
    for (const auto* text : {"", "3", "3 97", "x 97 5 lua", "3 x 5 lua", "3 97 x lua", "3 97 5 lua:%"})
        EXPECT_FALSE(decode_entry(text)) << text;
}

TEST(codec, balance_is_an_integer_or_missing_or_corrupt) {
    EXPECT_EQ(**decode_balance(wire::bulk("97"), alice()), 97);
    EXPECT_EQ(**decode_balance(wire::bulk("-9007199254740991"), alice()), -max_balance);
    EXPECT_FALSE(decode_balance(wire::nil(), alice())->has_value());
    for (const auto& reply :
         {wire::bulk(""), wire::bulk("12.5"), wire::bulk("-0"), wire::bulk("007"), wire::bulk("abc"),
          wire::bulk("9007199254740992"), wire::bulk("-9007199254740992"), wire::bulk("9223372036854775808"),
          wire::bulk("-9223372036854775808"), wire::error_reply("WRONGTYPE Operation against a key")}) {
        const auto decoded = decode_balance(reply, alice());
        ASSERT_FALSE(decoded.has_value()) << wire::to_text(reply);
        EXPECT_EQ(decoded.error().code, errc::corrupt_balance);
    }
    EXPECT_EQ(decode_balance(wire::error_reply("NOPERM no"), alice()).error().code, errc::no_permission);
}

}  // namespace
}  // namespace redislock::accounts
