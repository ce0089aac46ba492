#include "engine/cluster/master_epoch.hpp"

#include <utility>

namespace redislock::engine {

bool master_epoch::refutes(const named_master& named, node_number master, nanos now) const noexcept {
    if (master != master_ || now >= valid_until_ || !named.epoch) return false;
    // An announcement has no epoch, but each failover raises the epoch.
    const bool is_announced = master_ != last_answer_.node;
    return is_announced ? named.epoch <= last_answer_.epoch : named.epoch < last_answer_.epoch;
}

void master_epoch::note_epoch_of(const std::string& sentinel, std::optional<std::int64_t> epoch) {
    if (!epoch) return;
    const bool has_lost_state = *epoch < std::exchange(epochs_[sentinel], *epoch);
    if (has_lost_state) forget();
}

void master_epoch::confirm(const named_master& named, nanos now) noexcept {
    if (!named.epoch || refutes(named, named.node, now)) return;
    last_answer_ = named;
    master_ = named.node;
    valid_until_ = now + valid_for;
}

// If another master was replaced, the announcement may be older than the last answer.
void master_epoch::on_completed_failover(node_number old_master, node_number successor, nanos now) noexcept {
    if (old_master != master_) return;
    master_ = successor;
    valid_until_ = now + valid_for;
}

void master_epoch::on_planned_failover(node_number successor) noexcept {
    if (successor != master_) forget();
}

}  // namespace redislock::engine
