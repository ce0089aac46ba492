#include "engine/cluster/node_answer.hpp"

#include <algorithm>
#include <utility>

#include "types/amount.hpp"
#include "wire/info.hpp"
#include "wire/server_error.hpp"

namespace redislock::engine {
namespace {

constexpr std::int64_t max_uptime_seconds = 1'000'000'000;  // more would overflow

std::optional<std::int64_t> read_info_number(const wire::reply& info, const std::string& name) {
    if (!info.is_text()) return std::nullopt;
    const auto number = parse_integer(wire::value_of(wire::parse_info(info.text), name));
    return number && *number >= 0 ? number : std::nullopt;
}

}  // namespace

bool node_answer::has_epoch_above_0() const noexcept {
    return std::ranges::any_of(members, [](const wire::cluster_member& member) { return member.epoch > 0; });
}

const wire::cluster_member* node_answer::find(const std::string& id) const {
    const auto found = std::ranges::find(members, id, &wire::cluster_member::id);
    return found == members.end() ? nullptr : &*found;
}

std::int64_t node_answer::epoch_of(const std::string& id) const {
    const wire::cluster_member* member = find(id);
    return member == nullptr ? 0 : member->epoch;
}

std::int64_t node_answer::epoch_of_slot(std::uint16_t slot) const {
    const auto has_slot = [&](const auto& range) { return range.first <= slot && slot <= range.last; };
    const auto range = std::ranges::find_if(ranges, has_slot);
    return range == ranges.end() ? 0 : epoch_of(range->master.id);
}

bool node_answer::lists(const std::string& id) const {
    const auto has_id = [&](const wire::slot_range& range) {
        return range.master.id == id ||
               std::ranges::any_of(range.replicas, [&](const auto& replica) { return replica.id == id; });
    };
    return find(id) != nullptr || std::ranges::any_of(ranges, has_id);
}

wire::commands make_node_question() {
    wire::commands question;
    question.add("CLUSTER", "SLOTS");
    question.add("CLUSTER", "NODES");
    question.add("CLUSTER", "MYID");  // for servers without CLUSTER NODES
    question.add("INFO", "server");
    question.add("INFO", "replication");
    return question;
}

result<node_answer> parse_node_answer(node_number source, nanos asked_at,
                                      std::span<const wire::reply> replies) {
    const wire::reply& slots = replies[0];
    const wire::reply& nodes = replies[1];
    const wire::reply& own_id = replies[2];
    const wire::reply& server = replies[3];
    const wire::reply& replication = replies[4];
    auto ranges = wire::parse_slots(slots);
    if (!ranges) return std::move(ranges.error());
    if (nodes.failed_with("NOPERM")) {
        return {errc::no_permission,
                "the server's ACL forbids CLUSTER NODES, without which the client could pay on a former "
                "master; add +cluster|nodes to the user's rules on each node (" +
                    nodes.text + ")"};
    }
    // After a temporary error, such as BUSY, the rules must not be applied as if the server lacked the
    // command.
    for (const wire::reply* reply : {&nodes, &server, &replication}) {
        if (reply->is_failure() && !wire::is_forbidden(*reply)) return wire::to_error(*reply);
    }
    node_answer answer;
    answer.source = source;
    answer.asked_at = asked_at;
    answer.ranges = std::move(*ranges);
    if (nodes.is_text()) answer.members = wire::parse_cluster_nodes(nodes.text);
    if (own_id.type == wire::reply::kind::text) answer.source_id = own_id.text;
    for (const auto& member : answer.members) {
        if (member.is_myself) answer.source_id = member.id;
    }
    if (const auto seconds = read_info_number(server, "uptime_in_seconds"))
        answer.uptime = std::min(*seconds, max_uptime_seconds) * second;
    answer.connected_replicas =
        static_cast<std::size_t>(read_info_number(replication, "connected_slaves").value_or(0));
    return answer;
}

}  // namespace redislock::engine
