#include "engine/cluster/unserved_slots.hpp"

#include <algorithm>
#include <format>
#include <ranges>

namespace redislock::engine {
namespace {

constexpr std::size_t max_named_gaps = 10;

}  // namespace

unserved_slots::unserved_slots(std::span<const wire::slot_range> ranges, std::size_t slot_total) {
    std::vector<const wire::slot_range*> served;
    for (const wire::slot_range& range : ranges) {
        if (range.has_address) served.push_back(&range);
    }
    std::ranges::sort(served, {}, &wire::slot_range::first);
    std::size_t next = 0;
    for (const wire::slot_range* range : served) {
        if (next < range->first) gaps_.push_back({.first = next, .last = range->first - std::size_t{1}});
        next = std::max(next, range->last + std::size_t{1});
    }
    if (next < slot_total) gaps_.push_back({.first = next, .last = slot_total - 1});
}

bool unserved_slots::contains(std::uint16_t slot) const noexcept {
    return std::ranges::any_of(
        gaps_, [slot](const gap& slots) { return slots.first <= slot && slot <= slots.last; });
}

std::string unserved_slots::describe() const {
    if (gaps_.size() == 1 && gaps_[0].first == gaps_[0].last)
        return std::format("the slot {} has no master with an address", gaps_[0].first);
    std::string named;
    for (const auto& [first, last] : gaps_ | std::views::take(max_named_gaps)) {
        named.append(named.empty() ? "" : ", ").append(std::to_string(first));
        if (last > first) named.append("-").append(std::to_string(last));
    }
    return std::format("the slots {}{} have no master with an address", named,
                       gaps_.size() > max_named_gaps ? " and others" : "");
}

}  // namespace redislock::engine
