// The slots of a cluster that have no master, and the text that names them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "wire/topology.hpp"

namespace redislock::engine {

class unserved_slots {
public:
    unserved_slots() = default;
    /// All of the `slot_total` slots to which `ranges` give no master with an address.
    unserved_slots(std::span<const wire::slot_range> ranges, std::size_t slot_total);

    bool empty() const noexcept { return gaps_.empty(); }
    bool contains(std::uint16_t slot) const noexcept;
    /// "the slots 0-5460, 7000 have no master with an address". There must be such slots.
    std::string describe() const;

private:
    struct gap {
        std::size_t first = 0;
        std::size_t last = 0;
    };

    std::vector<gap> gaps_;  // sorted
};

}  // namespace redislock::engine
