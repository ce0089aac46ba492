#include "bindings/statistics.hpp"

#include <algorithm>
#include <stdexcept>
#include <utility>
#include <vector>

#include "bindings/bindings.hpp"

namespace redislock::bindings {
namespace {

// NOLINTNEXTLINE(bugprone-throwing-static-initialization): only without memory
auto& operation_names = *new std::vector<std::string>;  // filled during the import, and never destroyed

}  // namespace

std::size_t statistics::number_of(std::string operation) {
    if (operation_names.size() == max_operations) throw std::length_error("max_operations is too small");
    operation_names.push_back(std::move(operation));
    return operation_names.size() - 1;
}

const std::string& statistics::name_of(std::size_t operation) { return operation_names.at(operation); }

std::string statistics::outcome_name(std::size_t outcome) {
    switch (outcome) {
        case cancelled: return "cancelled";
        case deadlock: return "DeadlockError";
        case lock_lost: return "LockLostError";
        case lock_not_owned: return "LockNotOwnedError";
        default: break;
    }
    if (outcome < status_count) return std::string(to_string(static_cast<status>(outcome)));
    return exception_name(static_cast<errc>(outcome - status_count));
}

void statistics::add(std::size_t operation, std::size_t outcome) {
    auto& slot = calls_[operation];
    counters* known = slot.load(std::memory_order_acquire);
    if (known == nullptr) {
        auto made = std::make_unique<counters>();
        if (slot.compare_exchange_strong(known, made.get())) known = made.release();
    }
    (*known)[outcome].fetch_add(1, std::memory_order_relaxed);
}

void statistics::clear() noexcept {
    for (auto& operation_counters : calls_) {
        if (auto* found = operation_counters.load()) std::ranges::fill(*found, 0);
    }
    retries_ = 0;
    lock_waits.clear();
    lock_holds.durations.clear();
    lock_holds.lost = 0;
}

statistics::~statistics() {
    for (auto& operation_counters : calls_) delete operation_counters.load();
}

}  // namespace redislock::bindings
