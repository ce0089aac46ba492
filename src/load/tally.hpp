// What a run has counted: results, latencies and the money paid out.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "load/histogram.hpp"
#include "types/amount.hpp"
#include "types/error.hpp"
#include "types/status.hpp"

namespace redislock::load {

/// A sum of amounts that cannot overflow. The naive strategy may pay out more money than exists.
struct exact_sum {
    std::uint64_t low = 0;
    std::uint64_t high = 0;

    void add(amount value) noexcept {
        low += static_cast<std::uint64_t>(value);
        if (low < static_cast<std::uint64_t>(value)) ++high;
    }
};

/// Money withdrawn from one account during the whole run, not only in the measured time.
struct account_money {
    exact_sum taken;    ///< by withdrawals with status ok
    exact_sum unknown;  ///< by withdrawals with an unknown outcome
    std::uint64_t taken_count = 0;
    std::uint64_t unknown_count = 0;
};

/// The number of errors of one kind, and the first message.
struct fault_count {
    std::uint64_t count = 0;
    std::string first;
};

/// Counts operations that *started* in the measured time, even if they ended later. Otherwise a server that
/// stalls at the end would look good. Only `ok_in_window`, which determines the throughput, counts those that
/// *ended* in the measured time.
struct tally {
    std::array<std::uint64_t, status_count> statuses{};
    std::uint64_t operations = 0;   ///< results and errors
    std::uint64_t attempts = 0;     ///< of operations with a status
    std::uint64_t round_trips = 0;  ///< of operations with a status
    std::uint64_t statements = 0;   ///< of operations with a status
    std::uint64_t ok_in_window = 0;
    histogram all;      ///< latency of all operations
    histogram ok;       ///< latency of operations with status ok
    histogram service;  ///< open loop: like `ok`, but measured from the actual start

    // Counted during the whole run.
    std::map<errc, fault_count> faults;
    std::vector<account_money> money;  ///< in the order of the accounts
};

}  // namespace redislock::load
