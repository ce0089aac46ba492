#include "engine/cluster/master_epoch.hpp"

namespace redislock::engine {

bool master_epoch::refutes(const named_master& named, node_number master, nanos now) const noexcept {
    return master == confirmed_.node && now < valid_until_ && named.epoch && named.epoch < confirmed_.epoch;
}

void master_epoch::note_epoch_of(const std::string& sentinel, std::optional<std::int64_t> epoch) {
    if (!epoch) return;
    std::int64_t& highest = highest_epochs_[sentinel];
    if (*epoch < highest) forget();  // it has lost its state
    else highest = *epoch;
}

void master_epoch::confirm(const named_master& named, nanos now) noexcept {
    if (!named.epoch || refutes(named, named.node, now)) return;
    confirmed_ = named;
    valid_until_ = now + valid_for;
}

}  // namespace redislock::engine
