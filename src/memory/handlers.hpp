// The handlers of all commands, for the command table.
#pragma once

#include <optional>

#include "memory/commands.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {

/// The value of the command's key: nullptr if the key does not exist, nullopt if it has another type.
template <class Value>
std::optional<Value*> find_value(call& call) {
    entry* found = call.server.keys.find(call.argument(1));
    if (found == nullptr) return nullptr;
    if (found->as<Value>() == nullptr) return std::nullopt;
    return found->as<Value>();
}

/// A handler that gets the value of the command's key. `value` is null if the key does not exist.
template <class Value>
using value_handler = wire::reply(call& call, Value* value);

/// Turns a `value_handler` into a `handler`, which returns an error if the value has another type.
template <class Value, value_handler<Value>* Run>
wire::reply with_value(call& call) {
    const auto value = find_value<Value>(call);
    return value ? Run(call, *value) : make_error(wrong_type);
}

/// Call this after removing elements from the command's key: deletes the key if its value is empty.
template <class Value>
void after_removal(call& call, const Value& value) {
    if (value.size() == 0) call.server.keys.erase(call.argument(1));
    else call.server.keys.touch(call.argument(1));
}

struct index_range {
    std::size_t first;
    std::size_t count;
};

/// The elements between two indexes, as in LRANGE, LTRIM and ZRANGE. Negative indexes count from the end, so
/// 0 and -1 select all elements.
index_range to_range(std::int64_t first, std::int64_t last, std::size_t size) noexcept;

/// Handles HDEL and ZREM.
template <class Value>
wire::reply remove_elements(call& call, Value* value) {
    if (value == nullptr) return make_integer(0);
    std::int64_t removed = 0;
    for (std::size_t i = 2; i < call.arguments.size(); ++i) {
        const auto found = value->find(call.argument(i));
        if (found == value->end()) continue;
        value->erase(found);
        ++removed;
    }
    if (removed > 0) after_removal(call, *value);
    return make_integer(removed);
}

/// Handles LLEN, XLEN and ZCARD.
template <class Value>
wire::reply count_elements(call& /*call*/, Value* value) {
    return make_integer(value != nullptr ? static_cast<std::int64_t>(value->size()) : 0);
}

// The handlers of the other commands. `handler run_get` declares `wire::reply run_get(call& call)`.

// commands_string.cpp
handler run_get, run_set, run_incrby, run_decrby;

// commands_list.cpp
handler run_ltrim, run_lrange;
value_handler<string_ring> run_lpush;

// commands_hash.cpp
handler run_hset;
value_handler<hash_table> run_hget, run_hmget;

// commands_sorted_set.cpp
handler run_zadd, run_zrange, run_zrangebyscore, run_zcount, run_zremrangebyscore;
value_handler<sorted_set> run_zscore, run_zrank;

// commands_stream.cpp
handler run_xadd, run_xrange;

// commands_key.cpp
handler run_del, run_exists, run_type, run_pttl, run_pexpire, run_pexpireat, run_pexpiretime, run_persist,
    run_scan, run_dbsize;

// transactions.cpp
handler run_watch, run_unwatch, run_multi, run_exec;

// scripts.cpp
handler run_eval, run_evalsha, run_script;

// commands_server.cpp
handler run_ping, run_echo, run_time, run_info, run_config, run_client, run_publish;

}  // namespace redislock::memory
