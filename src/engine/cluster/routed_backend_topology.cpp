// The part of `routed_backend` that learns the topology from the nodes of a cluster, or from Sentinels.
#include <algorithm>
#include <utility>

#include "engine/cluster/routed_backend.hpp"
#include "types/hash_slot.hpp"

namespace redislock::engine {

// After a failover, some nodes and Sentinels name the old master for a while.
constexpr nanos outdated_for = 3 * second;

std::vector<server_backend*> routed_backend::start_round() {
    std::vector<server_backend*> found = sentinels();
    if (!found.empty()) {
        sentinels_.subscribe();
        return found;
    }
    moved_.clear();
    for (node& each : nodes_) found.push_back(&each.server);
    for (std::size_t i = found.size(); i > 1; --i) std::swap(found[i - 1], found[loop_.random().below(i)]);
    const auto current = replicas();
    const auto rank = [&](server_backend* each) {  // the lowest is asked first
        const node* server = nodes_.find(each->endpoint());
        const bool is_current = server->is_master || contains(current, static_cast<backend*>(each));
        return (is_current ? 0 : 2) + (failed_recently(*server) ? 1 : 0);
    };
    std::stable_sort(found.begin(), found.end(),
                     [&](server_backend* one, server_backend* two) { return rank(one) < rank(two); });
    return found;
}

server_backend* routed_backend::possible_successor() {
    std::vector<node*> found;
    for (node& each : nodes_) {
        const bool failed = failed_recently(each) || each.server.shared().is_waiting();
        if (each.is_master && failed) found.insert(found.end(), each.replicas.begin(), each.replicas.end());
    }
    return found.empty() ? nullptr : &found[loop_.random().below(found.size())]->server;
}

// A master that was unreachable during a failover does not know at first that it was replaced. If it is the
// master again, other nodes say so, too.
bool routed_backend::claims_slots_of_others(server_backend& source,
                                            const std::vector<wire::slot_range>& ranges) {
    const node* const asked = nodes_.find(source.endpoint());
    if (asked->is_master) return false;
    return std::any_of(ranges.begin(), ranges.end(), [&](const wire::slot_range& range) {
        return &nodes_.named_by(source.endpoint(), range.master) == asked &&
               std::any_of(slots_.begin() + range.first, slots_.begin() + range.last + 1,
                           [](const node* current) { return current != nullptr; });
    });
}

bool routed_backend::on_topology(server_backend& source, const std::vector<wire::slot_range>& ranges) {
    if (claims_slots_of_others(source, ranges)) return false;
    std::vector<node*> slots(slot_count, nullptr);
    const auto old_replicas = [this] {
        std::vector<std::vector<node*>> found;
        found.reserve(nodes_.size());
        for (node& each : nodes_) found.push_back(each.replicas);
        return found;
    }();
    for (const auto& range : ranges) {
        node& master = nodes_.named_by(source.endpoint(), range.master);
        std::fill(slots.begin() + range.first, slots.begin() + range.last + 1, &master);
        set_replicas(master, range.replicas, source.endpoint());
    }
    // MOVED replies that arrived after CLUSTER SLOTS was sent are newer than its reply.
    for (const auto slot : moved_) slots[slot] = slots_[slot];
    const bool outdated = std::any_of(nodes_.begin(), nodes_.end(), [&](node& each) {
        return each.is_master && loop_.now() - each.promoted_at < outdated_for && !contains(slots, &each);
    });
    const bool has_old_master = std::any_of(
        nodes_.begin(), nodes_.end(), [&](node& each) { return each.is_master && !contains(slots, &each); });
    if (outdated || (slots == slots_ && !has_old_master)) return false;
    const auto old_slots = std::exchange(slots_, std::move(slots));
    for (std::size_t i = 0; i < nodes_.size(); ++i) {
        node& each = nodes_[i];
        const bool was_master = each.is_master;
        each.is_master = contains(slots_, &each);
        each.server.endpoint().ever_connected = true;  // so that requests wait if it is unavailable now
        if (!was_master || each.is_master) continue;
        // It was demoted if it is a replica now, or if one of its replicas has the slots. Otherwise, its
        // slots were moved.
        const auto slot = std::find(old_slots.begin(), old_slots.end(), &each) - old_slots.begin();
        node* const successor = slot < slot_count ? slots_[static_cast<std::size_t>(slot)] : nullptr;
        const bool demoted =
            successor != nullptr && (contains(successor->replicas, &each) ||
                                     (i < old_replicas.size() && contains(old_replicas[i], successor)));
        if (demoted) ignore_replies_of(each, *successor);
        else each.server.close_silent_connections();
    }
    send_queued_again();
    return true;
}

void routed_backend::set_replicas(node& master, const std::vector<wire::server_address>& replicas,
                                  const endpoint& source) {
    master.replicas.clear();
    for (const auto& each : replicas) master.replicas.push_back(&nodes_.named_by(source, each));
}

bool routed_backend::switch_master(node& successor) {
    if (&successor == master_) return false;
    successor.server.endpoint().master_only = true;
    successor.server.endpoint().ever_connected = true;  // so that requests wait until it is the master
    old_master_ = std::exchange(master_, &successor);
    if (old_master_ != nullptr) {
        record_failover(*old_master_, successor);
        old_master_->server.distrust_connections();
        old_master_->failed_at = loop_.now();
    }
    send_queued_again();
    return true;
}

void routed_backend::send_queued_again() {
    auto queued = std::exchange(waiting_, {});
    for (node& each : nodes_) {
        for (auto& request : each.server.take_queued()) queued.push_back(std::move(request));
    }
    for (auto& each : queued) send(std::move(each));
}

bool routed_backend::on_service(server_backend& source, const wire::monitored_service& service) {
    node& master = nodes_.named_by(source.endpoint(), service.master);
    if (service.successor && master_ == nullptr) {
        // This client has missed the announcement. If the successor does not become the master in time, the
        // client uses the old one, which all others may use already. So they are not told.
        node& successor = nodes_.named_by(source.endpoint(), *service.successor);
        set_replicas(successor, service.replicas, source.endpoint());
        switch_master(successor);
        old_master_ = &master;
        failed_over_at_ = loop_.now();
        return true;
    }
    if (&master == old_master_ && loop_.now() - failed_over_at_ < outdated_for) return false;
    set_replicas(master, service.replicas, source.endpoint());
    return switch_master(master);
}

void routed_backend::on_no_answer(const error& reason) {
    const bool connected_before =
        master_ != nullptr ||
        std::any_of(nodes_.begin(), nodes_.end(), [](const node& each) { return each.is_master; });
    if (reason.code == errc::timed_out || (connected_before && reason.code == errc::connection_failed)) {
        std::erase_if(waiting_,
                      [now = loop_.now()](const auto& each) { return each->options.expires_at <= now; });
        if (!waiting_.empty()) discovery_.start();
        return;
    }
    for (auto& each : std::exchange(waiting_, {})) {
        each->fail({reason.code, "cannot find the servers of " + name() + ": " + reason.message});
    }
}

// From "+selected-slave" on, the client waits until the replica is the master. The old one would acknowledge
// changes for about another second, and discard them later.
void routed_backend::on_message(std::string_view payload) {
    const auto message = wire::parse_failover(payload);
    if (!message || message->service != common_.settings.service) return;
    const auto& source = (*sentinels_.begin())->endpoint();
    if (master_ == nullptr) switch_master(nodes_.named_by(source, message->old_master));
    switch_master(nodes_.named_by(source, message->successor));
}

}  // namespace redislock::engine
