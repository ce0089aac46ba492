// The rules for silence and for abandoned changes, without a socket or a clock.
#include "engine/connections/missing_replies.hpp"

#include <gtest/gtest.h>

namespace redislock::engine {
namespace {

struct missing_replies_test : testing::Test {
    struct caller final : reply_listener {
        void on_complete(pending_request& /*request*/) override {}
        bool has_caller() const noexcept override { return waits; }
        bool waits = true;
    };

    static constexpr nanos start = 100 * second;
    static constexpr nanos ms = millisecond;

    /// Adds a request that was sent at `start`.
    pending_request& send(resend policy, nanos timeout = 4 * second) {
        pending_request& request = *in_flight.emplace_back(pool.take());
        request.batch.policy = policy;
        request.listener = &listener;
        request.delivery.sent_at = start;
        request.options.deadline = timeout == never ? never : start + timeout;
        return request;
    }
    pending_request& send_wait() {
        pending_request& request = send(resend::read, never);
        request.options.may_take = 2 * second;
        return request;
    }
    pending_request& send_abandoned(resend policy) {
        pending_request& request = send(policy);
        request.listener = nullptr;
        request.delivery.abandoned = true;
        return request;
    }
    silence_facts after(nanos elapsed) const { return {.in_flight = in_flight, .now = start + elapsed}; }
    nanos allowed_silence() const { return may_be_lost_at(after(0)) - start; }
    abandonment_facts abandoned_for(nanos elapsed) const {
        return {.in_flight = in_flight, .now = start + elapsed};
    }

    request_pool pool;
    caller listener;
    requests_in_flight in_flight;
};

using silence_rules = missing_replies_test;

TEST_F(silence_rules, idle_connection_is_not_silent) {
    EXPECT_FALSE(is_reply_overdue(after(60 * second)));
    const auto verdict = judge_silence(after(60 * second), true);
    EXPECT_FALSE(verdict.checks_liveness);
    EXPECT_FALSE(verdict.asks_for_master);
    EXPECT_EQ(verdict.judge_again_at, never);
}

TEST_F(silence_rules, request_gets_a_quarter_of_its_timeout_within_limits) {
    for (const auto& [timeout, allowed] :
         {std::pair{100 * ms, 250 * ms}, std::pair{4 * second, 1 * second},
          std::pair{60 * second, 5 * second}, std::pair{never, 5 * second}}) {
        in_flight.clear();
        EXPECT_EQ(first_silence_check_at(send(resend::read, timeout), false), start + allowed);
        EXPECT_EQ(allowed_silence(), allowed);
    }
}

TEST_F(silence_rules, activity_of_the_server_restarts_the_silence) {
    send(resend::read);
    auto facts = after(700 * ms);
    EXPECT_TRUE(is_reply_overdue(facts));
    facts.last_active_at = start + 451 * ms;
    EXPECT_FALSE(is_reply_overdue(facts));
    EXPECT_EQ(may_be_lost_at(facts), start + 1451 * ms);
}

TEST_F(silence_rules, shortest_time_counts_unless_a_change_cannot_be_repeated) {
    send(resend::read, 8 * second);
    send(resend::recorded, 2 * second);
    EXPECT_EQ(allowed_silence(), 500 * ms);
    send(resend::never, 12 * second);
    send(resend::never, 4 * second);
    EXPECT_EQ(allowed_silence(), 3 * second);
}

TEST_F(silence_rules, request_without_a_listener_counts_only_if_it_delays_others) {
    send(resend::idempotent).listener = nullptr;
    auto facts = after(0);
    EXPECT_EQ(may_be_lost_at(facts), never);
    facts.guests_delay_others = true;
    EXPECT_EQ(may_be_lost_at(facts), start + 250 * ms);
}

TEST_F(silence_rules, repeated_request_counts_only_beside_an_abandoned_change) {
    send(resend::recorded).delivery.in_doubt = true;
    EXPECT_EQ(may_be_lost_at(after(0)), never);
    send_abandoned(resend::never);
    EXPECT_EQ(allowed_silence(), second);
}

TEST_F(silence_rules, wait_gets_its_own_duration_and_looks_for_no_master) {
    pending_request& wait = send_wait();
    wait.delivery.in_doubt = true;
    EXPECT_EQ(first_silence_check_at(wait, true), start + 2250 * ms);
    const auto verdict = judge_silence(after(second), true);
    EXPECT_FALSE(verdict.asks_for_master);
    EXPECT_EQ(verdict.judge_again_at, start + 2250 * ms);
}

TEST_F(silence_rules, liveness_is_checked_each_second_once_the_time_is_over) {
    send(resend::read);
    const auto early = judge_silence(after(999 * ms), false);
    EXPECT_FALSE(early.checks_liveness);
    EXPECT_EQ(early.judge_again_at, start + second);
    const auto due = judge_silence(after(second), false);
    EXPECT_TRUE(due.checks_liveness);
    EXPECT_FALSE(due.asks_for_master);
    EXPECT_EQ(due.judge_again_at, start + 2 * second);
}

TEST_F(silence_rules, new_master_is_looked_for_long_before_the_liveness_check) {
    EXPECT_EQ(first_silence_check_at(send(resend::read), true), start + 250 * ms);
    EXPECT_FALSE(judge_silence(after(249 * ms), true).asks_for_master);
    const auto verdict = judge_silence(after(250 * ms), true);
    EXPECT_TRUE(verdict.asks_for_master);
    EXPECT_FALSE(verdict.checks_liveness);
    EXPECT_EQ(verdict.judge_again_at, start + 500 * ms);
}

TEST_F(silence_rules, repeated_request_without_a_timeout_is_no_waiter) {
    send_abandoned(resend::never);
    send_wait().delivery.in_doubt = true;
    EXPECT_FALSE(has_waiters(in_flight));
    send(resend::recorded).delivery.in_doubt = true;
    EXPECT_TRUE(has_waiters(in_flight));
}

using abandonment_rules = missing_replies_test;

TEST_F(abandonment_rules, oldest_abandoned_change_counts_and_reads_and_locks_do_not) {
    send_abandoned(resend::read);
    send_abandoned(resend::idempotent);
    EXPECT_EQ(abandoned_change_sent_at(in_flight), never);
    send_abandoned(resend::harmless).delivery.sent_at = start + ms;
    send_abandoned(resend::never).delivery.sent_at = start + 2 * ms;
    EXPECT_EQ(abandoned_change_sent_at(in_flight), start + ms);
}

TEST_F(abandonment_rules, connection_is_closed_when_the_reply_is_overdue_or_it_is_retired) {
    send_abandoned(resend::never);
    EXPECT_TRUE(must_close_for_abandoned_change(abandoned_for(250 * ms)));
    auto early = abandoned_for(249 * ms);
    EXPECT_FALSE(must_close_for_abandoned_change(early));
    early.retired = true;
    EXPECT_TRUE(must_close_for_abandoned_change(early));
}

TEST_F(abandonment_rules, waiting_caller_keeps_the_connection_open) {
    send_abandoned(resend::never);
    send(resend::read);
    auto facts = abandoned_for(second);
    facts.delays_others = true;
    EXPECT_FALSE(must_close_for_abandoned_change(facts));
    listener.waits = false;
    EXPECT_TRUE(must_close_for_abandoned_change(facts));
}

TEST_F(abandonment_rules, arriving_replies_keep_the_connection_open) {
    send_abandoned(resend::never);
    auto facts = abandoned_for(second);
    facts.last_reply_at = facts.now - 99 * ms;
    EXPECT_FALSE(must_close_for_abandoned_change(facts));
    facts.last_reply_at = facts.now - 100 * ms;
    EXPECT_TRUE(must_close_for_abandoned_change(facts));
}

TEST_F(abandonment_rules, request_that_should_arrive_keeps_the_connection_open_unless_others_wait) {
    for (const resend policy : {resend::recorded, resend::idempotent, resend::read}) {
        in_flight.clear();
        send_abandoned(resend::never);
        send_abandoned(policy).options.cleanup = policy == resend::read;
        auto facts = abandoned_for(second);
        EXPECT_FALSE(must_close_for_abandoned_change(facts));
        facts.delays_others = true;
        EXPECT_TRUE(must_close_for_abandoned_change(facts));
        in_flight.back()->options.cleanup = false;  // the pool has not counted it
    }
}

}  // namespace
}  // namespace redislock::engine
