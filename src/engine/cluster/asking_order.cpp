#include "engine/cluster/asking_order.hpp"

#include <algorithm>
#include <compare>
#include <cstdint>
#include <ranges>
#include <utility>

#include "engine/cluster/trust_rules.hpp"

namespace redislock::engine {
namespace {

constexpr nanos inconclusive_for = 2 * second;
constexpr nanos unanswered_for = 15 * second;  // afterwards, the node may have returned
constexpr nanos just_failed_for = 10 * second;
// Some unlisted addresses come before the inconclusive nodes, whose answers could otherwise end each round.
// But most of them are old addresses of pods, and each of these can take half a second.
constexpr int max_early_unlisted = 2;

// A round asks these groups of nodes in this order. For "due", see `is_users_address_due`.
enum class turn : std::uint8_t {
    before_due_address,
    due_address,
    unconfirmed,
    unconfirmed_again,
    listed,
    users_address,
    unlisted,
    inconclusive,
    further_unlisted,
    unanswered_users_address,
    unanswered_listed,
    unanswered,
    foreign,  // its answer counts only after all masters have failed in the same round
};

struct asking_rank {
    turn group = turn::listed;
    bool is_late_in_group = false;

    auto operator<=>(const asking_rank&) const = default;
};

turn turn_of(const cluster_view& view, node_number node, bool is_listed, bool repeat_unconfirmed, nanos now) {
    const known_node& known = view.nodes[node];
    const bool is_from_url = view.addresses[node].is_from_url;
    if (known.was_foreign) return turn::foreign;
    const bool can_confirm_itself = known.needs_own_word() && !view.failed_recently(node, now);
    if (now - known.unanswered_at < unanswered_for) {
        // Otherwise, another node's answer would end each round before this master is asked.
        if (can_confirm_itself && repeat_unconfirmed) return turn::unconfirmed_again;
        if (is_from_url) return turn::unanswered_users_address;
        return is_listed ? turn::unanswered_listed : turn::unanswered;
    }
    if (now - known.inconclusive_at < inconclusive_for)
        return can_confirm_itself && repeat_unconfirmed ? turn::unconfirmed_again : turn::inconclusive;
    if (can_confirm_itself) return turn::unconfirmed;
    if (is_listed) return turn::listed;
    return is_from_url ? turn::users_address : turn::unlisted;
}

}  // namespace

std::vector<node_number> make_asking_order(const cluster_view& view, bool repeat_unconfirmed,
                                           random_source& random, nanos now) {
    auto order = std::ranges::to<std::vector>(
        std::views::iota(node_number{0}, static_cast<node_number>(view.nodes.size())));
    for (std::size_t i = order.size(); i > 1; --i) std::swap(order[i - 1], order[random.below(i)]);
    const auto replicas = view.replicas();
    const bool is_due = is_users_address_due(view, now);
    const auto rank_of = [&](node_number node) -> asking_rank {
        const known_node& known = view.nodes[node];
        if (is_due && known.was_foreign && view.is_users_address(node))
            return {turn::due_address, !known.is_master};
        const bool is_listed = known.is_master || std::ranges::contains(replicas, node);
        // The due address counts only if the masters fail, and must not hide a replica that has taken over.
        const bool may_be_master =
            known.is_master || (is_listed && now - known.unanswered_at >= just_failed_for);
        if (is_due && may_be_master) return {turn::before_due_address, !known.is_master};
        return {turn_of(view, node, is_listed, repeat_unconfirmed, now), view.failed_recently(node, now)};
    };
    std::vector<asking_rank> ranks(order.size());
    int unlisted = 0;
    for (const node_number node : order) {
        ranks[node] = rank_of(node);
        if (ranks[node].group == turn::unlisted && ++unlisted > max_early_unlisted)
            ranks[node].group = turn::further_unlisted;
    }
    std::ranges::stable_sort(order, {}, [&](node_number node) { return ranks[node]; });
    return order;
}

}  // namespace redislock::engine
