#include "accounts/operations.hpp"

#include <algorithm>
#include <format>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/fields.hpp"
#include "accounts/scripts.hpp"
#include "accounts/short_path.hpp"
#include "types/random.hpp"
#include "wire/numbers.hpp"
#include "wire/reader.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_creation_ttl = 60 * second;

constexpr std::size_t max_reply_size = wire::reply_limits{}.bytes;
constexpr std::size_t max_entry_size = 2048;  // with an id of 1,024 bytes, and an encoded memo of 768
constexpr auto entries_that_always_fit = static_cast<std::uint32_t>(max_reply_size / max_entry_size);

engine::execute_wait read_entries(engine::context& ctx, const std::string& key, std::uint32_t limit) {
    return ctx.execute(engine::resend::read, "LRANGE", key, 0, limit - 1);
}

// The ACL may allow only reads, or the server may have renamed EVAL.
bool forbids_scripts(const error& failure) {
    return failure.code == errc::no_permission || failure.code == errc::server_refused;
}

// A reply that is too large would close the connection, which other calls share. The script does not return
// the entries itself, because Lua would need seconds for so many similar texts on Redis 6.2. So changes
// between the two requests can still take the reply beyond the limit.
engine::task<result<wire::reply>> read_many_entries(engine::context& ctx, const std::string& key,
                                                    std::uint32_t limit) {
    const std::vector keys{key};
    const auto fitting = co_await ctx.execute_script(engine::resend::read, scripts::measure_history, keys,
                                                     limit, max_reply_size);
    if (!fitting && !forbids_scripts(fitting.error())) co_return fitting.error();
    if (fitting && fitting->integer >= 0) {
        co_return error{errc::protocol, std::format("the history in '{}' does not fit into one reply of {} "
                                                    "MiB; pass a limit of at most {} entries",
                                                    key, max_reply_size >> 20U, fitting->integer)};
    }
    co_return co_await read_entries(ctx, key, limit);
}

outcome create(engine::context& ctx, const settings& settings, request account, bool if_missing,
               std::int64_t expires_at_ms) {
    call creating{.script = &scripts::init,
                  .action = if_missing ? "create" : "init",
                  .policy = if_missing ? engine::resend::recorded : engine::resend::never,
                  .ttl = std::max(min_creation_ttl, 2 * ctx.timeout()),
                  .replaces = true};
    if (if_missing) add_field(creating.options, "if_missing");
    if (expires_at_ms != 0) add_field(creating.options, "expires_at", digits(expires_at_ms).view());
    if (if_missing) account.id = random_token();
    return run_script(ctx, settings, std::move(account), std::move(creating));
}

}  // namespace

outcome run_script(engine::context& ctx, const settings& settings, request request, call call) {
    const auto reply = co_await run_call(ctx, settings, request, call);
    if (!reply) co_return reply.error();
    co_return decode_outcome(*reply, request.id);
}

engine::begins<receipt> init(engine::context& ctx, const settings& settings, const change& change,
                             bool if_missing, std::int64_t expires_at_ms) {
    return create(ctx, settings, request_of(change.keys, change.amount), if_missing, expires_at_ms);
}

engine::begins<receipt> load_quota(engine::context& ctx, const settings& settings, const request& quota,
                                   bool if_missing) {
    const auto& period = quota.budgets.front().sources.front().period;
    return create(ctx, settings, quota, if_missing, period ? period->end * 1000 : 0);
}

outcome change_in_ledger(engine::context& ctx, const settings& settings, const change& change, amount added,
                         call changing) {
    request account = request_of(change.keys, added, change.idempotency_key, settings.floor);
    return run_script(ctx, settings, std::move(account), std::move(changing));
}

outcome change_by_script(engine::context& ctx, const settings& settings, const change& change, amount added,
                         std::string_view action) {
    auto sent = ctx.make_request();
    add_short_path(sent->batch, settings, change, added, action);
    const auto reply = co_await send_short_path(ctx, std::move(sent), change.keys);
    if (!reply) co_return reply.error();
    if (!asks_ledger(*reply)) co_return decode_outcome(*reply, change.idempotency_key);
    call changing = change_call(settings, action, change.idempotency_key);
    co_return co_await change_in_ledger(ctx, settings, change, added, std::move(changing));
}

engine::begins<receipt> deposit(engine::context& ctx, const settings& settings, const change& change) {
    return change_by_script(ctx, settings, change, change.amount, "deposit");
}

engine::begins<receipt> add(engine::context& ctx, const settings& settings, const change& change) {
    return change_by_script(ctx, settings, change, change.amount, "add");
}

engine::begins<receipt> expire(engine::context& ctx, const settings& settings, const account_keys& keys,
                               std::int64_t expires_at_ms) {
    // Never sent again: it could overwrite the time that another caller has set since.
    call expiring{.script = &scripts::expire, .action = "expire", .policy = engine::resend::never};
    if (expires_at_ms != 0) add_field(expiring.options, "expires_at", digits(expires_at_ms).view());
    return run_script(ctx, settings, request_of(keys), std::move(expiring));
}

engine::reads<std::optional<std::int64_t>> expiry(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys) {
    const call reading{.script = &scripts::expiry, .action = "expiry", .policy = engine::resend::read};
    const request account = request_of(keys);
    const auto reply = co_await run_call(ctx, settings, account, reading);
    if (!reply) co_return reply.error();
    if (const auto receipt = decode_outcome(*reply); !receipt) co_return receipt.error();
    co_return parse_canonical(field(reply->text, "expires_at"));
}

engine::removes<receipt> remove(engine::context& ctx, const settings& settings, const request& request) {
    call removing{
        .script = &scripts::remove, .action = "delete", .policy = engine::resend::never, .replaces = true};
    return run_script(ctx, settings, request, std::move(removing));
}

engine::reads<bool> is_unmarked(engine::context& ctx, const account_keys& keys) {
    auto sent = ctx.make_request(engine::resend::read, "EXISTS", keys.balance);
    sent->batch.commands.add("EXISTS", keys.mark());
    const auto replies = co_await ctx.send(std::move(sent));
    if (!replies) co_return replies.error();
    if (const auto* failure = replies->failure()) co_return wire::to_error(*failure);
    co_return (*replies)[0].integer == 1 && (*replies)[1].integer == 0;
}

engine::reads<std::optional<amount>> balance(engine::context& ctx, const settings& settings,
                                             const account_keys& keys) {
    // EXISTS comes first, as in `withdrawal::add_reads`.
    auto sent = ctx.make_request(engine::resend::read, "EXISTS", keys.reservations());
    sent->batch.commands.add("GET", keys.balance);
    auto replies = co_await ctx.send(std::move(sent));
    if (!replies) co_return std::move(replies.error());
    auto found = decode_balance((*replies)[1], keys);
    if (!found) co_return found;
    const auto has_reservations = wire::to_count((*replies)[0]);
    if (!has_reservations) co_return has_reservations.error();
    if (*has_reservations == 0) co_return found;

    // Some may have expired. The script returns their money first.
    const call reading{.script = &scripts::balance, .action = "balance", .policy = engine::resend::read};
    const request account = request_of(keys);
    const auto reply = co_await run_call(ctx, settings, account, reading);
    if (!reply) co_return reply.error();
    const auto receipt = decode_outcome(*reply);
    if (!receipt) co_return receipt.error();
    co_return receipt->balance;
}

engine::reads<std::vector<history_entry>> history(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys) {
    std::vector<history_entry> entries;
    const std::uint32_t limit = settings.history_length();
    if (limit == 0) co_return entries;
    const std::string key = keys.history();
    const std::uint32_t safe_limit =
        ctx.server().is_in_memory() ? limit : std::min(limit, entries_that_always_fit);
    auto reply = co_await read_entries(ctx, key, safe_limit);
    if (reply && reply->items.size() == safe_limit && safe_limit < limit)
        reply = co_await read_many_entries(ctx, key, limit);
    if (!reply) co_return std::move(reply.error());
    if (reply->type != wire::reply::kind::array) co_return wire::unexpected_reply(*reply);
    for (const auto& item : reply->items) {
        auto entry = decode_entry(item.text);
        if (!entry) {
            co_return error{errc::wrong_type,
                            "key '" + key + "' contains an entry that is not from redislock"};
        }
        entries.push_back(std::move(*entry));
    }
    co_return entries;
}

}  // namespace redislock::accounts
