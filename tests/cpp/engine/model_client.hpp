// A client of a `model_cluster`. It gives the evidence to a real `cluster_map`, as `cluster_locator` and the
// connections do.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "engine/cluster/cluster_map.hpp"
#include "model_cluster.hpp"

namespace redislock::engine {

class model_client {
public:
    using pod = model_cluster::pod;
    static constexpr const char* service = "pods.example";  // lists the pods that run

    /// What the client has just been told.
    struct evidence {
        enum class kind : std::uint8_t { slots, role, redirection, replicas };
        evidence::kind kind;
        const pod& source;
        bool is_from_known_node;  ///< the client has taken its address for that of a master or replica
        bool is_from_master;
    };

    model_client(const model_cluster& cluster, const std::vector<std::string>& url, random_source& random)
        : cluster_(cluster),
          random_(random),
          map_(with_url(url), model_cluster::first_slot(cluster.truth.size())) {}

    bool knows_ids = true;       ///< its ACL allows CLUSTER MYID
    bool is_dual_stack = false;  ///< `service` always has several addresses
    nanos now = 1000 * second;
    std::function<void(const evidence&, bool is_accepted)> on_evidence;

    const address_book& addresses() const { return addresses_; }
    const cluster_map& map() const { return map_; }

    /// The pod that acknowledges a payment in this shard, or null after a timeout.
    const pod* pay(std::size_t shard) {
        const std::uint16_t slot = model_cluster::first_slot(shard);
        for (int attempt = 0; attempt < 4; ++attempt, now += 500 * millisecond) {
            const node_number node = map_.master_of(slot);
            const pod* const reached = node == no_node ? nullptr : connect(node);
            if (reached != nullptr && map_.may_use(node, id_of(*reached))) {
                const std::size_t master = reached->file.reigns[shard].master;
                if (master == cluster_.number_of(*reached)) return reached;
                const evidence told = describe(evidence::kind::redirection, node, *reached);
                map_.on_refusal(
                    node, {wire::refusal::kind::moved, slot, cluster_.listing(*reached, master).address, ""},
                    now);
                on_evidence(told, true);
            }
            if (node != no_node && map_.failed_recently(node, now) && random_.below(2) == 0)
                ask_replica_of(node);
            else read_slots();
        }
        return nullptr;
    }

    void read_slots() {
        for (const node_number node : map_.begin_round(random_, now)) {
            const pod* const reached = connect(node);
            if (reached == nullptr) {
                map_.on_no_answer(node);
                continue;
            }
            const evidence told = describe(evidence::kind::slots, node, *reached);
            const verdict judged =
                map_.on_slots(answer_of(node, *reached, map_.needs_connected_replicas()), now).verdict;
            on_evidence(told, judged == verdict::changed || judged == verdict::unchanged);
            if (judged != verdict::stranger) return;
        }
    }

    /// As `replica_poll` does, but for all masters at once.
    void ask_for_replicas() {
        for (const node_number node : map_.masters_that_miss_replicas()) {
            const pod* const reached = connect(node);
            if (reached == nullptr) continue;
            const evidence told = describe(evidence::kind::replicas, node, *reached);
            map_.on_replicas(answer_of(node, *reached, false));
            on_evidence(told, true);
        }
    }

private:
    address_book& with_url(const std::vector<std::string>& hosts) {
        for (const auto& host : hosts) addresses_.add_from_url({host, model_cluster::port});
        return addresses_;
    }

    // Null if nobody answers.
    const pod* connect(node_number node) {
        std::vector<std::string> hosts{addresses_[node].address.host};
        if (hosts.front() == service) {
            hosts.clear();
            for (const pod& each : cluster_.pods) {
                if (each.runs) hosts.push_back(each.host);
            }
        }
        const pod* const reached = hosts.empty() ? nullptr : cluster_.at(hosts[random_.below(hosts.size())]);
        if (is_dual_stack && addresses_[node].address.host == service) hosts.emplace_back("fd00::1");
        if (!hosts.empty()) addresses_.store_lookup(node, hosts);
        if (reached != nullptr && reached->answers()) return reached;
        map_.on_unavailable(node, now);
        return nullptr;
    }

    void ask_replica_of(node_number master) {
        const auto& replicas = map_.replicas_of(master);
        if (replicas.empty()) return;
        const node_number node = replicas[random_.below(replicas.size())];
        const pod* const reached = connect(node);
        if (reached == nullptr || cluster_.master_of(*reached) != cluster_.number_of(*reached)) return;
        const evidence told = describe(evidence::kind::role, node, *reached);
        on_evidence(told, map_.on_promoted(answer_of(node, *reached, true), now).verdict == verdict::changed);
    }

    std::optional<std::string> id_of(const pod& one) const {
        return knows_ids ? std::optional(one.id) : std::nullopt;
    }

    slots_answer answer_of(node_number node, const pod& source, bool with_role) const {
        return {node, id_of(source).value_or(""), cluster_.slots_of(source),
                with_role ? source.links.size() : 0};
    }

    evidence describe(enum evidence::kind kind, node_number node, const pod& source) const {
        const bool is_master = contains(map_.masters(), node) ||
                               contains(map_.masters(), addresses_.find(addresses_.address_behind(node)));
        return {kind, source, is_master || contains(map_.replicas(), node), is_master};
    }

    const model_cluster& cluster_;
    random_source& random_;
    address_book addresses_;
    cluster_map map_;
};

}  // namespace redislock::engine
