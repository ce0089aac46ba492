// Uses only the public header, as another project does. The server is memory://.
#include <gtest/gtest.h>

#include <atomic>
#include <limits>
#include <redislock/client.hpp>
#include <thread>

namespace redislock {
namespace {

constexpr std::string_view url = "memory://?timeout=120";
constexpr std::array withdrawals{&client::withdraw_lua, &client::withdraw_lock, &client::withdraw_watch};

// "ok 70", "=ok 70" if it is replayed, or "code: message".
std::string show(const change_result& outcome) {
    EXPECT_EQ(static_cast<bool>(outcome), outcome.reason() == "ok");
    if (const auto code = outcome.error_code())
        return std::string(to_string(*code)) + ": " + outcome.reason();
    const receipt details = *outcome.receipt();
    return (details.replayed ? "=" : "") + outcome.reason() +
           (details.balance ? " " + std::to_string(*details.balance) : "");
}

template <class T>
testing::AssertionResult refuses(const result<T>& outcome, std::string_view words) {
    if (outcome) return testing::AssertionFailure() << "accepted";
    const errc code = outcome.error().code;
    const std::string& message = outcome.error().message;
    if ((code == errc::invalid_argument || code == errc::configuration) &&
        message.find(words) != std::string::npos)
        return testing::AssertionSuccess();
    return testing::AssertionFailure() << to_string(code) << ": " << message;
}

testing::AssertionResult refuses(const change_result& outcome, std::string_view words) {
    const auto code = outcome.error_code();
    if (outcome || !code) return testing::AssertionFailure() << "accepted";
    return refuses(result<done>(*code, outcome.reason()), words);
}

struct client_test : testing::Test {
    client bank = *client::open(url);

    client_test() {
        EXPECT_EQ(show(bank.init("alice", 100)), "ok 100");
        EXPECT_EQ(show(bank.init("bob", 0)), "ok 0");
    }

    // Each kind of change must refuse these arguments, and change nothing.
    void expect_refused(std::string_view words, std::string_view user, whole_number value,
                        const change_options& options = {}) const {
        for (const auto withdraw : withdrawals)
            EXPECT_TRUE(refuses((bank.*withdraw)(user, value, options), words));
        EXPECT_TRUE(refuses(bank.deposit(user, value, options), words));
        EXPECT_TRUE(refuses(bank.transfer(user, "bob", value, options), words));
        EXPECT_TRUE(refuses(bank.transfer("bob", user, value, options), words));
        EXPECT_EQ(*bank.balance("alice"), 100);
    }
};

TEST_F(client_test, each_strategy_withdraws_once_and_does_not_overdraw) {
    for (const auto withdraw : withdrawals) {
        bank = *client::open(url);
        EXPECT_EQ(show((bank.*withdraw)("alice", 30, {})), "missing");
        EXPECT_EQ(show(bank.init("alice", 100)), "ok 100");
        EXPECT_EQ(show((bank.*withdraw)("alice", 30, {.idempotency_key = "order-1"})), "ok 70");
        EXPECT_EQ(show((bank.*withdraw)("alice", 30, {.idempotency_key = "order-1"})), "=ok 70");
        EXPECT_EQ((bank.*withdraw)("alice", 31, {.idempotency_key = "order-1"}).error_code(),
                  errc::idempotency_mismatch);
        EXPECT_EQ(show((bank.*withdraw)("alice", 71, {})), "insufficient 70");
        EXPECT_EQ(show((bank.*withdraw)("alice", 71, {.floor = -1})), "ok -1");
    }
}

TEST_F(client_test, a_refused_change_is_false) {
    for (const auto withdraw : withdrawals) EXPECT_FALSE((bank.*withdraw)("alice", 101, {}));
    EXPECT_FALSE(bank.deposit("nobody", 1));
    EXPECT_FALSE(bank.transfer("alice", "bob", 101));
}

TEST(change_result, is_true_only_for_ok_and_names_each_status) {
    for (std::size_t i = 0; i < status_count; ++i) {
        receipt details;
        details.status = static_cast<status>(i);
        const change_result outcome{result<receipt>(details)};
        EXPECT_EQ(static_cast<bool>(outcome), details.status == status::ok);
        EXPECT_EQ(outcome.status(), details.status);
        EXPECT_EQ(outcome.reason(), to_string(details.status));
        EXPECT_FALSE(outcome.error_code() || outcome.outcome_unknown());
    }
}

TEST(change_result, describes_an_error) {
    for (const errc code : {errc::timed_out, errc::outcome_unknown, errc::not_replicated,
                            errc::partly_applied, errc::protocol}) {
        const change_result outcome{error{code, "the cause"}};
        EXPECT_FALSE(outcome || outcome.status() || outcome.receipt());
        EXPECT_EQ(outcome.error_code(), code);
        EXPECT_EQ(outcome.reason(), "the cause");
        EXPECT_EQ(outcome.outcome_unknown(), code != errc::timed_out);
    }
}

TEST_F(client_test, history_names_the_strategies_and_memos) {
    for (const auto withdraw : withdrawals) EXPECT_TRUE((bank.*withdraw)("alice", 1, {}));
    EXPECT_EQ(show(bank.deposit("alice", 5, {.memo = "für 5 € 🎁"})), "ok 102");
    const auto entries = bank.history("alice");
    std::string text;
    for (const auto& each : *entries) text += each.action + " " + each.memo + ";";
    EXPECT_EQ(text, "deposit für 5 € 🎁;watch ;lock ;lua ;");
    EXPECT_EQ(bank.history("alice", 2)->size(), 2U);
}

TEST_F(client_test, init_can_keep_an_account) {
    EXPECT_EQ(show(bank.create("alice", 5)), "ok 100");
    EXPECT_EQ(show(bank.create("newcomer")), "ok 0");
    EXPECT_EQ(show(bank.init("alice", -max_balance)), "ok -9007199254740991");
    EXPECT_EQ(*bank.balance("nobody"), std::nullopt);
}

TEST_F(client_test, transfer_changes_both_accounts_or_neither) {
    EXPECT_EQ(show(bank.transfer("alice", "bob", 30, {.idempotency_key = "rent"})), "ok");
    EXPECT_EQ(show(bank.transfer("alice", "bob", 30, {.idempotency_key = "rent"})), "=ok");
    EXPECT_EQ(show(bank.transfer("bob", "alice", 31)), "insufficient");
    EXPECT_EQ(show(bank.transfer("alice", "nobody", 1)), "missing");
    EXPECT_EQ(show(bank.transfer("bob", "alice", 31, {.floor = -1})), "ok");
    EXPECT_EQ(*bank.balance("alice"), 101);
    EXPECT_EQ(*bank.balance("bob"), -1);
}

TEST_F(client_test, refuses_invalid_amounts) {
    static_assert(!std::is_convertible_v<double, whole_number> && !std::is_convertible_v<bool, whole_number>);
    constexpr auto huge = std::numeric_limits<std::uint64_t>::max();
    for (const amount each : {amount{0}, amount{-50}, std::numeric_limits<amount>::min()})
        expect_refused("amount must be at least 1", "alice", each);
    expect_refused("amount must be at most 10^15-1", "alice", max_exact_amount + 1);
    expect_refused("amount must be at most 10^15-1", "alice", huge);
    EXPECT_TRUE(refuses(bank.init("alice", huge), "balance must be at most 2^53-1"));
    EXPECT_TRUE(refuses(bank.init("alice", max_balance + 1), "balance must be at most 2^53-1"));
    EXPECT_TRUE(refuses(bank.init("alice", -max_balance - 1), "balance must be at least"));
    EXPECT_TRUE(refuses(bank.history("alice", -1), "limit must be at least 0"));
    EXPECT_TRUE(refuses(bank.history("alice", 1'000'001), "limit must be at most"));
}

TEST_F(client_test, refuses_invalid_names_and_options) {
    expect_refused("user must not be empty", "", 1);
    expect_refused("idempotency_key must not be empty", "alice", 1, {.idempotency_key = ""});
    expect_refused("idempotency_key must be at most", "alice", 1,
                   {.idempotency_key = std::string(1025, 'k')});
    expect_refused("floor must be at most 0", "alice", 1, {.floor = 1});
    expect_refused("floor must be at least", "alice", 1, {.floor = -max_exact_amount - 1});
    expect_refused("memo must be at most 256", "alice", 1, {.memo = std::string(257, 'm')});
    EXPECT_TRUE(refuses(bank.transfer("alice", "alice", 1), "named twice"));
    EXPECT_TRUE(refuses(bank.init("", 1), "user"));
    EXPECT_TRUE(refuses(bank.balance(""), "user"));
    EXPECT_TRUE(refuses(bank.history(""), "user"));
}

TEST_F(client_test, refuses_texts_that_are_not_utf8) {
    for (const char* text : {"\x80", "a\xC3", "\xC3(", "\xC0\x80", "\xE0\x9F\xBF", "\xF0\x8F\xBF\xBF",
                             "\xED\xA0\x80", "\xF4\x90\x80\x80", "\xFF"}) {
        expect_refused("UTF-8", text, 1);
        expect_refused("UTF-8", "alice", 1, {.idempotency_key = text});
        expect_refused("UTF-8", "alice", 1, {.memo = text});
        EXPECT_TRUE(refuses(client::open(url, {.prefix = text}), "prefix"));
    }
}

TEST_F(client_test, refuses_a_name_that_is_too_long) {
    EXPECT_TRUE(refuses(bank.init(std::string(1025, 'a'), 1), "at most 1024 bytes"));
}

TEST(open, takes_the_names_of_keys_from_the_url) {
    const std::string server = "memory://names-of-keys?timeout=120";
    const auto shop = client::open(server + "&prefix=shop");
    ASSERT_TRUE(shop->init("ann", 5));
    EXPECT_EQ(*client::open(server, {.prefix = "shop"})->balance("ann"), 5);
    EXPECT_EQ(*client::open(server + "&prefix=shop", {.prefix = "redislock"})->balance("ann"), std::nullopt);
    EXPECT_EQ(*client::open(server + "&balance_key=shop:{{user}}:balance")->balance("ann"), 5);
}

TEST(open, refuses_invalid_settings) {
    const std::pair<client_settings, const char*> cases[] = {
        {{.prefix = "{a}"}, "prefix"},
        {{.history_limit = 1'000'001}, "history_limit"},
    };
    for (const auto& [settings, words] : cases)
        EXPECT_TRUE(refuses(client::open(url, settings), words)) << words;
    EXPECT_TRUE(refuses(client::open("http://localhost"), ""));
    EXPECT_TRUE(refuses(client::open("redis://localhost?timeout=0"), "timeout"));
}

TEST_F(client_test, health_describes_the_server) {
    EXPECT_TRUE(bank.health()->reachable);
    const auto absent = client::open("unix:///no/such/socket?timeout=0.05");
    EXPECT_FALSE(absent->health()->reachable);
    EXPECT_FALSE(absent->balance("alice"));
}

TEST_F(client_test, threads_share_it_and_lose_no_money) {
    std::atomic<amount> paid = 0;
    std::vector<std::thread> threads;
    threads.reserve(6);
    for (std::size_t i = 0; i < 6; ++i) {
        threads.emplace_back([&, withdraw = withdrawals[i % 3]] {
            for (int round = 0; round < 30; ++round) {
                EXPECT_TRUE(bank.deposit("alice", 2));
                if ((bank.*withdraw)("alice", 3, {})) paid += 3;
                EXPECT_EQ(bank.transfer("alice", "bob", 1).error_code(), std::nullopt);
            }
        });
    }
    for (auto& each : threads) each.join();
    EXPECT_GT(paid, 0);
    EXPECT_GE(**bank.balance("alice"), 0);
    EXPECT_EQ(**bank.balance("alice") + **bank.balance("bob") + paid, 100 + 6 * 30 * 2);
}

TEST_F(client_test, names_are_limited_and_messages_escape_control_characters) {
    EXPECT_TRUE(refuses(bank.init(std::string(1025, 'a'), 1), "at most 1024 bytes"));
    const std::string name = "ü\n\x1b\xC2\x9B";
    const std::string escaped = R"('ü\x0a\x1b\x9b')";
    EXPECT_TRUE(refuses(bank.transfer(name, name, 1), escaped));
    EXPECT_EQ(show(bank.deposit("bob", 1, {.idempotency_key = name})), "ok 1");
    EXPECT_NE(show(bank.deposit("bob", 2, {.idempotency_key = name})).find(escaped), std::string::npos);
}

}  // namespace
}  // namespace redislock
