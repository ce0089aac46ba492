// The keys of the memory:// server with their values, expiry and watchers. Knows no commands.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "memory/cached_clock.hpp"
#include "memory/sorted_set.hpp"
#include "memory/stream.hpp"
#include "memory/string_map.hpp"
#include "memory/string_ring.hpp"

namespace redislock::memory {

using hash_table = string_map<std::string>;

/// The value of a key.
struct entry {
    // Large types are allocated separately, to keep all entries small.
    std::variant<std::string, string_ring, std::unique_ptr<hash_table>, std::unique_ptr<sorted_set>,
                 std::unique_ptr<stream>>
        value;
    micros expires_at = never;

    /// Null if the value has another type.
    template <class Value>
    Value* as() noexcept {
        if constexpr (is_allocated<Value>) {
            auto* pointer = std::get_if<std::unique_ptr<Value>>(&value);
            return pointer != nullptr ? pointer->get() : nullptr;
        } else {
            return std::get_if<Value>(&value);
        }
    }
    std::string* as_string() noexcept { return as<std::string>(); }
    /// Replaces the value with an empty one of another type.
    template <class Value>
    Value& emplace() {
        if constexpr (is_allocated<Value>) {
            return *value.template emplace<std::unique_ptr<Value>>(std::make_unique<Value>());
        } else {
            return value.template emplace<Value>();
        }
    }

private:
    template <class Value>
    static constexpr bool is_allocated = std::is_same_v<Value, hash_table> ||
                                         std::is_same_v<Value, sorted_set> || std::is_same_v<Value, stream>;
};

/// A client that uses WATCH.
struct watcher {
    bool touched = false;  ///< a watched key was changed or deleted, or has expired
    std::vector<std::string> watched;
};

/// Parses an integer in the form in which Redis stores it: no "+", no leading zeros.
std::optional<std::int64_t> parse_number(std::string_view text) noexcept;

class keyspace {
public:
    explicit keyspace(cached_clock& clock) noexcept : clock_(clock) {}
    keyspace(const keyspace&) = delete;
    keyspace& operator=(const keyspace&) = delete;

    /// Null if the key does not exist or has expired. The pointer is valid until the key is deleted.
    entry* find(std::string_view key);
    /// Stores a string, whatever type the key had before.
    void set(std::string_view key, std::string_view text, micros expires_at = never);
    /// Creates an empty value. The key must not exist.
    template <class Value>
    Value& make(std::string_view key) {
        return entries_[std::string(key)].template emplace<Value>();
    }
    /// Returns false if the key did not exist.
    bool erase(std::string_view key);
    void expire_at(std::string_view key, entry& entry, micros expires_at);

    /// Tells watchers about a change. Call it after every change that is made through an `entry`.
    void touch(std::string_view key) {
        if (!watchers_.empty()) touch_watched(key);
    }
    void watch(std::string_view key, watcher& watcher);
    void unwatch(watcher& watcher);
    /// Also checks whether a watched key has expired.
    bool was_touched(watcher& watcher);

    std::size_t size() const noexcept { return entries_.size(); }
    /// Calls `visit(key)` for every key that has not expired.
    template <class Visitor>
    void for_each(Visitor visit) {
        for (auto& [key, entry] : entries_) {
            if (!expired(entry)) visit(std::string_view(key));
        }
    }

private:
    bool expired(const entry& entry) { return entry.expires_at != never && entry.expires_at <= clock_.now(); }
    void touch_watched(std::string_view key);
    void sweep_some_buckets(micros expires_at);
    void sweep_bucket(std::size_t bucket);

    cached_clock& clock_;
    string_map<entry> entries_;
    string_map<std::vector<watcher*>> watchers_;
    // The state of the sweep, which deletes expired keys, a few buckets at a time.
    std::size_t next_bucket_ = 0;
    micros earliest_expiry_ = never;       // of all keys; the next sweep begins at this time
    micros next_earliest_expiry_ = never;  // computed during a sweep, for the one after it
};

}  // namespace redislock::memory
