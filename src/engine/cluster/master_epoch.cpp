#include "engine/cluster/master_epoch.hpp"

namespace redislock::engine {

bool master_epoch::refutes(const named_master& named, node_number master, nanos now) const noexcept {
    const bool is_valid = master != no_node && master == confirmed_ && now - confirmed_at_ < valid_for;
    if (!is_valid || !named.epoch) return false;
    // An announcement has no epoch, but each failover raises the epoch.
    return confirmed_ == answered_ ? *named.epoch < answered_epoch_ : *named.epoch <= answered_epoch_;
}

void master_epoch::on_answer(const named_master& named, nanos now) noexcept {
    if (!named.epoch || refutes(named, named.node, now)) return;
    answered_ = confirmed_ = named.node;
    answered_epoch_ = *named.epoch;
    confirmed_at_ = now;
}

void master_epoch::on_completed_failover(node_number successor, nanos now) noexcept {
    confirmed_ = successor;
    confirmed_at_ = now;
}

void master_epoch::on_planned_failover(node_number successor) noexcept {
    if (successor != confirmed_) forget();
}

}  // namespace redislock::engine
