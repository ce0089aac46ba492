// The watch strategy on the fake engine: what it reads and commits, conflicts, lost connections and lost
// replies.
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "strategy_fixture.hpp"

namespace redislock::accounts {
namespace {

using wire::bulk;
using wire::error_reply;
using wire::list;
using wire::nil;
using wire::number;
using wire::simple;

using replies = std::vector<wire::reply>;

wire::reply server_time() { return list({bulk("1700000000"), bulk("123456")}); }

// Replies to the commands under WATCH.
replies read_replies(wire::reply balance, std::int64_t length = 0) {
    return {simple(), number(0), std::move(balance), number(length), server_time()};
}
// The same if the account has reservations, or if the request has a record.
replies read_replies_with_other_keys(wire::reply balance) {
    auto all = read_replies(std::move(balance));
    all[1] = number(1);
    return all;
}
replies exec_replies(std::size_t commands) {
    replies all{simple()};
    replies results;
    for (std::size_t i = 0; i < commands; ++i) {
        all.push_back(simple("QUEUED"));
        results.push_back(simple());
    }
    all.push_back(list(std::move(results)));
    return all;
}
replies conflict_replies(std::size_t commands) {
    auto all = exec_replies(commands);
    all.back() = nil();
    return all;
}

struct watch_strategy : strategy_test {
    std::shared_ptr<strategy_call> start(std::string key = {}) const {
        return run(&withdraw_watch, make_change(std::move(key)));
    }
};

TEST_F(watch_strategy, reads_under_watch_and_commits_in_one_request) {
    auto call = start();
    EXPECT_EQ(exclusive_connection().oldest(),
              "WATCH p:{a}:balance p:{a}:history p:{a}:reservations | EXISTS p:{a}:reservations | "
              "GET p:{a}:balance | LLEN p:{a}:history | TIME");
    EXPECT_EQ(exclusive_connection().sent.front()->batch.policy, engine::resend::read);
    answer_exclusive(read_replies(bulk("100")));
    EXPECT_EQ(exclusive_connection().oldest(),
              "MULTI | DECRBY p:{a}:balance 3 | LPUSH p:{a}:history -3 97 1700000000123 watch | EXEC");
    EXPECT_EQ(exclusive_connection().sent.front()->batch.policy, engine::resend::never);
    answer_exclusive(exec_replies(2));
    EXPECT_EQ(call->text(), "ok 97");
    EXPECT_TRUE(reactor.shared().sent.empty()) << "it does not use the shared connection";
}

TEST_F(watch_strategy, with_a_key_watches_and_writes_the_record) {
    auto call = start("id");
    EXPECT_EQ(exclusive_connection().oldest(),
              "WATCH p:{a}:balance p:{a}:history p:{a}:reservations p:{a}:once:id | "
              "EXISTS p:{a}:reservations p:{a}:once:id | GET p:{a}:balance | LLEN p:{a}:history | TIME");
    answer_exclusive(read_replies(bulk("100")));
    EXPECT_EQ(exclusive_connection().oldest(),
              "MULTI | DECRBY p:{a}:balance 3 | LPUSH p:{a}:history -3 97 1700000000123 watch id | "
              "SET p:{a}:once:id status=ok operation=change budgets=a requested=-3 balances=97 amounts=-3 "
              "PX 86400000 | EXEC");
    EXPECT_EQ(exclusive_connection().sent.front()->batch.policy, engine::resend::recorded);
    answer_exclusive(exec_replies(3));
    EXPECT_EQ(call->text(), "ok 97");
}

TEST_F(watch_strategy, trims_a_full_history_and_skips_a_disabled_one) {
    config.history_limit = 2;
    auto full = start();
    answer_exclusive(read_replies(bulk("100"), 2));
    EXPECT_NE(exclusive_connection().oldest().find("| LTRIM p:{a}:history 0 1 | EXEC"), std::string::npos)
        << exclusive_connection().oldest();
    answer_exclusive(exec_replies(3));
    EXPECT_EQ(full->text(), "ok 97");
    config.history_limit = 0;
    auto none = start();
    answer_exclusive(read_replies(bulk("100")));
    EXPECT_EQ(exclusive_connection().oldest(), "MULTI | DECRBY p:{a}:balance 3 | EXEC");
    answer_exclusive(exec_replies(1));
    EXPECT_EQ(none->text(), "ok 97");
}

TEST_F(watch_strategy, missing_account_ends_after_the_read) {
    auto missing = start();
    answer_exclusive(read_replies(nil()));
    EXPECT_EQ(missing->text(), "missing");
    EXPECT_TRUE(reactor.shared().sent.empty());
    auto next = start();
    EXPECT_TRUE(exclusive_connection().oldest().starts_with("UNWATCH | WATCH "))
        << "the connection was returned with an active WATCH";
    EXPECT_EQ(reactor.server->made, 1);
}

TEST_F(watch_strategy, account_with_reservations_is_changed_by_the_script) {
    auto call = start();
    answer_exclusive(read_replies_with_other_keys(bulk("40")));
    EXPECT_TRUE(reactor.shared().oldest().ends_with(" watch a -3 0 default")) << reactor.shared().oldest();
    answer({bulk("status=ok balances=97")});
    EXPECT_EQ(call->text(), "ok 97") << "after expired reservations were returned";
}

TEST_F(watch_strategy, too_low_balance_ends_after_the_read) {
    auto call = start();
    answer_exclusive(read_replies(bulk("2")));
    EXPECT_EQ(call->text(), "insufficient 2");
    EXPECT_TRUE(reactor.shared().sent.empty());
}

TEST_F(watch_strategy, too_low_balance_is_left_to_the_ledger_if_reservations_may_return) {
    auto call = start();
    answer_exclusive(read_replies_with_other_keys(bulk("2")));
    answer({bulk("status=ok balances=5")});
    EXPECT_EQ(call->text(), "ok 5");
}

TEST_F(watch_strategy, with_a_key_records_insufficient_before_returning_it) {
    auto call = start("id");
    answer_exclusive(read_replies(bulk("2")));
    EXPECT_FALSE(call->finished());
    EXPECT_TRUE(
        reactor.shared().oldest().ends_with(" p:{a}:once:id p:{a}:absent watch a -3 0 default id 86400000"))
        << reactor.shared().oldest();
    EXPECT_EQ(policy(), engine::resend::recorded);
    answer({bulk("ask_ledger")});
    answer({bulk("status=insufficient balances=2")});
    EXPECT_EQ(call->text(), "insufficient 2");
    auto missing = start("id");
    auto all = read_replies(nil());
    all.insert(all.begin(), simple());  // the reply to UNWATCH
    answer_exclusive(std::move(all));
    answer({bulk("status=missing")});
    EXPECT_EQ(missing->text(), "missing");
}

TEST_F(watch_strategy, repeated_request_is_answered_by_the_script) {
    auto call = start("id");
    answer_exclusive(read_replies_with_other_keys(bulk("50")));
    ASSERT_TRUE(
        reactor.shared().oldest().ends_with(" p:{a}:once:id p:{a}:absent watch a -3 0 default id 86400000"));
    answer({bulk("ask_ledger")});
    answer({bulk("status=ok balances=97 replayed=yes")});
    EXPECT_EQ(call->text(), "=ok 97");
    auto other = start("id");
    auto all = read_replies_with_other_keys(bulk("50"));
    all.insert(all.begin(), simple());
    answer_exclusive(std::move(all));
    answer({bulk("status=mismatch")});
    EXPECT_EQ(other->code(), "idempotency_mismatch");
}

// EXEC also succeeds if the script has applied nothing.
TEST_F(watch_strategy, with_a_change_stream_commits_with_the_script) {
    config.client = make_client_state(*key_scheme::make("p", ""), true);
    const std::string arguments = " p:changes watch a -3 0 default   1000000";
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    EXPECT_TRUE(exclusive_connection().oldest().starts_with("MULTI | EVALSHA "));
    EXPECT_TRUE(exclusive_connection().oldest().ends_with(arguments + " | EXEC"))
        << exclusive_connection().oldest();
    answer_exclusive({simple(), simple("QUEUED"), list({bulk("status=ok balances=97")})});
    EXPECT_EQ(call->text(), "ok 97");
    auto unknown_script = start();
    answer_exclusive(read_replies(bulk("97")));
    answer_exclusive({simple(), simple("QUEUED"), list({error_reply("NOSCRIPT No matching script.")})});
    ASSERT_TRUE(reactor.shared().oldest().ends_with(arguments)) << reactor.shared().oldest();
    answer({bulk("status=ok balances=94")});
    EXPECT_EQ(unknown_script->text(), "ok 94");
}

TEST_F(watch_strategy, conflict_is_retried_after_a_pause_and_counted) {
    config.max_retries = 2;
    auto call = start();
    for (int round = 0; round < 2; ++round) {
        answer_exclusive(read_replies(bulk("100")));
        answer_exclusive(conflict_replies(2));
        EXPECT_TRUE(exclusive_connection().sent.empty()) << "retries after a pause";
        reactor.pass(20 * millisecond);  // longer than any pause
    }
    answer_exclusive(read_replies(bulk("50")));
    answer_exclusive(exec_replies(2));
    EXPECT_EQ(call->text(), "ok 47 (3 attempts)");
    EXPECT_EQ(reactor.server->made, 1);
}

TEST_F(watch_strategy, too_many_conflicts_return_conflict) {
    config.max_retries = 1;
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    answer_exclusive(conflict_replies(2));
    reactor.pass(20 * millisecond);
    answer_exclusive(read_replies(bulk("100")));
    answer_exclusive(conflict_replies(2));
    EXPECT_EQ(call->text(), "conflict (2 attempts)");
    config.max_retries = 0;
    auto once = start();
    answer_exclusive(read_replies(bulk("100")));
    answer_exclusive(conflict_replies(2));
    EXPECT_EQ(once->text(), "conflict");
}

TEST_F(watch_strategy, invalid_balance_is_an_error) {
    for (const auto& balance :
         {bulk("12.5"), bulk(""), bulk("-0"), error_reply("WRONGTYPE Operation against a key")}) {
        const engine::fake_reactor fresh;
        auto call = fresh.submit<strategy_call>(&withdraw_watch, config, make_change());
        fresh.server->exclusive.back()->answer(read_replies(balance));
        fresh.settle();
        EXPECT_EQ(call->code(), "corrupt_balance");
    }
    auto call = start();
    auto all = read_replies(bulk("100"));
    all[3] = error_reply("WRONGTYPE Operation against a key");
    answer_exclusive(std::move(all));
    EXPECT_EQ(call->code(), "wrong_type");
}

TEST_F(watch_strategy, unexpected_reply_to_a_read_is_an_error) {
    const std::pair<std::size_t, wire::reply> cases[] = {
        {3, bulk("5")}, {3, number(-1)}, {4, simple()}, {4, list({bulk("9223372036854775807"), bulk("0")})}};
    for (const auto& [at, reply] : cases) {
        const engine::fake_reactor fresh;
        auto call = fresh.submit<strategy_call>(&withdraw_watch, config, make_change());
        auto all = read_replies(bulk("100"));
        all[at] = reply;
        fresh.server->exclusive.back()->answer(std::move(all));
        fresh.settle();
        EXPECT_EQ(call->code(), "protocol") << wire::to_text(reply);
    }
}

TEST_F(watch_strategy, unexpected_reply_to_exec_is_partly_applied) {
    for (const auto& reply : {list({}), list({number(97)}), simple(), number(2)}) {
        const engine::fake_reactor fresh;
        auto call = fresh.submit<strategy_call>(&withdraw_watch, config, make_change());
        fresh.server->exclusive.back()->answer(read_replies(bulk("100")));
        fresh.settle();
        auto all = exec_replies(2);
        all.back() = reply;
        fresh.server->exclusive.back()->answer(std::move(all));
        fresh.settle();
        EXPECT_EQ(call->code(), "partly_applied") << wire::to_text(reply);
    }
}

TEST_F(watch_strategy, lost_connection_starts_again_with_watch_on_another) {
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    exclusive_connection().usable = false;
    exclusive_connection().fail(errc::connection_lost, "gone");
    reactor.settle();
    EXPECT_EQ(reactor.server->made, 2);
    EXPECT_TRUE(exclusive_connection().oldest().starts_with("WATCH"))
        << "the transaction is not sent again without WATCH";
    answer_exclusive(read_replies(bulk("90")));
    answer_exclusive(exec_replies(2));
    EXPECT_EQ(call->text(), "ok 87");
}

TEST_F(watch_strategy, lost_commit_without_a_key_is_not_repeated) {
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    exclusive_connection().fail(errc::outcome_unknown, "lost after EXEC was written", true);
    reactor.settle();
    EXPECT_EQ(call->code(), "outcome_unknown");
    EXPECT_EQ(reactor.server->made, 1);
}

TEST_F(watch_strategy, lost_commit_with_a_key_reads_the_record) {
    auto call = start("id");
    answer_exclusive(read_replies(bulk("100")));
    exclusive_connection().usable = false;
    exclusive_connection().fail(errc::connection_lost, "gone", true);
    reactor.settle();
    answer_exclusive(read_replies_with_other_keys(bulk("97")));
    ASSERT_TRUE(
        reactor.shared().oldest().ends_with(" p:{a}:once:id p:{a}:absent watch a -3 0 default id 86400000"));
    answer({bulk("status=ok balances=97 replayed=yes")});
    EXPECT_EQ(call->text(), "=ok 97");
}

TEST_F(watch_strategy, conflict_after_a_lost_reply_is_outcome_unknown) {
    config.max_retries = 0;
    auto call = start("id");
    answer_exclusive(read_replies(bulk("100")));
    exclusive_connection().usable = false;
    exclusive_connection().fail(errc::connection_lost, "gone", true);
    reactor.settle();
    answer_exclusive(read_replies(bulk("100")));
    answer_exclusive(conflict_replies(3));
    EXPECT_EQ(call->code(), "outcome_unknown");
    EXPECT_NE(call->text().find("conflict"), std::string::npos) << call->text();
}

/// Both connections of the pool are in use. The first call is the only contender, and the second one waits.
struct watch_in_line : watch_strategy {
    watch_in_line() {
        reactor.server->contenders = 1;
        for (engine::fake_channel* connection : {&first, &last}) {
            answer_on(*connection, read_replies(bulk("100")));
            answer_on(*connection, conflict_replies(3));
        }
        reactor.pass(defaults::max_conflict_pause);
    }
    void answer_on(engine::fake_channel& connection, replies all) const {
        connection.answer(std::move(all));
        settle();
    }
    void settle() const {
        for (int i = 0; i < 3; ++i) reactor.settle();
    }

    std::shared_ptr<strategy_call> contender = start("first");
    engine::fake_channel& first = exclusive_connection();
    std::shared_ptr<strategy_call> waiter = start("id");
    engine::fake_channel& last = exclusive_connection();
};

TEST_F(watch_in_line, waiter_continues_while_the_contender_waits_for_replicas) {
    // Only calls that begin from now on have `acks`.
    reactor.server->acks = 1;
    answer_on(first, read_replies(bulk("100")));
    EXPECT_TRUE(last.sent.empty());
    answer_on(first, exec_replies(3));
    first.allows_wait = true;
    const auto replicated = start("replicated");
    answer_on(first, read_replies(bulk("97")));
    answer_on(first, conflict_replies(3));
    answer_on(last, read_replies(bulk("97")));
    answer_on(last, exec_replies(3));
    EXPECT_EQ(waiter->text(), "ok 94 (2 attempts)");

    last.allows_wait = true;
    const auto next = start("next");
    answer_on(last, read_replies(bulk("94")));
    answer_on(last, conflict_replies(3));
    answer_on(first, read_replies(bulk("94")));
    EXPECT_TRUE(last.sent.empty());
    answer_on(first, exec_replies(3));
    EXPECT_TRUE(first.oldest().contains("WAIT 1")) << first.oldest();
    EXPECT_TRUE(last.oldest().starts_with("WATCH"));
}

// Otherwise calls that wait for this contender would keep all connections.
TEST_F(watch_in_line, contender_that_loses_its_connection_leaves_the_line) {
    const auto newcomer = start();
    first.usable = false;
    first.fail(errc::connection_lost, "gone");
    settle();
    answer_on(last, read_replies(bulk("100")));
    answer_on(last, exec_replies(3));
    EXPECT_EQ(waiter->text(), "ok 97 (2 attempts)");
}

TEST_F(watch_in_line, waiter_gives_up_if_its_key_has_no_stored_result) {
    reactor.pass(4 * second);
    EXPECT_TRUE(last.sent.empty());
    EXPECT_EQ(reactor.shared().oldest(), "EXISTS p:{a}:once:id");
    answer({number(0)});
    EXPECT_EQ(waiter->text(), "conflict");
}

TEST_F(watch_in_line, waiter_claims_no_conflict_if_it_cannot_read_the_stored_result) {
    reactor.pass(4 * second);
    reactor.pass(second);
    EXPECT_EQ(waiter->code(), "timed_out");
}

TEST_F(watch_strategy, refused_transaction_returns_the_cause) {
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    auto all = exec_replies(2);
    all[1] = error_reply("OOM command not allowed when used memory > 'maxmemory'.");
    all[3] = error_reply("EXECABORT Transaction discarded because of previous errors.");
    answer_exclusive(std::move(all));
    EXPECT_EQ(call->code(), "server_refused");
    EXPECT_NE(call->text().find("OOM"), std::string::npos) << "not the EXECABORT that follows";
}

// The permission for MULTI was revoked after the handshake, so the commands ran one by one.
TEST_F(watch_strategy, commands_that_ran_without_multi_are_partly_applied) {
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    answer_exclusive({error_reply("NOPERM no permissions to run the 'multi' command"), number(97), number(1),
                      error_reply("ERR EXEC without MULTI")});
    EXPECT_EQ(call->code(), "partly_applied");
}

// A later request with this key would return the recorded ok, although nothing was withdrawn.
TEST_F(watch_strategy, record_written_without_multi_is_partly_applied) {
    auto call = start("id");
    answer_exclusive(read_replies(bulk("100")));
    const auto forbidden = error_reply("NOPERM no permissions to run this command");
    answer_exclusive({forbidden, forbidden, forbidden, simple(), error_reply("ERR EXEC without MULTI")});
    EXPECT_EQ(call->code(), "partly_applied");
}

TEST_F(watch_strategy, next_call_ends_a_watch_that_is_still_active) {
    reactor.server->limit = 1;
    auto call = start();
    answer_exclusive(read_replies(bulk("100")));
    reactor.core->cancel(*call);  // before EXEC was sent, so the connection can be used again
    reactor.settle();
    EXPECT_EQ(call->code(), "cancelled");
    auto next = start();
    EXPECT_TRUE(exclusive_connection().oldest().starts_with("UNWATCH | WATCH "))
        << exclusive_connection().oldest();
    auto all = read_replies(bulk("100"));
    all.insert(all.begin(), simple());
    answer_exclusive(std::move(all));
    const auto forbidden = error_reply("NOPERM no permissions to run this command");
    answer_exclusive({forbidden, forbidden, forbidden, error_reply("ERR EXEC without MULTI")});
    EXPECT_EQ(next->code(), "no_permission");
    auto last = start();
    EXPECT_TRUE(exclusive_connection().oldest().starts_with("UNWATCH | WATCH "))
        << exclusive_connection().oldest();
    EXPECT_EQ(reactor.server->made, 1);
}

TEST_F(watch_strategy, closes_the_connection_if_cancelled_in_flight) {
    reactor.server->limit = 1;
    auto call = start();
    exclusive_connection().write();
    reactor.core->cancel(*call);
    reactor.settle();
    EXPECT_EQ(call->code(), "cancelled");
    EXPECT_TRUE(reactor.server->exclusive.empty()) << "a reply is still outstanding";
    auto next = start();
    answer_exclusive(read_replies(bulk("100")));
    exclusive_connection().write();
    reactor.core->cancel(*next);
    reactor.settle();
    EXPECT_EQ(next->code(), "outcome_unknown");
    auto last = start();
    answer_exclusive(read_replies(nil()));
    EXPECT_EQ(last->text(), "missing");
}

}  // namespace
}  // namespace redislock::accounts
