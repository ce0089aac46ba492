// Remembers the epoch of the master behind Sentinels, so that the client can recognize an older answer.
//
// A Sentinel that was cut off together with a former master still names this master. But new Sentinels have a
// lower epoch, too. So the epoch counts only for a limited time, and not after a Sentinel has lost its state.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "engine/cluster/address_book.hpp"
#include "types/clock.hpp"

namespace redislock::engine {

/// A Sentinel's word that this node is the master.
struct named_master {
    node_number node = no_node;
    // NOLINTNEXTLINE(readability-redundant-member-init): so that callers can omit it without a warning
    std::optional<std::int64_t> epoch{};  ///< empty in an announcement, or if the ACL hides it
};

class master_epoch {
public:
    /// How long the epoch counts after a Sentinel has last confirmed it.
    static constexpr nanos valid_for = 120 * second;

    /// Whether `master` has a valid epoch, and `named` is older.
    bool refutes(const named_master& named, node_number master, nanos now) const noexcept;

    /// Call this for each answer, whether the client follows it or not.
    void note_epoch_of(const std::string& sentinel, std::optional<std::int64_t> epoch);
    /// The client follows this answer.
    void confirm(const named_master& named, nanos now) noexcept;
    /// No epoch is valid until the next `confirm`.
    void forget() noexcept { valid_until_ = 0; }

private:
    named_master confirmed_;
    nanos valid_until_ = 0;
    std::map<std::string, std::int64_t> highest_epochs_;  // by Sentinel
};

}  // namespace redislock::engine
