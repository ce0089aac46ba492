// Commands on hashes.
#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {
namespace {

wire::reply field_reply(const hash_table* table, std::string_view field) {
    if (table == nullptr) return make_nil();
    const auto found = table->find(field);
    return found != table->end() ? make_text(found->second) : make_nil();
}

}  // namespace

wire::reply run_hset(call& call) {
    if (call.arguments.size() % 2 != 0) return arity_error("HSET");
    const auto hash = find_value<hash_table>(call);
    if (!hash) return make_error(wrong_type);
    hash_table& table = *hash != nullptr ? **hash : call.server.keys.make<hash_table>(call.argument(1));
    std::int64_t added = 0;
    for (std::size_t i = 2; i < call.arguments.size(); i += 2) {
        const auto found = table.find(call.argument(i));
        if (found != table.end()) {
            found->second.assign(call.argument(i + 1));
        } else {
            table.emplace(call.argument(i), call.argument(i + 1));
            ++added;
        }
    }
    call.server.keys.touch(call.argument(1));
    return make_integer(added);
}

wire::reply run_hget(call& call, hash_table* hash) { return field_reply(hash, call.argument(2)); }

wire::reply run_hmget(call& call, hash_table* hash) {
    auto reply = make_array(call.arguments.size() - 2);
    for (std::size_t i = 2; i < call.arguments.size(); ++i) {
        reply.items.push_back(field_reply(hash, call.argument(i)));
    }
    return reply;
}

}  // namespace redislock::memory
