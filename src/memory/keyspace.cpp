#include "memory/keyspace.hpp"

#include <algorithm>

#include "types/amount.hpp"

namespace redislock::memory {
namespace {

// Buckets that are searched for expired keys whenever a key gets an expiry. So keys that nobody reads again
// are deleted about as fast as new ones are added.
constexpr std::size_t buckets_per_step = 2;

}  // namespace

std::optional<std::int64_t> parse_number(std::string_view text) noexcept {
    const std::string_view magnitude = text.substr(!text.empty() && text.front() == '-' ? 1 : 0);
    if (magnitude.empty() || (magnitude.front() == '0' && text != "0")) return std::nullopt;
    return parse_integer(text);
}

entry* keyspace::find(std::string_view key) {
    const auto found = entries_.find(key);
    if (found == entries_.end()) return nullptr;
    if (!expired(found->second)) return &found->second;
    entries_.erase(found);
    touch(key);
    return nullptr;
}

void keyspace::set(std::string_view key, std::string_view text, micros expires_at) {
    auto found = entries_.find(key);
    if (found == entries_.end()) found = entries_.emplace(key, entry{}).first;
    entry& target = found->second;
    if (auto* string = target.as_string()) string->assign(text);
    else target.value.emplace<std::string>(text);
    expire_at(key, target, expires_at);
}

bool keyspace::erase(std::string_view key) {
    const auto found = entries_.find(key);
    if (found == entries_.end()) return false;
    const bool existed = !expired(found->second);
    entries_.erase(found);
    touch(key);
    return existed;
}

void keyspace::expire_at(std::string_view key, entry& entry, micros expires_at) {
    entry.expires_at = expires_at;
    touch(key);
    if (expires_at != never) sweep_some_buckets(expires_at);
}

void keyspace::touch_watched(std::string_view key) {
    const auto found = watchers_.find(key);
    if (found == watchers_.end()) return;
    for (watcher* watching_client : found->second) watching_client->touched = true;
}

void keyspace::watch(std::string_view key, watcher& watcher) {
    find(key);  // deletes an expired key now, because that must not count as a change later
    auto& watchers = watchers_.try_emplace(std::string(key)).first->second;
    if (std::ranges::contains(watchers, &watcher)) return;
    watchers.push_back(&watcher);
    watcher.watched.emplace_back(key);
}

void keyspace::unwatch(watcher& watcher) {
    for (const auto& key : watcher.watched) {
        const auto found = watchers_.find(key);
        std::erase(found->second, &watcher);
        if (found->second.empty()) watchers_.erase(found);
    }
    watcher.watched.clear();
    watcher.touched = false;
}

bool keyspace::was_touched(watcher& watcher) {
    for (const auto& key : watcher.watched) {
        if (watcher.touched) break;
        find(key);
    }
    return watcher.touched;
}

// A sweep begins when the first key expires, and visits all buckets, a few at a time. It cannot delete an
// entry that the current command uses, because the clock stands still during a command.
void keyspace::sweep_some_buckets(micros expires_at) {
    earliest_expiry_ = std::min(earliest_expiry_, expires_at);
    next_earliest_expiry_ = std::min(next_earliest_expiry_, expires_at);
    if (clock_.now() < earliest_expiry_) return;
    if (next_bucket_ == 0) next_earliest_expiry_ = expires_at;
    const std::size_t end = std::min(next_bucket_ + buckets_per_step, entries_.bucket_count());
    for (; next_bucket_ < end; ++next_bucket_) sweep_bucket(next_bucket_);
    if (end < entries_.bucket_count()) return;
    earliest_expiry_ = next_earliest_expiry_;
    next_bucket_ = 0;
}

void keyspace::sweep_bucket(std::size_t bucket) {
    for (auto entry = entries_.begin(bucket); entry != entries_.end(bucket);) {
        if (!expired(entry->second)) {
            next_earliest_expiry_ = std::min(next_earliest_expiry_, entry->second.expires_at);
            ++entry;
            continue;
        }
        const std::string key = entry->first;
        find(key);  // deletes it and tells its watchers
        entry = entries_.begin(bucket);
    }
}

}  // namespace redislock::memory
