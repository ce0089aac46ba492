#include "server_checks/server_bugs.hpp"

#include <algorithm>
#include <format>
#include <vector>

namespace redislock::server_checks {
namespace {

// The releases from `first` on, without `fixed`.
struct affected_releases {
    server_bug bug;
    std::string_view server;
    version_number first;
    version_number fixed;
};

constexpr auto known_bugs = std::to_array<affected_releases>({
    {server_bug::replay_as_default_user, "redis", {7, 0, 0}, {8, 4, 4}},
    {server_bug::replay_as_default_user, "valkey", {7, 2, 0}, {7, 2, 15}},
    {server_bug::replay_as_default_user, "valkey", {8, 0, 0}, {8, 0, 11}},
    {server_bug::replay_as_default_user, "valkey", {8, 1, 0}, {8, 1, 10}},
    {server_bug::replay_as_default_user, "valkey", {9, 0, 0}, {9, 0, 6}},
    {server_bug::replay_as_default_user, "valkey", {9, 1, 0}, {9, 1, 2}},
    {server_bug::drop_imported_keys, "redis", {8, 4, 0}, {8, 12, 0}},
    {server_bug::migrate_to_wrong_database, "valkey", {9, 0, 0}, {9, 0, 7}},
    {server_bug::migrate_to_wrong_database, "valkey", {9, 1, 0}, {9, 1, 3}},
    {server_bug::keep_truncated_change, "valkey", {7, 2, 0}, {7, 2, 15}},
    {server_bug::keep_truncated_change, "valkey", {8, 0, 0}, {8, 0, 11}},
    {server_bug::keep_truncated_change, "valkey", {8, 1, 0}, {8, 1, 10}},
    {server_bug::keep_truncated_change, "valkey", {9, 0, 0}, {9, 0, 6}},
    {server_bug::keep_truncated_change, "valkey", {9, 1, 0}, {9, 1, 2}},
});

// The databases that a replay selects inside MULTI and EXEC, as it does since 7.2. It starts in database 0.
std::vector<std::string> databases_to_select(std::string_view version, const wire::info_fields& info) {
    std::vector<std::string> in_use;
    for (const auto& [field, value] : info) {
        if (field.starts_with("db") && value.starts_with("keys=")) in_use.push_back(field.substr(2));
    }
    if (is_before(version, {7, 2, 0}) || in_use == std::vector<std::string>{"0"}) return {};
    return in_use;
}

// Asks whether the default user may make the writes of budgets. ACL DRYRUN executes nothing.
// https://redis.io/docs/latest/commands/acl-dryrun/
engine::request_ptr make_dry_runs(engine::context& ctx, const accounts::client_state& client,
                                  const std::vector<std::string>& databases) {
    // This name is valid with every scheme.
    const account_keys account = *client.scheme.keys_of("health");
    const account_keys stock = *client.scheme.keys_of("health", stock_kind);
    auto request = ctx.make_request();
    request->batch.policy = engine::resend::read;
    const auto add = [&](const auto&... command) {
        request->batch.commands.add("ACL", "DRYRUN", "default", command...);
    };
    add("SET", account.record("id"), "0");
    add("DEL", stock.balance, stock.history());
    add("INCRBY", account.balance, "0");
    add("DECRBY", account.balance, "0");
    add("PEXPIREAT", account.balance, "0");
    add("PERSIST", account.balance);
    add("LPUSH", account.history(), "0");
    add("LTRIM", account.history(), "0", "0");
    add("ZADD", account.reservations(), "0", "id");
    add("ZREM", account.reservations(), "id");
    if (client.stream) add("XADD", client.stream->key_for(account.balance), "*", "id", "0");
    for (const auto& database : databases) add("SELECT", database);
    return request;
}

}  // namespace

bool is_before(std::string_view version, const version_number& other) {
    for (const std::int64_t wanted : other) {
        const auto number = parse_canonical(take_until('.', version));
        if (number != wanted) return number && *number < wanted;
    }
    return false;
}

bool has_bug(const health_report& report, server_bug bug) {
    return std::ranges::any_of(known_bugs, [&](const affected_releases& affected) {
        return affected.bug == bug && affected.server == report.server &&
               !is_before(report.version, affected.first) && is_before(report.version, affected.fixed);
    });
}

// The append-only file has the writes of a script inside MULTI and EXEC. Some releases replay them with the
// permissions of the default user, whether it is on or off, and skip those that it may not make.
engine::task<std::optional<std::string>> check_default_user(engine::context& ctx, engine::backend& server,
                                                            const accounts::client_state& client,
                                                            std::string_view version,
                                                            const wire::info_fields& info) {
    const auto databases = databases_to_select(version, info);
    const auto dry_runs = co_await ctx.send(server, make_dry_runs(ctx, client, databases));
    if (!dry_runs || dry_runs->failure() != nullptr) co_return std::nullopt;
    for (std::size_t i = 0; i < dry_runs->size(); ++i) {
        const std::string& answer = (*dry_runs)[i].text;
        if (answer == "OK") continue;
        co_return std::format(
            "the default user may not write ({}): this version replays the append-only file as that "
            "user, so a restart discards changes; before any restart, give the clients of default their "
            "own user, and put 'user default off ~* &* +@all' into the configuration file; see "
            "'The default user' in docs/reference/guarantees-servers.md",
            answer);
    }
    co_return "";
}

}  // namespace redislock::server_checks
