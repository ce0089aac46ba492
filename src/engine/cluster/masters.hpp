// For operations that concern all keys, such as listing all locks.
//
// A client usually learns that slots have moved when a node redirects a request. Requests without a key are
// never redirected, so these operations must read the topology themselves.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::engine {

/// The servers that hold the keys, as far as the client knows: one, or those masters of a cluster that have
/// an address.
std::vector<backend*> known_masters(backend& servers);

/// Lets the client find its servers, unless it has found them before.
task<result<done>> connect_to_any_master(context& ctx);

/// The same, but on a cluster, it also reads the topology again. Fails if this is not possible before the
/// operation times out.
task<result<done>> find_masters(context& ctx);

/// Repeats `find_masters` until each slot has a master with an address, or only `needed_slot`. If the
/// operation times out first, the error names the slots.
task<result<done>> wait_for_masters(context& ctx, std::optional<std::uint16_t> needed_slot);

/// Names the slots that have no master with an address. Empty if there are none.
std::string describe_unserved_slots(backend& servers);

/// A number that changes if a slot gets another master, as far as the client knows. Event loops that know the
/// same masters get the same number.
std::size_t hash_of_slots(backend& servers);

/// Reads the topology in the background, if `servers` is a cluster.
void refresh_topology(backend& servers);

}  // namespace redislock::engine
