// EVAL, EVALSHA and SCRIPT.
// https://redis.io/docs/latest/commands/evalsha/
#include <optional>
#include <string>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"
#include "memory/sha1.hpp"

namespace redislock::memory {
namespace {

script_engine& engine_of(state& server) {
    if (!server.scripts) server.scripts = std::make_unique<script_engine>(server);
    return *server.scripts;
}

wire::reply run_loaded_script(call& call, std::string_view sha1) {
    const auto key_count = parse_number(call.argument(2));
    if (!key_count) return make_error(not_an_integer);
    if (*key_count < 0) return make_error("ERR Number of keys can't be negative");
    const auto count = static_cast<std::size_t>(*key_count);
    const auto rest = script_engine::strings(call.arguments).subspan(3);
    if (count > rest.size()) return make_error("ERR Number of keys can't be greater than number of args");
    return engine_of(call.server).run(call.client, sha1, rest.first(count), rest.subspan(count));
}

bool is_loaded(const state& server, std::string_view sha1) {
    return server.scripts && server.scripts->contains(sha1);
}

}  // namespace

wire::reply run_evalsha(call& call) {
    const std::string sha1 = to_lower(call.argument(1));
    if (!is_loaded(call.server, sha1)) return make_error("NOSCRIPT No matching script. Please use EVAL.");
    return run_loaded_script(call, sha1);
}

wire::reply run_eval(call& call) {
    const auto body = call.argument(1);
    const std::string sha1 = sha1_of(body);
    if (auto error = engine_of(call.server).load(sha1, body)) return std::move(*error);
    return run_loaded_script(call, sha1);
}

// Tests use SCRIPT FLUSH to check that the engine sends scripts again.
wire::reply run_script(call& call) {
    if (!is_keyword(call.argument(1), "FLUSH")) return unknown_subcommand_error(call, "SCRIPT");
    call.server.scripts.reset();
    return make_ok();
}

}  // namespace redislock::memory
