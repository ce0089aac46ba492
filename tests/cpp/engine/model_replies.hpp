// What a pod of model_cluster.hpp replies to a client.
#pragma once

#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "engine/cluster/node_answer.hpp"
#include "model_cluster.hpp"
#include "reply_text.hpp"

namespace redislock::engine::model {

inline wire::reply make_listing(const cluster& servers, const pod& source, pod_number listed) {
    wire::reply listing = wire::list({});
    listing.items.reserve(3);
    const bool lacks_address = servers.lacks_address(source, listed);
    listing.items.push_back(wire::bulk(lacks_address ? "" : to_ip(source.file[listed].host)));
    listing.items.push_back(wire::number(lacks_address ? 0 : port));
    listing.items.push_back(wire::bulk(servers.pods[listed].id));
    return listing;
}

inline wire::reply make_cluster_slots(const cluster& servers, const pod& source) {
    wire::reply ranges = wire::list({});
    for (std::uint16_t slot = 0; slot < slot_total; ++slot) {
        const pod_number master = source.slots[slot];
        if (master == nobody) continue;
        if (slot > 0 && source.slots[slot - 1U] == master) {
            ranges.items.back().items[1].integer = slot;
            continue;
        }
        wire::reply range = wire::list({wire::number(slot), wire::number(slot)});
        range.items.push_back(make_listing(servers, source, master));
        for (pod_number other = 0; other < source.file.size(); ++other) {
            const known_pod& line = source.file[other];
            const bool is_online = servers.is_old_version || line.was_heard || other == source.number;
            if (line.master == master && is_online && !line.is_failed)
                range.items.push_back(make_listing(servers, source, other));
        }
        ranges.items.push_back(std::move(range));
    }
    return ranges;
}

/// Without the slots at the end of each line, which the client does not read.
inline wire::reply make_cluster_nodes(const cluster& servers, const pod& source) {
    std::string text;
    for (const pod& other : servers.pods) {
        const known_pod& line = source.file[other.number];
        if (!line.is_known) continue;
        const bool is_myself = &other == &source;
        text.append(other.id).append(" ").append(to_ip(line.host)).append(":6379@16379 ");
        text.append(is_myself ? "myself," : "").append(line.master == nobody ? "master" : "slave");
        text.append(line.is_failed ? ",fail " : " ");
        text.append(source.knows(line.master) ? servers.pods[line.master].id : "-");
        text.append(" 0 0 ").append(std::to_string(source.epoch_of(other.number)));
        text.append(is_myself || (line.was_heard && other.runs) ? " connected\n" : " disconnected\n");
    }
    return wire::bulk(std::move(text));
}

inline wire::reply make_info(const cluster& servers, const std::string& field, std::int64_t value) {
    if (!servers.allows_info) return wire::error_reply("NOPERM this user has no permissions to run 'info'");
    return wire::bulk(field + ":" + std::to_string(value) + "\r\n");
}

inline bool is_role_question(const wire::commands& question) {
    return question.bytes() == "*1\r\n$4\r\nROLE\r\n";
}

inline std::vector<wire::reply> make_replies(const cluster& servers, const pod& source,
                                             const wire::commands& question) {
    if (is_role_question(question))
        return {wire::list({wire::bulk(source.is_master() ? "master" : "slave")})};
    static const wire::commands node_question = make_node_question();
    if (question.bytes() != node_question.bytes()) throw std::logic_error("the model lacks this question");
    std::vector<wire::reply> replies;
    replies.reserve(question.count());
    replies.push_back(make_cluster_slots(servers, source));
    replies.push_back(make_cluster_nodes(servers, source));
    replies.push_back(wire::bulk(source.id));
    replies.push_back(make_info(servers, "uptime_in_seconds", (now() - source.started_at) / second));
    replies.push_back(make_info(servers, "connected_slaves", std::ssize(source.connected_replicas)));
    return replies;
}

/// `is_asking`: ASKING precedes the payment. The key of a slot that is being moved is already on the target.
inline wire::reply make_payment_reply(const cluster& servers, const pod& source, std::uint16_t slot,
                                      bool is_asking) {
    const auto redirect = [&](const std::string& code, pod_number target) {
        const std::string address = servers.lacks_address(source, target)
                                        ? ":0"
                                        : to_ip(source.file[target].host) + ":" + std::to_string(port);
        return wire::error_reply(code + " " + std::to_string(slot) + " " + address);
    };
    const pod_number owner = source.slots[slot];
    if (owner == nobody) return wire::error_reply("CLUSTERDOWN Hash slot not served");
    if (servers.migration && servers.migration->slot == slot) {
        if (source.number == servers.truth[slot]) return redirect("ASK", servers.migration->target);
        if (source.number == servers.migration->target && is_asking) return wire::simple();
    }
    return owner == source.number ? wire::simple() : redirect("MOVED", owner);
}

}  // namespace redislock::engine::model
