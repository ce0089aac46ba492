// Commands about the server and its clients: PING, TIME, INFO, CONFIG GET, CLIENT, PUBLISH.
#include <array>
#include <string>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"
#include "types/amount.hpp"

namespace redislock::memory {

wire::reply run_ping(call& /*call*/) { return make_status("PONG"); }

wire::reply run_echo(call& call) { return make_text(call.argument(1)); }

wire::reply run_time(call& call) {
    const nanos now = call.server.clock.wall();
    return make_pair(make_text(digits(now / second).view()),
                     make_text(digits(now % second / microsecond).view()));
}

// The health check warns about servers without persistence, so INFO reports that there is none.
wire::reply run_info(call& call) {
    std::string text = "# Server\r\nserver_name:memory\r\nredis_version:" REDISLOCK_VERSION
                       "\r\nredis_mode:standalone\r\n"
                       "# Clients\r\nconnected_clients:";
    text.append(digits(call.server.client_count).view());
    text +=
        "\r\n# Memory\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction\r\n"
        "# Persistence\r\nloading:0\r\naof_enabled:0\r\n"
        "# Replication\r\nrole:master\r\nconnected_slaves:0\r\n";
    return make_text(text);
}

wire::reply run_config(call& call) {
    static constexpr std::array<std::array<std::string_view, 2>, 5> settings{
        {{"appendfsync", "no"},
         {"appendonly", "no"},
         {"maxmemory", "0"},
         {"maxmemory-policy", "noeviction"},
         {"save", ""}}};
    if (!is_keyword(call.argument(1), "GET")) return unknown_subcommand_error(call, "CONFIG");
    if (call.arguments.size() != 3) return arity_error("CONFIG|GET");
    for (const auto& [name, value] : settings) {
        if (name == call.argument(2)) return make_pair(make_text(name), make_text(value));
    }
    return make_array();
}

wire::reply run_client(call& call) {
    const auto subcommand = call.argument(1);
    if (is_keyword(subcommand, "ID")) return make_integer(call.client.id);
    // The engine uses KILL to stop requests of a lost connection. Here, no connection can be lost.
    if (is_keyword(subcommand, "KILL") && call.arguments.size() >= 4) return make_integer(0);
    return unknown_subcommand_error(call, "CLIENT");
}

// For SUBSCRIBE, see memory_subscription.hpp.
wire::reply run_publish(call& call) {
    const auto found = call.server.subscribers.find(call.argument(1));
    if (found == call.server.subscribers.end()) return make_integer(0);
    for (message_queue* queue : found->second) queue->push(call.argument(2));
    return make_integer(static_cast<std::int64_t>(found->second.size()));
}

}  // namespace redislock::memory
