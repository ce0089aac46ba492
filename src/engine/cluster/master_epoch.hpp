// Remembers the epoch of the master behind Sentinels, so that the client can recognize an older answer.
//
// A Sentinel that was cut off together with a former master still names this master. The epoch counts only
// for a limited time, because new Sentinels begin with the epoch 0.
#pragma once

#include <cstdint>
#include <optional>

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

    /// The client follows this answer.
    void on_answer(const named_master& named, nanos now) noexcept;
    /// A Sentinel has announced that `successor` is the master now.
    void on_completed_failover(node_number successor, nanos now) noexcept;
    /// A Sentinel has announced that `successor` will be the master. This failover may not happen.
    void on_planned_failover(node_number successor) noexcept;
    /// No epoch is valid until the next answer or completed failover.
    void forget() noexcept { confirmed_ = no_node; }

private:
    node_number answered_ = no_node;  // the master in the last answer that had an epoch
    std::int64_t answered_epoch_ = 0;
    node_number confirmed_ = no_node;  // the master in this answer, or in a later announcement
    nanos confirmed_at_ = 0;
};

}  // namespace redislock::engine
