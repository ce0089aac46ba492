// Counts the calls, locks and connections of a client, for `client.stats()`.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "engine/connections/outage.hpp"
#include "locks/held_lock.hpp"
#include "types/duration_counter.hpp"
#include "types/error.hpp"
#include "types/result.hpp"
#include "types/status.hpp"

namespace redislock::bindings {

/// Thread-safe. Uses no mutex, which a fork could leave locked in the child.
class statistics {
public:
    /// What a call can end with: the statuses, all kinds of errors, and these.
    enum other_outcome : std::uint8_t {
        cancelled = status_count + 32,
        deadlock,
        lock_lost,
        lock_not_owned,
    };
    static constexpr std::size_t max_outcomes = lock_not_owned + 1;
    static constexpr std::size_t max_operations = 96;
    using counters = std::array<std::atomic<std::uint64_t>, max_outcomes>;

    /// Returns a number for the operation with this name. For the initialization of the module.
    static std::size_t number_of(std::string operation);
    static const std::string& name_of(std::size_t operation);
    /// The status, or the name of the exception.
    static std::string outcome_name(std::size_t outcome);

    /// The number of an outcome: of its status, or of its error.
    template <class T>
    static std::size_t outcome_of(const result<T>& outcome) {
        if (!outcome) return status_count + static_cast<std::size_t>(outcome.error().code);
        if constexpr (requires { outcome->status; }) {
            return static_cast<std::size_t>(outcome->status);
        } else if constexpr (requires { outcome->allowed; }) {
            return static_cast<std::size_t>(outcome->allowed ? status::ok : status::retry_later);
        } else if constexpr (requires { outcome->applied; }) {
            return static_cast<std::size_t>(outcome->applied ? status::ok : status::conflict);
        } else {
            return static_cast<std::size_t>(status::ok);
        }
    }
    void add(std::size_t operation, std::size_t outcome);
    void add_retries(std::uint32_t count) noexcept { retries_.fetch_add(count, std::memory_order_relaxed); }
    /// Null if there was no such call.
    const counters* calls(std::size_t operation) const noexcept { return calls_[operation].load(); }
    std::uint64_t retries() const noexcept { return retries_.load(std::memory_order_relaxed); }

    duration_counter lock_waits;
    locks::hold_counters lock_holds;

    /// For a forked child, which has made no calls.
    void clear() noexcept;

    statistics() = default;
    statistics(const statistics&) = delete;
    statistics& operator=(const statistics&) = delete;
    ~statistics();

private:
    std::array<std::atomic<counters*>, max_operations> calls_{};
    std::atomic<std::uint64_t> retries_ = 0;
};

}  // namespace redislock::bindings
