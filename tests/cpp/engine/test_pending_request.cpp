// Batches and pending requests: EVALSHA and the EVAL that replaces it, shared ownership, and reuse.
#include "engine/loop/pending_request.hpp"

#include <gtest/gtest.h>

#include <array>
#include <string>
#include <string_view>

#include "reply_text.hpp"

namespace redislock::engine {
namespace {

constexpr script greeting_script{"greet", "0123456789abcdef0123456789abcdef01234567",
                                 "return 'hello\r\nthere'"};

std::string encoded_call(std::string_view command, std::string_view script_text) {
    wire::commands commands;
    commands.add(command, script_text, 1, "key", "one", "two");
    return commands.bytes();
}

void add_script_call(batch& script_batch) {
    script_batch.evalsha(greeting_script, std::array<std::string_view, 1>{"key"},
                         std::array<std::string_view, 2>{"one", "two"});
}

class counting_listener final : public reply_listener {
public:
    int notifications = 0;
    void on_complete(pending_request& /*which*/) override { ++notifications; }
};

TEST(batch, evalsha_contains_the_digest) {
    batch script_batch;
    add_script_call(script_batch);
    EXPECT_EQ(script_batch.commands.bytes(), encoded_call("EVALSHA", greeting_script.sha1));
    EXPECT_EQ(script_batch.commands.count(), 1U);
    EXPECT_EQ(script_batch.fallback, &greeting_script);
}

TEST(batch, use_eval_replaces_the_digest_with_the_script) {
    batch script_batch;
    add_script_call(script_batch);
    script_batch.use_eval();
    EXPECT_EQ(script_batch.commands.bytes(), encoded_call("EVAL", greeting_script.body));
    EXPECT_EQ(script_batch.commands.count(), 1U);
    EXPECT_EQ(script_batch.fallback, nullptr) << "there is no second fallback";
}

TEST(batch, use_eval_keeps_the_other_commands) {
    batch script_batch;
    script_batch.commands.add("GET", "EVALSHA").add("TIME");
    add_script_call(script_batch);
    script_batch.commands.add("PING");
    script_batch.use_eval();
    wire::commands expected;
    expected.add("GET", "EVALSHA")
        .add("TIME")
        .add("EVAL", greeting_script.body, 1, "key", "one", "two")
        .add("PING");
    EXPECT_EQ(script_batch.commands.bytes(), expected.bytes());
    EXPECT_EQ(script_batch.commands.count(), expected.count());
}

TEST(batch, script_call_can_have_no_keys_and_no_arguments) {
    batch script_batch;
    script_batch.evalsha(greeting_script, std::array<std::string_view, 0>{},
                         std::array<std::string_view, 0>{});
    script_batch.use_eval();
    wire::commands expected;
    expected.add("EVAL", greeting_script.body, 0);
    EXPECT_EQ(script_batch.commands.bytes(), expected.bytes());
}

TEST(pending_request, listener_is_notified_once) {
    request_pool pool;
    counting_listener listener;
    auto request = pool.take();
    request->listener = &listener;
    request->delivery.in_flight = true;
    request->finish();
    request->finish();
    EXPECT_EQ(listener.notifications, 1);
    EXPECT_FALSE(request->delivery.in_flight);
    auto other = pool.take();
    other->fail({errc::timed_out, "late"});
    EXPECT_EQ(other->failure->code, errc::timed_out);
}

TEST(pending_request, request_is_complete_when_every_command_has_a_reply) {
    request_pool pool;
    auto request = pool.take();
    request->batch.commands.add("PING").add("PING");
    request->replies.push_back(wire::simple("PONG"));
    EXPECT_FALSE(request->complete());
    request->replies.push_back(wire::simple("PONG"));
    EXPECT_TRUE(request->complete());
}

TEST(pending_request, resend_policy_determines_whether_it_is_a_change) {
    request_pool pool;
    auto request = pool.take();
    for (auto [policy, changes] : {std::pair{resend::read, false}, std::pair{resend::idempotent, false},
                                   std::pair{resend::never, true}, std::pair{resend::recorded, true}}) {
        request->batch.policy = policy;
        EXPECT_EQ(request->is_change(), changes);
    }
}

TEST(request_pool, released_request_is_cleared_and_reused) {
    request_pool pool;
    counting_listener listener;
    auto request = pool.take();
    pending_request* const address = request.get();
    auto shared = request;
    add_script_call(request->batch);
    request->replies.push_back(wire::simple());
    request->failure = error{errc::closed, "x"};
    request->listener = &listener;
    request->delivery.in_flight = request->delivery.in_doubt = request->delivery.abandoned = true;
    request->options.expires_at = 1;
    request = {};
    EXPECT_NE(pool.take().get(), address) << "`shared` still uses it";
    shared = {};
    // The pool returns the last request first.
    auto reused = pool.take();
    ASSERT_EQ(reused.get(), address);
    EXPECT_TRUE(reused->batch.commands.bytes().empty());
    EXPECT_EQ(reused->batch.commands.count(), 0U);
    EXPECT_EQ(reused->batch.policy, resend::never);
    EXPECT_EQ(reused->batch.fallback, nullptr);
    EXPECT_TRUE(reused->replies.empty());
    EXPECT_FALSE(reused->failure);
    EXPECT_EQ(reused->listener, nullptr);
    EXPECT_FALSE(reused->delivery.in_flight || reused->delivery.in_doubt || reused->delivery.abandoned);
    EXPECT_EQ(reused->options.expires_at, never);
}

TEST(request_pool, large_buffers_are_not_kept) {
    request_pool pool;
    auto request = pool.take();
    request->batch.commands.add(std::string(100'000, 'x'));
    request = {};
    EXPECT_LT(pool.take()->batch.commands.bytes().capacity(), 10'000U);
}

TEST(request_ptr, request_ptr_shares_ownership) {
    request_pool pool;
    request_ptr null_pointer;
    EXPECT_FALSE(null_pointer);
    auto first = pool.take();
    auto second = first;
    auto third = std::move(first);
    EXPECT_FALSE(first);  // NOLINT(bugprone-use-after-move): a moved-from pointer is empty
    EXPECT_EQ(second.get(), third.get());
    second = pool.take();
    EXPECT_NE(second.get(), third.get());
    request_ptr& reference = third;
    third = reference;
    EXPECT_TRUE(third);
}

}  // namespace
}  // namespace redislock::engine
