// Three threads with one client withdraw from one account until it is empty, each with another strategy.
//
//   withdraw [URL]      default: localhost:6379, where `redislock serve` starts a server
#include <future>
#include <iostream>
#include <redislock/client.hpp>

namespace {

using redislock::client;
using redislock::status;

// The client returns errors as values. This program ends at the first one.
template <class T>
T value_of(redislock::result<T> result) {
    if (!result) throw std::runtime_error(result.error().message);
    return *result;
}

// Returns how much it has withdrawn.
int drain(const client& bank, decltype(&client::withdraw_lua) withdraw) {
    int paid = 0;
    for (;;) {
        const auto outcome = (bank.*withdraw)("alice", 3, {.memo = "C++"});
        if (outcome) paid += 3;
        if (outcome.error_code()) throw std::runtime_error(outcome.reason());
        if (outcome.status() == status::insufficient || outcome.status() == status::missing) return paid;
        // After the other statuses, such as conflict or lock_busy, nothing has changed.
    }
}

}  // namespace

int main(int count, char** arguments) try {
    const client bank = value_of(client::open(count > 1 ? arguments[1] : "redis://localhost"));
    const auto opened = bank.create("alice", 1000);
    if (!opened) throw std::runtime_error(opened.reason());

    auto lua = std::async(std::launch::async, drain, bank, &client::withdraw_lua);
    auto lock = std::async(std::launch::async, drain, bank, &client::withdraw_lock);
    auto watch = std::async(std::launch::async, drain, bank, &client::withdraw_watch);

    const int paid = lua.get() + lock.get() + watch.get();
    std::cout << "paid " << paid << ", alice has " << value_of(bank.balance("alice")).value_or(0) << '\n';
} catch (const std::exception& failure) {
    std::cerr << failure.what() << '\n';
    return 1;
}
