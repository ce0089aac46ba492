// Finds all keys that match a pattern, with SCAN, in small steps that do not block the servers.
//
// A cursor is valid only in one server process. So the scan of a master begins again if a page comes from
// another connection. On a cluster, a key can move from a master that is not scanned yet to a master that is
// already scanned. So if the slots have changed during a pass over all masters, another pass follows. Before
// and after each pass, the scan waits until the slots have masters, because their keys would be missing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::engine {

/// Its steps may run in different event loops, but not at the same time.
class key_scan {
public:
    /// Pass `only_slot` if all keys that matter are in this slot. Otherwise, each slot needs a master.
    explicit key_scan(std::string pattern, std::optional<std::uint16_t> only_slot = std::nullopt)
        : pattern_(std::move(pattern)), only_slot_(only_slot) {}

    bool has_ended() const noexcept { return has_ended_; }
    /// Reads the next page, and returns the keys that no earlier step has returned. Fails if the scan has to
    /// begin again for the sixth time without having found a new key.
    task<result<std::vector<std::string>>> step(context& ctx);

private:
    task<result<std::vector<std::string>>> try_step(context& ctx);
    task<result<std::vector<backend*>>> prepare_step(context& ctx);
    task<result<done>> end_pass(context& ctx);
    void begin_pass(backend& servers);
    result<done> begin_again(const std::string& reason);

    const std::string pattern_;
    const std::optional<std::uint16_t> only_slot_;
    std::unordered_set<std::string> found_;
    int beginnings_without_news_ = 0;
    bool has_ended_ = false;

    // The present pass
    std::vector<std::string> masters_;  // their names, sorted; empty before the first pass
    std::size_t slots_ = 0;             // see `hash_of_slots`
    std::size_t position_ = 0;          // in `masters_`
    std::string cursor_ = "0";
    std::pair<const backend*, std::uint64_t> connection_;  // from which the cursor has come
};

}  // namespace redislock::engine
