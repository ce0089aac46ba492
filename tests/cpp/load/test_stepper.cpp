// Withdrawals that are run step by step, with a fake backend that the test answers, and on memory://.
#include "load/stepper.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "fake_engine.hpp"
#include "long_limit.hpp"
#include "memory_driver.hpp"

namespace redislock::load {
namespace {

using engine::fake_backend;
using engine::fake_now;
using engine::fake_time;
using wire::bulk;
using wire::list;
using wire::nil;
using wire::number;
using wire::simple;

constexpr nanos lock_lease = 5 * second;

// E.g. "ok 4 in 1": the status, the balance and the number of attempts.
std::string show_outcome(const result<accounts::receipt>* outcome) {
    if (outcome == nullptr) return "running";
    return memory::show(*outcome) + (*outcome ? " in " + std::to_string((*outcome)->attempts) : "");
}

std::string commands_of(const exchange& round_trip) {
    std::string text;
    for (const auto& command : round_trip.commands) {
        text += text.empty() ? "" : " |";
        for (const auto& argument : command) text += (text.empty() ? "" : " ") + argument;
    }
    return text;
}

TEST(parse_commands, encoded_commands_can_be_decoded) {
    wire::commands request;
    request.add("SET", "a b", "").add("GET", "x\r\ny").add("LTRIM", "h", 0, -1);
    const std::vector<std::vector<std::string>> expected{
        {"SET", "a b", ""}, {"GET", "x\r\ny"}, {"LTRIM", "h", "0", "-1"}};
    EXPECT_EQ(parse_commands(request.bytes()), expected);
    EXPECT_TRUE(parse_commands("").empty());
}

struct stepper_test : testing::Test {
    stepper_test() { fake_time = 1000 * second; }

    void start(strategy tested_strategy, std::uint32_t buyers = 2) {
        race_settings settings;
        settings.strategy = tested_strategy;
        settings.account = *key_scheme::make("p", "")->keys_of("a");
        settings.buyers = buyers;
        settings.rules.lock_lease = lock_lease;
        auto created = stepper::make(
            settings,
            [this](engine::loop&) -> result<std::unique_ptr<engine::backend>> {
                auto new_server = std::make_unique<fake_backend>();
                servers.push_back(new_server.get());
                return std::unique_ptr<engine::backend>(std::move(new_server));
            },
            fake_now);
        ASSERT_TRUE(created);
        race = std::move(*created);
        for (std::uint32_t i = 0; i < buyers; ++i) EXPECT_TRUE(race->settle(i, 0));
    }
    std::string held_commands(std::size_t buyer) const { return commands_of(race->gate_of(buyer).next()); }
    engine::fake_channel& shared(std::size_t buyer) const { return servers[buyer]->shared(); }
    engine::fake_channel& exclusive_connection(std::size_t buyer) const {
        return *servers[buyer]->exclusive.back();
    }
    void answer(std::size_t buyer, engine::fake_channel& channel, std::vector<wire::reply> replies) const {
        race->release(buyer);
        EXPECT_FALSE(race->settle(buyer, 0));  // not answered yet
        channel.answer(std::move(replies));
    }

    std::vector<fake_backend*> servers;
    std::unique_ptr<stepper> race;
};

TEST_F(stepper_test, request_is_held_until_released) {
    start(strategy::naive);
    EXPECT_EQ(held_commands(0), "GET p:{a}:balance | TIME | EXISTS p:{a}:reservations");
    EXPECT_TRUE(shared(0).sent.empty());
    EXPECT_TRUE(race->settle(0, 0));  // without a release, nothing is sent
    EXPECT_TRUE(shared(0).sent.empty());

    race->release(0);
    EXPECT_EQ(shared(0).oldest(), "GET p:{a}:balance | TIME | EXISTS p:{a}:reservations");
    EXPECT_TRUE(shared(1).sent.empty());
    EXPECT_EQ(race->gate_of(0).last(), nullptr);
    EXPECT_FALSE(race->paused(0));
}

TEST_F(stepper_test, both_buyers_can_read_before_either_writes) {
    start(strategy::naive);
    for (const std::size_t buyer : {0U, 1U}) {
        answer(buyer, shared(buyer), {bulk("5"), list({bulk("1"), bulk("0")}), number(0)});
        EXPECT_TRUE(race->settle(buyer, 0));
    }
    for (const std::size_t buyer : {0U, 1U}) {
        EXPECT_TRUE(
            held_commands(buyer).starts_with("SET p:{a}:balance 4 | LPUSH p:{a}:history -1 4 1000 naive"));
        EXPECT_EQ(show_outcome(race->outcome(buyer)), "running");
        answer(buyer, shared(buyer), {simple(), number(1), simple()});
        EXPECT_TRUE(race->settle(buyer, 0));
        EXPECT_EQ(show_outcome(race->outcome(buyer)), "ok 4 in 1");
    }
}

TEST_F(stepper_test, replies_are_recorded) {
    start(strategy::naive);
    answer(0, shared(0), {bulk("5"), list({bulk("1"), bulk("0")}), number(0)});
    ASSERT_NE(race->gate_of(0).last(), nullptr);
    const exchange& last = *race->gate_of(0).last();
    EXPECT_EQ(commands_of(last), "GET p:{a}:balance | TIME | EXISTS p:{a}:reservations");
    EXPECT_EQ(wire::to_text(last.replies[0]), "\"5\"");
    EXPECT_FALSE(last.failure);
}

TEST_F(stepper_test, name_of_the_called_script_is_recorded) {
    start(strategy::lua);
    EXPECT_EQ(race->gate_of(0).next().script, "change");
    answer(0, shared(0), {bulk("status=ok balances=4")});
    EXPECT_TRUE(race->settle(0, 0));
    EXPECT_EQ(race->gate_of(0).last()->script, "change");
    EXPECT_EQ(show_outcome(race->outcome(0)), "ok 4 in 1");
}

TEST_F(stepper_test, conflict_is_followed_by_a_pause_and_a_retry) {
    start(strategy::watch);
    const std::string read_commands =
        "WATCH p:{a}:balance p:{a}:history | GET p:{a}:balance | LLEN p:{a}:history | TIME | "
        "EXISTS p:{a}:reservations";
    EXPECT_EQ(held_commands(1), read_commands);
    answer(1, exclusive_connection(1),
           {simple(), bulk("5"), number(0), list({bulk("1"), bulk("0")}), number(0)});
    EXPECT_TRUE(race->settle(1, 0));
    EXPECT_TRUE(held_commands(1).starts_with("MULTI | DECRBY p:{a}:balance 1"));
    answer(1, exclusive_connection(1), {simple(), simple("QUEUED"), simple("QUEUED"), nil()});
    EXPECT_FALSE(race->settle(1, 0));  // during the backoff
    EXPECT_TRUE(race->paused(1));
    fake_time += 20 * millisecond;
    EXPECT_TRUE(race->settle(1, 0));
    EXPECT_EQ(held_commands(1), read_commands);
    EXPECT_TRUE(race->paused(1));
    race->release(1);
    EXPECT_FALSE(race->paused(1));
}

TEST_F(stepper_test, cancelled_buyer_releases_the_lock) {
    start(strategy::lock);
    const auto acquire = race->gate_of(0).next();
    const std::string token = acquire.commands[0][2];
    answer(0, shared(0), {simple(), bulk(token), bulk("5")});
    EXPECT_TRUE(race->settle(0, 0));
    EXPECT_EQ(race->gate_of(0).next().script, "change");
    race->cancel(0);
    EXPECT_TRUE(shared(0).oldest().ends_with("1 p:{a}:lock " + token));  // sent by cancel()
    EXPECT_EQ(show_outcome(race->outcome(0)), "-cancelled");
    EXPECT_EQ(show_outcome(race->outcome(1)), "-cancelled");
    EXPECT_TRUE(shared(1).sent.empty()) << "it never requested the lock";
}

TEST_F(stepper_test, connection_error_is_recorded) {
    start(strategy::naive);
    race->release(0);
    shared(0).fail(errc::connection_failed, "gone");
    EXPECT_TRUE(race->settle(0, 0));
    ASSERT_TRUE(race->gate_of(0).last()->failure);
    EXPECT_EQ(race->gate_of(0).last()->failure->message, "gone");
    EXPECT_EQ(show_outcome(race->outcome(0)), "-connection_failed");
}

TEST_F(stepper_test, stepper_can_be_destroyed_at_any_time) {
    start(strategy::watch, 3);
    race->release(0);
    answer(1, exclusive_connection(1),
           {simple(), bulk("5"), number(0), list({bulk("1"), bulk("0")}), number(0)});
    race.reset();  // with one request held, one sent, and one answered
}

TEST(stepper, invalid_settings_are_rejected) {
    race_settings settings;
    settings.buyers = 0;
    EXPECT_EQ(stepper::make(settings, {}).error().message, "buyers must be from 1 to 1000");
    settings.buyers = 2;
    settings.amount = 0;
    EXPECT_EQ(stepper::make(settings, {}).error().message, "amount must be at least 1");
}

// All buyers take turns until they have finished.
std::vector<std::string> run_in_turns(stepper& race, std::size_t buyers) {
    std::vector<std::string> outcomes;
    outcomes.reserve(buyers);
    for (bool running = true; running;) {
        running = false;
        for (std::size_t i = 0; i < buyers; ++i) {
            if (race.outcome(i) != nullptr) continue;
            EXPECT_TRUE(race.settle(i, long_limit));
            race.release(i);
            EXPECT_TRUE(race.settle(i, long_limit));
            running = true;
        }
    }
    for (std::size_t i = 0; i < buyers; ++i) outcomes.push_back(show_outcome(race.outcome(i)));
    return outcomes;
}

TEST(stepper, only_naive_loses_updates_on_memory) {
    const std::vector<std::pair<strategy, std::vector<std::string>>> expected{
        {strategy::naive, {"ok 4 in 1", "ok 4 in 1", "ok 4 in 1"}},
        {strategy::lua, {"ok 4 in 1", "ok 3 in 1", "ok 2 in 1"}},
        {strategy::lock, {"ok 4 in 1", "ok 3 in 2", "ok 2 in 3"}},
        {strategy::watch, {"ok 4 in 1", "ok 3 in 2", "ok 2 in 3"}},
    };
    for (const auto& [tested_strategy, outcomes] : expected) {
        memory::driver driver;
        memory::test_account account(driver);
        account.init(5);
        race_settings settings;
        settings.strategy = tested_strategy;
        settings.account = account.keys();
        settings.buyers = 3;
        settings.rules.lock_wait = long_limit;
        auto created =
            stepper::make(settings, [&](engine::loop& loop) -> result<std::unique_ptr<engine::backend>> {
                wire::options options;
                options.scheme = wire::scheme::memory;
                options.max_connections = 4;
                return memory::memory_backend::make(loop, driver.server(), options);
            });
        ASSERT_TRUE(created);
        EXPECT_EQ(run_in_turns(**created, 3), outcomes) << to_string(tested_strategy);
        EXPECT_EQ(**account.balance(), tested_strategy == strategy::naive ? 4 : 2);
    }
}

}  // namespace
}  // namespace redislock::load
