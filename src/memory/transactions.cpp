// WATCH, MULTI and EXEC.
// https://redis.io/docs/latest/develop/using-commands/transactions/
#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {

wire::reply run_watch(call& call) {
    if (call.client.in_transaction) return make_error("ERR WATCH inside MULTI is not allowed");
    for (std::size_t i = 1; i < call.arguments.size(); ++i)
        call.server.keys.watch(call.argument(i), call.client);
    return make_ok();
}

wire::reply run_unwatch(call& call) {
    call.server.keys.unwatch(call.client);
    return make_ok();
}

wire::reply run_multi(call& call) {
    if (call.client.in_transaction) return make_error("ERR MULTI calls can not be nested");
    call.client.in_transaction = true;
    return make_ok();
}

wire::reply run_exec(call& call) {
    client& client = call.client;
    if (!client.in_transaction) return make_error("ERR EXEC without MULTI");
    const bool failed = client.transaction_failed;
    const bool conflict = call.server.keys.was_touched(client);
    client.in_transaction = false;
    call.server.keys.unwatch(client);
    auto reply = make_nil();
    if (failed) {
        reply = make_error("EXECABORT Transaction discarded because of previous errors.");
    } else if (!conflict) {
        reply = make_array(client.queued_count);
        wire::request_reader reader(client.queued);
        memory::call queued_call{call.server, client, call.server.queued_arguments};
        while (reader.next(call.server.queued_arguments) == wire::request_reader::outcome::command) {
            reply.items.push_back(find_command(queued_call.argument(0))->run(queued_call));
        }
    }
    client.end_transaction();
    return reply;
}

}  // namespace redislock::memory
