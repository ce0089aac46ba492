// One event loop of a client of a `model::cluster`, with a real `cluster_locator`. It routes one payment at a
// time, as `routed_backend` and `admit` do.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "engine/cluster/cluster_locator.hpp"
#include "model_checks.hpp"
#include "model_connection.hpp"

namespace redislock::engine::model {

/// What all clients of a history share.
struct world {
    model::cluster cluster;
    model::checks checks{cluster};
    step_log log;
};

class client final : private node_access, private locator_owner, private connection_owner, private timer {
public:
    client(world& shared, std::string name, const std::string& url_host, std::uint64_t seed)
        : world_(shared), name_(std::move(name)), loop_(now, seed) {
        addresses_.add_from_url({url_host, port});
        add_connections();
        locator_.emplace(loop_, static_cast<locator_owner&>(*this), static_cast<node_access&>(*this),
                         slot_total);
    }
    client(const client&) = delete;
    client& operator=(const client&) = delete;
    ~client() override { cancel_timer(); }

    /// Gets the reports of this loop, instead of the list in failovers.hpp, which is never freed.
    client* other_loop = nullptr;
    sightings seen;

    const std::string& name() const { return name_; }
    std::string refusal() const { return locator_->refusal(); }
    /// Also a master that shares its address with another one.
    bool has_master_among(const std::set<std::string>& ids) const {
        const auto is_among = [&](node_number master) {
            const known_node& node = locator_->view().nodes[master];
            const auto has_id = [&](const shadowed_master& other) {
                return ids.contains(other.range.master.id);
            };
            return ids.contains(node.id_of_epoch()) || std::ranges::any_of(node.shadowed, has_id);
        };
        return std::ranges::any_of(locator_->masters(), is_among);
    }

    /// Whether the last list that this loop has accepted shows a present member as a master or a replica.
    bool lists_a_member() const {
        const auto is_listed = [&](const pod& member) {
            const auto lists = [&](const known_node& node) {
                return std::ranges::contains(node.listed_ids, member.id);
            };
            return world_.cluster.is_member(member) && std::ranges::any_of(locator_->view().nodes, lists);
        };
        return std::ranges::any_of(world_.cluster.pods, is_listed);
    }

    /// Returns the pod that has acknowledged the payment, or null after the timeout.
    const pod* pay(std::uint16_t slot, nanos timeout) {
        payment_ = {.slot = slot};
        send();
        run_until(now() + timeout, [this] { return payment_.payee != nullptr; });
        is_waiting_ = false;
        cancel_timer();
        for (connection& node : connections_) node.abandon_payment();
        if (payment_.payee == nullptr) note("times out in slot " + std::to_string(slot));
        return payment_.payee;
    }

    /// The loop runs without a call, as that of asyncio does.
    void run_for(nanos duration) {
        run_until(now() + duration, [] { return false; });
    }

    /// As `health()` does.
    void read_topology(nanos timeout) {
        apply_reports();
        const auto reading = locator_->read_topology();
        run_until(now() + timeout, [&] { return reading.use_count() == 1; });
    }

private:
    struct payment {
        std::uint16_t slot = 0;
        std::uint32_t refusals = 0;
        bool was_moved = false;
        bool is_asking = false;
        const pod* payee = nullptr;
    };

    template <class Condition>
    void run_until(nanos deadline, Condition has_ended) {
        while (!has_ended() && now() < deadline) {
            present_time = std::clamp(loop_.timers().earliest(), now(), deadline);
            loop_.timers().run(now());
        }
        for (const log_record& record : loop_.take_log()) note("logs: " + record.text);
    }

    void note(const std::string& event) { world_.log.add_detail(name_ + " " + event); }

    // ---- node_access

    address_book& addresses() noexcept override { return addresses_; }
    backend& server(node_number node) noexcept override { return connections_[node]; }
    bool is_waiting(node_number node) noexcept override { return connections_[node].is_waiting(); }
    std::optional<nanos> served_at(node_number node) noexcept override { return served_at_[node]; }
    std::optional<nanos> succeeded_at(node_number node) noexcept override { return succeeded_at_[node]; }

    void add_connections() {
        for (auto node = static_cast<node_number>(connections_.size()); node < addresses_.size(); ++node) {
            connections_.emplace_back(loop_, world_.cluster, addresses_, node,
                                      static_cast<connection_owner&>(*this));
        }
        served_at_.resize(connections_.size());
        succeeded_at_.resize(connections_.size());
    }

    // ---- Routing the payment

    void send() {
        apply_reports();
        payment_.is_asking = false;
        const node_number master = locator_->master_of(payment_.slot);
        is_waiting_ = master == no_node;
        if (is_waiting_) locator_->start();
        else connections_[master].send_payment();
    }

    void send_later() {
        payment_.refusals = std::min(payment_.refusals + 1, 20U);
        loop_.timers().arm(*this,
                           now() + loop_.backoff(payment_.refusals, 5 * millisecond, 200 * millisecond));
    }

    void on_timer() override { send(); }

    void send_queued_again() {
        bool is_queued = std::exchange(is_waiting_, false);
        for (connection& node : connections_) is_queued = node.take_queued_payment() || is_queued;
        if (is_queued) send();
    }

    void resend(node_number node, const wire::refusal& refusal) {
        const bool is_moved = refusal.kind == wire::refusal::kind::moved;
        if (!std::exchange(payment_.was_moved, is_moved) && is_moved) {
            send();
        } else if (refusal.kind == wire::refusal::kind::ask) {
            const node_number target = addresses_.expect(locator_->view().resolve(node, refusal.address));
            add_connections();
            payment_.is_asking = true;
            connections_[target].send_payment();
        } else {
            send_later();
        }
    }

    // ---- connection_owner

    void on_unavailable(node_number node) override {
        locator_->on_unavailable(node);
        if (!std::ranges::contains(locator_->masters(), node) && connections_[node].take_queued_payment())
            send();
    }

    void on_payment_turn(node_number node, const pod& reached, bool& is_trusted) override {
        is_trusted = is_trusted || locator_->may_use(node, reached.id);
        if (!is_trusted) {
            locator_->on_untrusted(node);
            send_later();
            return;
        }
        const wire::reply reply =
            make_payment_reply(world_.cluster, reached, payment_.slot, payment_.is_asking);
        served_at_[node] = now();
        world_.checks.on_payment_reply(seen, reached, payment_.slot);
        if (const auto refusal = wire::read_refusal(reply)) {
            note("gets " + reply.text + " from " + reached.name());
            locator_->on_refusal(node, *refusal);
            resend(node, *refusal);
            return;
        }
        note("pays in slot " + std::to_string(payment_.slot) + " on " + reached.name());
        world_.checks.on_payment(seen, reached, payment_.slot, addresses_[node].has_host_name());
        payment_.payee = &reached;
        succeeded_at_[node] = now();
    }

    void on_slots_read(const pod& source, nanos answered_at) override {
        std::string text = "reads from " + source.name() + " the masters";
        for (const pod_number master : source.slots) {
            if (master == nobody) text.append(" none");
            else text.append(" pod" + std::to_string(master) + "/" + std::to_string(source.epoch_of(master)));
        }
        note(text);
        world_.checks.on_slots_read(seen, source, answered_at);
    }

    // ---- locator_owner

    void apply(const route_change& change) override {
        add_connections();
        for (const auto& replacement : change.failovers) report(replacement);
        for (const node_number node : change.distrusted) connections_[node].distrust();
        for (const node_number node : change.demoted) {
            if (!std::ranges::contains(locator_->masters(), node)) connections_[node].distrust();
        }
        for (const node_number node : change.rechecked) connections_[node].check_again();
        for (const node_number node : change.emptied) connections_[node].close_if_silent();
        for (const node_number node : change.reconnected) connections_[node].reconnect();
        if (change.has_new_routes && !applies_reports_) send_queued_again();
    }
    void send_waiting() override {}  // only for Sentinels
    bool has_waiting() const noexcept override { return is_waiting_; }
    // If the call fails, the program repeats it at once.
    void on_no_answer(const error& /*reason*/, bool /*may_answer*/) override {
        if (is_waiting_) locator_->start();
    }

    // ---- Reports between loops

    void report(const route_change::replacement& noticed) {
        const failover_nodes& nodes = noticed.nodes;
        const failover reported{addresses_[noticed.old_master].address, addresses_[noticed.successor].address,
                                now(), nodes};
        const bool tells = noticed.tells_other_loops && other_loop != nullptr;
        note((tells ? "reports that " : "notes that ") + nodes.successor_id + "/" +
             std::to_string(nodes.successor_epoch) + " at " + reported.successor.host + " replaces " +
             nodes.old_id + "/" + std::to_string(nodes.old_epoch) + " at " + reported.old_master.host);
        if (!tells) return;
        other_loop->reports_.push_back(reported);
        world_.checks.on_report(other_loop->seen, seen, nodes);
    }

    void apply_reports() {
        if (reports_.empty()) return;
        applies_reports_ = true;
        for (const failover& reported : std::exchange(reports_, {})) locator_->on_reported_failover(reported);
        applies_reports_ = false;
    }

    world& world_;
    std::string name_;
    engine::loop loop_;
    address_book addresses_;
    std::deque<connection> connections_;
    std::vector<std::optional<nanos>> served_at_;
    std::vector<std::optional<nanos>> succeeded_at_;
    std::optional<cluster_locator> locator_;  // it needs the addresses of the URL
    std::vector<failover> reports_;           // that this loop has not applied yet
    bool applies_reports_ = false;
    payment payment_;
    bool is_waiting_ = false;  // the payment's master is unknown
};

}  // namespace redislock::engine::model
