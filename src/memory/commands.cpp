#include "memory/commands.hpp"

#include <algorithm>
#include <array>
#include <string>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {
namespace {

// The commands that redislock sends, and a few with which tests look at the server. Sorted by name, for the
// binary search.
constexpr std::array<command, 48> command_table{{
    {"CLIENT", -2, run_client, restriction::not_in_scripts},
    {"CONFIG", -2, run_config, restriction::not_in_scripts},
    {"DBSIZE", 1, run_dbsize},
    {"DECRBY", 3, run_decrby},
    {"DEL", -2, run_del},
    {"ECHO", 2, run_echo},
    {"EVAL", -3, run_eval, restriction::not_in_scripts},
    {"EVALSHA", -3, run_evalsha, restriction::not_in_scripts},
    {"EXEC", 1, run_exec, restriction::never_queued},
    {"EXISTS", -2, run_exists},
    {"GET", 2, run_get},
    {"HDEL", -3, with_value<hash_table, remove_elements>},
    {"HGET", 3, with_value<hash_table, run_hget>},
    {"HMGET", -3, with_value<hash_table, run_hmget>},
    {"HSET", -4, run_hset},
    {"INCRBY", 3, run_incrby},
    {"INFO", -1, run_info},
    {"LLEN", 2, with_value<string_ring, count_elements>},
    {"LPUSH", -3, with_value<string_ring, run_lpush>},
    {"LRANGE", 4, run_lrange},
    {"LTRIM", 4, run_ltrim},
    {"MULTI", 1, run_multi, restriction::never_queued},
    {"PERSIST", 2, run_persist},
    {"PEXPIRE", -3, run_pexpire},
    {"PEXPIREAT", -3, run_pexpireat},
    {"PEXPIRETIME", 2, run_pexpiretime},
    {"PING", 1, run_ping},
    {"PTTL", 2, run_pttl},
    {"PUBLISH", 3, run_publish},
    {"SCAN", -2, run_scan},
    {"SCRIPT", -2, run_script, restriction::not_in_scripts},
    {"SET", -3, run_set},
    {"TIME", 1, run_time},
    {"TYPE", 2, run_type},
    {"UNWATCH", 1, run_unwatch, restriction::not_in_scripts},
    {"WATCH", -2, run_watch, restriction::never_queued},
    {"XADD", -5, run_xadd},
    {"XLEN", 2, with_value<stream, count_elements>},
    {"XRANGE", -4, run_xrange},
    {"ZADD", -4, run_zadd},
    {"ZCARD", 2, with_value<sorted_set, count_elements>},
    {"ZCOUNT", 4, run_zcount},
    {"ZRANGE", -4, run_zrange},
    {"ZRANGEBYSCORE", -4, run_zrangebyscore},
    {"ZRANK", 3, with_value<sorted_set, run_zrank>},
    {"ZREM", -3, with_value<sorted_set, remove_elements>},
    {"ZREMRANGEBYSCORE", 4, run_zremrangebyscore},
    {"ZSCORE", 3, with_value<sorted_set, run_zscore>},
}};
static_assert(std::ranges::is_sorted(command_table, {}, &command::name));

constexpr std::size_t max_name_length = 16;

char to_upper(char c) noexcept { return c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c; }

wire::reply unknown_command_error(const call& call) {
    std::string text = "ERR unknown command '";
    text.append(call.argument(0).substr(0, 128)).append("', with args beginning with: ");
    for (std::size_t i = 1; i < call.arguments.size() && text.size() < 256; ++i) {
        text.append("'").append(call.argument(i).substr(0, 128)).append("' ");
    }
    return make_error(text);
}

wire::reply run_or_queue(call& call, std::string_view raw) {
    const command* found = find_command(call.argument(0));
    if (found == nullptr || !found->accepts(call.arguments.size())) {
        call.client.transaction_failed = call.client.in_transaction;
        return found == nullptr ? unknown_command_error(call) : arity_error(found->name);
    }
    if (!call.client.in_transaction || found->restriction == restriction::never_queued)
        return found->run(call);
    call.client.queued.append(raw);
    ++call.client.queued_count;
    return make_status("QUEUED");
}

}  // namespace

const command* find_command(std::string_view name) noexcept {
    if (name.size() > max_name_length) return nullptr;
    std::array<char, max_name_length> text{};
    std::ranges::transform(name, text.begin(), to_upper);
    const std::string_view upper(text.data(), name.size());
    const auto* found = std::ranges::lower_bound(command_table, upper, {}, &command::name);
    return found != command_table.end() && found->name == upper ? found : nullptr;
}

bool is_keyword(std::string_view argument, std::string_view keyword) noexcept {
    return std::ranges::equal(argument, keyword, {}, to_upper);
}

std::string to_lower(std::string_view text) {
    std::string lower(text);
    for (char& c : lower) {
        if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
    }
    return lower;
}

wire::reply arity_error(std::string_view name) {
    return make_error("ERR wrong number of arguments for '" + to_lower(name) + "' command");
}

wire::reply unknown_subcommand_error(const call& call, std::string_view name) {
    std::string text = "ERR unknown subcommand '";
    text.append(call.argument(1).substr(0, 128)).append("'. Try ").append(name).append(" HELP.");
    return make_error(text);
}

void execute(state& server, client& client, std::string_view bytes, std::vector<wire::reply>& replies) {
    wire::request_reader reader(bytes);
    call call{server, client, server.arguments};
    for (;;) {
        const auto outcome = reader.next(server.arguments);
        if (outcome == wire::request_reader::outcome::end) return;
        if (outcome == wire::request_reader::outcome::malformed) {
            replies.push_back(make_error("ERR Protocol error: invalid request"));
            return;
        }
        replies.push_back(run_or_queue(call, reader.raw()));
    }
}

}  // namespace redislock::memory
