#include "engine/cluster/routed_backend.hpp"

#include <algorithm>
#include <set>
#include <utility>

#include "engine/connections/server_subscription.hpp"
#include "types/hash_slot.hpp"
#include "wire/key_slot.hpp"

namespace redislock::engine {
namespace {

constexpr nanos shortest_refusal_pause = 5 * millisecond;  // before a refused request is sent again
constexpr nanos longest_refusal_pause = 200 * millisecond;
constexpr nanos read_time = 2 * millisecond;        // to read the replies that have arrived
constexpr nanos failed_for = 2 * second;            // how long a server that has failed is asked last
constexpr nanos replicas_missing_for = 5 * second;  // after a failover
constexpr nanos same_failover_for = 2 * second;     // see `replace_in_place`

// Between two attempts to find another node behind one address. If a node redirects to its own address, a
// load balancer may have chosen a replica, and the next connection can already reach the master.
constexpr nanos reconnect_pause = 1 * second;
constexpr nanos reconnect_pause_after_redirection = 100 * millisecond;

// After a failover, some nodes and Sentinels name the old master for a while.
constexpr nanos outdated_for = 3 * second;

}  // namespace

result<std::unique_ptr<backend>> routed_backend::make(engine::loop& loop, wire::options settings,
                                                      std::shared_ptr<engine::outage> outage) {
    auto common = make_endpoint(std::move(settings), std::move(outage));
    if (!common) return std::move(common.error());
    auto made = std::unique_ptr<routed_backend>(new routed_backend(loop, std::move(*common)));
    for (const auto& address : made->common_.settings.servers) {
        if (made->common_.settings.deployment != wire::deployment::sentinel) {
            made->nodes_.at(address);
            continue;
        }
        auto sentinel = made->sentinels_.add_from_url(address);
        if (!sentinel) return std::move(sentinel.error());
    }
    loop.reads_before_sending = !made->sentinels_.empty();
    if (made->common_.settings.deployment == wire::deployment::cluster)
        made->slots_.assign(slot_count, nullptr);
    else if (!made->has_others()) made->master_ = &made->nodes_[0];
    return std::unique_ptr<backend>(std::move(made));
}

routed_backend::routed_backend(engine::loop& loop, endpoint common)
    : loop_(loop),
      common_(std::move(common)),
      nodes_(loop, common_, *this),
      sentinels_(loop, common_.settings, nodes_, *this),
      discovery_(loop, *this, sentinels_, common_.settings.service) {}

// ---- Servers

node* routed_backend::random_master() {
    std::vector<node*> found;
    for (const bool failed : {false, true}) {
        for (node& known_node : nodes_) {
            if (known_node.is_master && failed_recently(known_node) == failed) found.push_back(&known_node);
        }
        if (!found.empty()) return found[loop_.random().below(found.size())];
    }
    return master_;
}

bool routed_backend::failed_recently(const node& server) const noexcept {
    return server.failed_at != 0 && loop_.now() - server.failed_at < failed_for;
}

bool routed_backend::failed_over_recently() const noexcept {
    return loop_.now() - failed_over_at_ < replicas_missing_for;
}

std::vector<backend*> routed_backend::masters() {
    std::vector<backend*> found;
    for (node& known_node : nodes_) {
        if (known_node.is_master || &known_node == master_) found.push_back(&known_node.server);
    }
    return found;
}

std::vector<backend*> routed_backend::replicas() {
    std::vector<backend*> found;
    for (node& known_node : nodes_) {
        if (!known_node.is_master && &known_node != master_) continue;
        for (node* replica : known_node.replicas) found.push_back(&replica->server);
    }
    return found;
}

const backend* routed_backend::server_of(std::string_view key) {
    apply_failovers();
    const node* found = find(key);
    return found == nullptr || doubts_master() ? nullptr : &found->server;
}

// If the server is not known yet, any of them will do: it refuses the request and names the right one.
std::unique_ptr<channel> routed_backend::make_exclusive(std::string_view key) {
    node* found = find(key);
    if (found == nullptr) found = &nodes_[0];
    return found->server.make_exclusive(key);
}

std::unique_ptr<subscription> routed_backend::subscribe(std::string topic, engine::subscriber& receiver) {
    // The nodes of a cluster pass messages on to each other.
    const auto choose_server = [this]() -> endpoint* {
        node* found = random_master();
        if (found == nullptr) discovery_.start();
        return found == nullptr ? nullptr : &found->server.endpoint();
    };
    return std::make_unique<server_subscription>(loop_, choose_server, std::vector{std::move(topic)},
                                                 receiver);
}

// ---- Requests

result<node*> routed_backend::choose(const pending_request& request) {
    if (slots_.empty()) return master_;
    auto slot = wire::key_slot(request.batch.commands);
    if (!slot) return std::move(slot.error());
    return *slot ? slots_[**slot] : random_master();
}

channel& routed_backend::channel_for(const pending_request& request, node& target) noexcept {
    if (request.options.acks > 0) return target.server.replicated();
    return target.server.shared();
}

void routed_backend::pass(request_ptr request, node& target) {
    channel& chosen = channel_for(*request, target);
    request->routing.channel = &chosen;
    chosen.send(std::move(request));
}

void routed_backend::send(request_ptr request) {
    apply_failovers();
    const auto target = choose(*request);
    if (!target) {
        request->fail(target.error());
    } else if (*target != nullptr && !doubts_master()) {
        pass(std::move(request), **target);
    } else {
        request->routing.channel = nullptr;
        waiting_.push_back(std::move(request));
        if (*target == nullptr) discovery_.start();
        else wake_at(loop_.now());  // the loop reads the announcements before it runs timers
    }
}

// If the slot has moved, `earlier` may still run on the old server before the keys are moved, or on the new
// one. So both get `request`.
void routed_backend::send_after(request_ptr request, const pending_request& earlier) {
    const auto target = choose(*request);
    if (!target || *target == nullptr) {
        send(std::move(request));
        return;
    }
    for (std::size_t next = 0; next < nodes_.size();) {  // by index, because a reply can add a node
        node& other = nodes_[next++];
        if (&other == *target) continue;
        other.server.shared().send_copy_after(*request, earlier);
        other.server.replicated().send_copy_after(*request, earlier);
    }
    channel& chosen = channel_for(earlier, **target);
    request->routing.channel = &chosen;
    chosen.send_after(std::move(request), earlier);
}

void routed_backend::abandon(pending_request& request, bool timed_out) {
    if (request.routing.channel != nullptr) {
        request.routing.channel->abandon(request, timed_out);
        return;
    }
    request.listener = nullptr;
    const auto is_abandoned = [&](const request_ptr& queued_request) {
        return queued_request.get() == &request;
    };
    std::erase_if(waiting_, is_abandoned);
    std::erase_if(delayed_, [&](const delayed_request& delayed) { return is_abandoned(delayed.request); });
}

std::string routed_backend::condition(const pending_request& request) const {
    if (request.routing.channel != nullptr) return request.routing.channel->condition(request);
    std::string reason = discovery_.last_error();
    if (reason.empty() && has_slots() && request.routing.refusals > 1)
        reason = "the nodes refuse the request, for example because its slot is being moved";
    return "looking for the server that has the key, on " + name() +
           (reason.empty() ? "" : " (" + reason + ")");
}

// If the server of the request is not known, all those that could name it must be down.
std::string_view routed_backend::connect_failure(const pending_request& request) {
    if (request.routing.channel != nullptr) return request.routing.channel->connect_failure(request);
    if (master_ != nullptr) return {};
    std::vector<server_backend*> sources = sentinels_.servers();
    if (sources.empty()) {
        for (node& known_node : nodes_) sources.push_back(&known_node.server);
    }
    const auto is_up = [&](server_backend* source) {
        return source->shared().connect_failure(request).empty();
    };
    if (std::any_of(sources.begin(), sources.end(), is_up)) return {};
    return sources.front()->shared().connect_failure(request);
}

// ---- Refusals

void routed_backend::on_cluster_detected() {
    if (has_others()) return;
    slots_.assign(slot_count, nullptr);
    for (auto& request : std::exchange(master_, nullptr)->server.take_queued()) send(std::move(request));
    discovery_.start();
}

void routed_backend::on_refusal(endpoint& server, const wire::refusal& refusal) {
    if (refusal.kind == wire::refusal::kind::moved && sentinels_.empty()) {
        on_cluster_detected();
        node& target = nodes_.named_by(server, refusal.address);
        target.is_master = true;
        slots_[refusal.slot] = &target;
        moved_.push_back(refusal.slot);
        node* const old_master = nodes_.find(server);
        if (contains(old_master->replicas, &target)) {
            target.promoted_at = loop_.now();
            // The old master redirects every request in flight, but only its first reply is a new failover.
            if (old_master->is_master) replace_master(*old_master, target);
        }
    }
    if (has_slots() && nodes_.may_have_lost_name(server, refusal)) {
        node& refusing = *nodes_.find(server);
        if (refusal.kind == wire::refusal::kind::unavailable) resolve_again(refusing);
        else reconnect(refusing, reconnect_pause_after_redirection);
    }
    if (has_others() && refusal.kind != wire::refusal::kind::ask) discovery_.start();
}

bool routed_backend::resend(endpoint& server, request_ptr& request, const wire::refusal& refusal) {
    if (!has_others()) return false;
    request->routing.channel = nullptr;
    if (request->routing.refusals < 20) ++request->routing.refusals;
    // If two servers name each other, the slot is being moved.
    const bool moved_twice =
        std::exchange(request->routing.moved, refusal.kind == wire::refusal::kind::moved);
    if (refusal.kind == wire::refusal::kind::moved && !moved_twice) {
        send(std::move(request));
    } else if (refusal.kind == wire::refusal::kind::ask && request->batch.commands.count() == 1) {
        request->batch.add_asking();
        request->routing.asking = true;
        pass(std::move(request), nodes_.named_by(server, refusal.address));
    } else {
        delay(std::move(request));
    }
    return true;
}

void routed_backend::delay(request_ptr request) {
    const nanos at =
        loop_.now() + loop_.backoff(request->routing.refusals, shortest_refusal_pause, longest_refusal_pause);
    delayed_.push_back({at, std::move(request)});
    wake_at(at);
}

void routed_backend::wake_at(nanos at) {
    if (!timer_is_armed() || timer_due_at() > at) loop_.timers().arm(*this, at);
}

// After a failover, the replica has all slots of its master.
void routed_backend::replace_master(node& old_master, node& successor) {
    if (&old_master == &successor) {
        replace_in_place(old_master, loop_.now());
        return;
    }
    std::replace(slots_.begin(), slots_.end(), &old_master, &successor);
    successor.is_master = true;
    successor.promoted_at = loop_.now();
    successor.server.endpoint().ever_connected = true;
    ignore_replies_of(old_master, successor);
}

// The successor has the host name of the old master, so this node stays a master. But its connections may
// lead to the old master. Until DNS changes, that one redirects every request, which is still one failover.
void routed_backend::replace_in_place(node& master, nanos noticed_at) {
    if (noticed_at - master.replaced_in_place_at < same_failover_for) {
        master.server.close_silent_connections();
        return;
    }
    record_failover(master, master);
    master.replaced_in_place_at = master.reconnected_at = loop_.now();
    master.id.clear();
    master.replica_ids.clear();
    master.server.distrust_connections();  // at once, because new requests are still sent to this node
    master.server.reconnect();
}

void routed_backend::resolve_again(node& server) {
    if (server.has_host_name()) reconnect(server, reconnect_pause);
}

void routed_backend::reconnect(node& server, nanos pause) {
    if (loop_.now() - server.reconnected_at < pause) return;
    server.reconnected_at = loop_.now();
    server.server.reconnect();
}

void routed_backend::on_no_slots(server_backend& source) { resolve_again(*nodes_.find(source.endpoint())); }

void routed_backend::on_promoted(server_backend& successor, const std::vector<wire::slot_range>& ranges) {
    node* const promoted = nodes_.find(successor.endpoint());
    // If a replica has the host name of its master, ROLE always shows a master.
    // So the answer counts as a failover only if the id differs from that of the previous answer.
    if (contains(promoted->replicas, promoted)) {
        nodes_.update_ids(successor.endpoint(), ranges);
        const auto earlier_id = std::exchange(promoted->promoted_id, promoted->id);
        if (earlier_id == promoted->id) return;
        if (earlier_id) promoted->replaced_in_place_at = -60 * second;  // another failover, however soon
    }
    for (node& known_node : nodes_) {
        if (known_node.is_master && contains(known_node.replicas, promoted))
            replace_master(known_node, *promoted);
    }
    send_queued_again();
}

// Waits briefly, so that replies that the old master sent before the failover are still read and accepted.
void routed_backend::ignore_replies_of(node& old_master, node& successor) {
    record_failover(old_master, successor);
    old_master.is_master = false;
    old_master.replica_ids.clear();
    demoted_.push_back(&old_master);
    wake_at(loop_.now() + read_time);
}

void routed_backend::record_failover(node& old_master, node& successor) {
    ++failovers_;
    failed_over_at_ = loop_.now();
    // The other event loops may know more than one that was idle.
    if (!checks_master_) add_failover(old_master.address, successor.address, loop_.now(), known_failover_);
    loop_.log(log_level::info, successor.server.name() + " replaces the master " + old_master.server.name());
}

// Other event loops of this process have noticed them.
void routed_backend::apply_failovers() {
    const failover* const newest = last_failover();
    if (newest == known_failover_) return;
    std::vector<const failover*> added;
    for (const auto* recorded = newest; recorded != known_failover_; recorded = recorded->previous)
        added.push_back(recorded);
    for (; has_others() && !added.empty(); added.pop_back()) {
        const auto replaced = std::find_if(nodes_.begin(), nodes_.end(), [&](const node& known_node) {
            return (known_node.is_master || &known_node == master_) &&
                   known_node.address == added.back()->old_master;
        });
        if (replaced == nodes_.end()) continue;
        node& old_master = *replaced;
        node& successor = nodes_.at(added.back()->successor);
        if (slots_.empty()) switch_master(successor);
        else if (&old_master == &successor) replace_in_place(old_master, added.back()->noticed_at);
        else replace_master(old_master, successor);
        failed_over_at_ = added.back()->noticed_at;
    }
    known_failover_ = newest;
    send_queued_again();
}

void routed_backend::on_timer() {
    const nanos now = loop_.now();
    for (node* old_master : std::exchange(demoted_, {})) {
        if (!old_master->is_master) old_master->server.distrust_connections();
    }
    for (auto& delayed : std::exchange(delayed_, {})) {
        if (delayed.at > now) {
            wake_at(delayed.at);
            delayed_.push_back(std::move(delayed));
        } else if (delayed.request->options.expires_at > now) {
            send(std::move(delayed.request));
        }
    }
    send_waiting();
}

// Sends the requests that have waited because of `doubts_master`.
void routed_backend::send_waiting() {
    if (master_ == nullptr || doubts_master()) return;
    for (auto& request : std::exchange(waiting_, {})) send(std::move(request));
}

void routed_backend::end_check() {
    checks_master_ = false;
    send_waiting();
}

void routed_backend::on_unavailable(endpoint& server) {
    if (!has_others()) return;
    node* failed = nodes_.find(server);
    failed->failed_at = loop_.now();
    discovery_.start();
    if (failed->is_master || failed == master_) return;
    if (random_master() != nullptr) failed->server.shared().stop_trying();  // it may have gone for ever
    for (auto& request : failed->server.take_queued()) send(std::move(request));
}

// ---- Learning the topology from the nodes of a cluster, or from Sentinels

std::vector<server_backend*> routed_backend::start_round() {
    std::vector<server_backend*> found = sentinels_.servers();
    if (!found.empty()) {
        sentinels_.subscribe();
        return found;
    }
    moved_.clear();
    for (node& known_node : nodes_) found.push_back(&known_node.server);
    for (std::size_t i = found.size(); i > 1; --i) std::swap(found[i - 1], found[loop_.random().below(i)]);
    const auto current = replicas();
    const auto rank = [&](server_backend* candidate) {  // the lowest is asked first
        const node* server = nodes_.find(candidate->endpoint());
        const bool is_current = server->is_master || contains(current, static_cast<backend*>(candidate));
        return (is_current ? 0 : 2) + (failed_recently(*server) ? 1 : 0);
    };
    std::stable_sort(found.begin(), found.end(),
                     [&](server_backend* one, server_backend* two) { return rank(one) < rank(two); });
    return found;
}

server_backend* routed_backend::possible_successor() {
    std::vector<node*> found;
    for (node& known_node : nodes_) {
        const bool failed = failed_recently(known_node) || known_node.server.shared().is_waiting();
        if (known_node.is_master && failed)
            found.insert(found.end(), known_node.replicas.begin(), known_node.replicas.end());
    }
    return found.empty() ? nullptr : &found[loop_.random().below(found.size())]->server;
}

// A master that was unreachable during a failover does not know at first that it was replaced. If it is the
// master again, other nodes say so, too.
bool routed_backend::claims_slots_of_others(server_backend& source,
                                            const std::vector<wire::slot_range>& ranges) {
    for (const claim& claimed :
         nodes_.new_claims(source.endpoint(), ranges, discovery_.connected_replicas())) {
        const std::set<node*> masters(slots_.begin() + claimed.first_slot,
                                      slots_.begin() + claimed.last_slot + 1);
        for (const node* master : masters) {
            if (master != nullptr && !believes(claimed, *master)) return true;
        }
    }
    return false;
}

// The exception to `claims_slots_of_others`. Besides the right id, it needs one of two signs from the present
// round: `master` knows no slots, or all masters have failed.
bool routed_backend::believes(const claim& claimed, const node& master) {
    if (!nodes_.may_take_over(claimed, master)) return false;
    if (discovery_.knows_no_slots(master.server)) return true;
    return std::all_of(nodes_.begin(), nodes_.end(), [this](const node& known_node) {
        return !known_node.is_master || discovery_.has_failed(known_node.server);
    });
}

// The master of each slot according to an answer; null if the client does not know this node.
std::vector<node*> routed_backend::slots_in(server_backend& source,
                                            const std::vector<wire::slot_range>& ranges) {
    std::vector<node*> slots(slot_count, nullptr);
    for (const auto& range : ranges) {
        node* const master = nodes_.find(source.endpoint(), range.master.address);
        std::fill(slots.begin() + range.first, slots.begin() + range.last + 1, master);
    }
    // MOVED replies that arrived after CLUSTER SLOTS was sent are newer than its reply.
    for (const auto slot : moved_) slots[slot] = slots_[slot];
    return slots;
}

// Whether a master that has only just taken over has none of these slots.
bool routed_backend::omits_new_master(const std::vector<node*>& slots) {
    return std::any_of(nodes_.begin(), nodes_.end(), [&](node& known_node) {
        return known_node.is_master && loop_.now() - known_node.promoted_at < outdated_for &&
               !contains(slots, &known_node);
    });
}

// A refused answer adds no node: the client would ask it next, and it may have missed the failover, too.
topology_answer routed_backend::on_topology(server_backend& source,
                                            const std::vector<wire::slot_range>& ranges) {
    if (claims_slots_of_others(source, ranges) || omits_new_master(slots_in(source, ranges)))
        return topology_answer::outdated;
    const auto old_replicas = [this] {
        std::vector<std::vector<node*>> found;
        found.reserve(nodes_.size());
        for (node& known_node : nodes_) found.push_back(known_node.replicas);
        return found;
    }();
    for (const auto& range : ranges) {
        node& master = nodes_.named_by(source.endpoint(), range.master.address);
        master.replicas.clear();
        for (const auto& replica : range.replicas)
            master.replicas.push_back(&nodes_.named_by(source.endpoint(), replica.address));
    }
    std::vector<node*> slots = slots_in(source, ranges);
    const bool has_old_master = std::any_of(nodes_.begin(), nodes_.end(), [&](node& known_node) {
        return known_node.is_master && !contains(slots, &known_node);
    });
    nodes_.update_ids(source.endpoint(), ranges);
    if (slots == slots_ && !has_old_master) {
        nodes_.update_replica_ids(source.endpoint(), ranges);
        notify_removed_nodes();  // a replica may have left
        return topology_answer::unchanged;
    }
    const auto old_slots = std::exchange(slots_, std::move(slots));
    for (std::size_t i = 0; i < nodes_.size(); ++i) {
        node& known_node = nodes_[i];
        const bool was_master = known_node.is_master;
        known_node.is_master = contains(slots_, &known_node);
        known_node.server.endpoint().ever_connected = true;  // so that requests wait if it is unavailable now
        if (!was_master || known_node.is_master) continue;
        // It was demoted if it is a replica now, or if one of its replicas has the slots. Otherwise, its
        // slots were moved.
        const auto slot = std::find(old_slots.begin(), old_slots.end(), &known_node) - old_slots.begin();
        node* const successor = slot < slot_count ? slots_[static_cast<std::size_t>(slot)] : nullptr;
        const bool is_replica_now = successor != nullptr && contains(successor->replicas, &known_node);
        const bool was_listed = i < old_replicas.size() && contains(old_replicas[i], successor);
        const bool has_replica_id = successor != nullptr && contains(known_node.replica_ids, successor->id);
        if (is_replica_now || was_listed || has_replica_id) ignore_replies_of(known_node, *successor);
        else known_node.server.close_silent_connections();
    }
    nodes_.update_replica_ids(source.endpoint(), ranges);
    notify_removed_nodes();
    send_queued_again();
    return topology_answer::changed;
}

void routed_backend::notify_removed_nodes() {
    const auto current = replicas();
    for (node& known_node : nodes_) {
        if (!known_node.is_master && !contains<backend*>(current, &known_node.server))
            known_node.server.on_left_topology();
    }
}

void routed_backend::set_replicas(node& master, const std::vector<wire::server_address>& replicas,
                                  const endpoint& source) {
    master.replicas.clear();
    for (const auto& address : replicas) master.replicas.push_back(&nodes_.named_by(source, address));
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
    for (node& known_node : nodes_) {
        for (auto& request : known_node.server.take_queued()) queued.push_back(std::move(request));
    }
    for (auto& request : queued) send(std::move(request));
}

bool routed_backend::on_service(server_backend& source, const wire::monitored_service& service) {
    const bool has_changed = follow(source, service);
    end_check();
    return has_changed;
}

bool routed_backend::follow(server_backend& source, const wire::monitored_service& service) {
    node& master = nodes_.named_by(source.endpoint(), service.master);
    if (service.successor && (master_ == nullptr || checks_master_)) {
        // This client has missed the announcement. If the successor does not become the master in time, the
        // client uses the old one, which all others may use already. So they are not told.
        node& successor = nodes_.named_by(source.endpoint(), *service.successor);
        set_replicas(successor, service.replicas, source.endpoint());
        switch_master(successor);
        old_master_ = &master;
        failed_over_at_ = loop_.now();
        return true;
    }
    // During a check, the client knows less than the Sentinels: there may have been a failback.
    if (!checks_master_ && &master == old_master_ && loop_.now() - failed_over_at_ < outdated_for)
        return false;
    set_replicas(master, service.replicas, source.endpoint());
    return switch_master(master);
}

void routed_backend::on_no_answer(const error& reason) {
    end_check();
    if (master_ != nullptr) return;  // the client keeps it
    const bool connected_before = std::any_of(nodes_.begin(), nodes_.end(),
                                              [](const node& known_node) { return known_node.is_master; });
    if (reason.code == errc::timed_out || (connected_before && reason.code == errc::connection_failed)) {
        std::erase_if(waiting_, [now = loop_.now()](const auto& request) {
            return request->options.expires_at <= now;
        });
        if (!waiting_.empty()) discovery_.start();
        return;
    }
    for (auto& request : std::exchange(waiting_, {})) {
        request->fail({reason.code, "cannot find the servers of " + name() + ": " + reason.message});
    }
}

// From "+selected-slave" on, the client waits until the replica is the master. The old one would acknowledge
// changes for about another second, and discard them later. If the loop was idle, the announcement may be
// old, and another failover may have followed. Then the client asks the Sentinels.
void routed_backend::on_message(std::string_view payload) {
    const auto message = wire::parse_failover(payload);
    if (!message || message->service != common_.settings.service) return;
    if (loop_.was_idle()) {
        checks_master_ = true;
        discovery_.start_again();
        send_queued_again();
        return;
    }
    checks_master_ = false;  // the answers to the check may be older than this
    const endpoint& source = sentinels_.first();
    if (master_ == nullptr) switch_master(nodes_.named_by(source, message->old_master));
    switch_master(nodes_.named_by(source, message->successor));
    send_waiting();
}

}  // namespace redislock::engine
