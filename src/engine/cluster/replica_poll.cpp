#include "engine/cluster/replica_poll.hpp"

#include <algorithm>

#include "engine/cluster/discovery.hpp"

namespace redislock::engine {
namespace {

// All clients ask the same master, just after a failover. So each waits one to two times this long, at
// random.
constexpr nanos poll_pause = 2500 * millisecond;

bool has_ready_connection(server_backend& server) {
    const auto& open = server.endpoint().open;
    return std::any_of(open.begin(), open.end(), [](const connection* each) { return each->ready(); });
}

}  // namespace

void replica_poll::start() {
    if (timer_is_armed() || map_.masters_that_miss_replicas().empty()) return;
    loop_.timers().arm(*this,
                       loop_.now() + poll_pause + static_cast<nanos>(loop_.random().below(poll_pause)));
}

void replica_poll::on_timer() {
    start();
    if (question_ && question_->delivery.in_flight) return;
    auto masters = map_.masters_that_miss_replicas();
    std::erase_if(masters, [this](node_number master) { return !has_ready_connection(nodes_[master]); });
    if (!masters.empty()) ask(masters[loop_.random().below(masters.size())]);
}

// Without a listener, because the connection would report its silence.
void replica_poll::ask(node_number master) {
    wire::commands slots;
    slots.add("CLUSTER", "SLOTS");
    question_ = make_question(loop_, std::move(slots), true);
    question_->options.expires_at = loop_.now() + poll_pause;
    question_->on_late_replies = std::bind_front(on_answer_, master);
    nodes_[master].shared().send(question_);
}

}  // namespace redislock::engine
