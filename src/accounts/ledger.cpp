#include "accounts/ledger.hpp"

#include <algorithm>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/fields.hpp"
#include "accounts/scripts.hpp"
#include "types/random.hpp"
#include "wire/numbers.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

constexpr nanos min_creation_ttl = 60 * second;

// Reads the history without a script, unless the guard must be checked.
engine::task<result<wire::reply>> read_history(engine::context& ctx, const settings& settings,
                                               const account_keys& keys) {
    if (settings.client->check) {
        const call listing{.script = &scripts::list, .action = "history", .policy = engine::resend::read};
        const request account = request_of(keys);
        co_return co_await run_call(ctx, settings, account, listing);
    }
    const auto foreign = foreign_keys(ctx, settings, keys);
    auto sent =
        ctx.make_request(engine::resend::read, "LRANGE", keys.history(), 0, settings.history_limit - 1);
    if (!foreign.empty()) sent->batch.commands.add("EXISTS", foreign);
    auto replies = co_await ctx.send(std::move(sent));
    if (!replies) co_return std::move(replies.error());
    if (const auto* failure = replies->failure()) co_return wire::to_error(*failure);
    if (!foreign.empty() && (*replies)[1].integer > 0) co_return needs_recovery_error();
    co_return std::move((*replies)[0]);
}

// The part of a stored result that concerns one account. Its record is that of the whole request.
receipt part_of(const budget_receipt& whole, const std::vector<budget>& budgets, const account_keys& keys) {
    receipt own = static_cast<const receipt&>(whole);
    std::size_t sources = 0;
    for (std::size_t i = 0; i < budgets.size(); ++i) {
        const auto& last = budgets[i].sources.back();
        sources += budgets[i].sources.size();
        if (last.keys.name != keys.name || last.period) continue;
        if (!whole.balances.empty() && budgets[i].sources.size() == 1) own.balance = whole.balances[i];
        if (!whole.amounts.empty()) own.amount = whole.amounts[sources - 1];
    }
    return own;
}

}  // namespace

outcome init(engine::context& ctx, const settings& settings, const change& change, bool if_missing,
             std::int64_t expires_at_ms) {
    call creating{.script = &scripts::init,
                  .action = "init",
                  .policy = if_missing ? engine::resend::recorded : engine::resend::never,
                  .ttl = std::max(min_creation_ttl, 2 * ctx.timeout()),
                  .replaces = true};
    if (if_missing) add_field(creating.options, "if_missing");
    if (expires_at_ms != 0) add_field(creating.options, "expires_at", digits(expires_at_ms).view());
    const request account = request_of(change.keys, change.amount, if_missing ? random_token() : "");
    const auto reply = co_await run_call(ctx, settings, account, creating);
    if (!reply) co_return reply.error();
    co_return decode_outcome(*reply, account.id);
}

outcome deposit(engine::context& ctx, const settings& settings, const change& change) {
    return change_by_script(ctx, settings, change, change.amount, "deposit");
}

outcome remove(engine::context& ctx, const settings& settings, const request& request) {
    const call removing{
        .script = &scripts::remove, .action = "delete", .policy = engine::resend::never, .replaces = true};
    const auto reply = co_await run_call(ctx, settings, request, removing);
    if (!reply) co_return reply.error();
    co_return decode_outcome(*reply);
}

engine::task<result<std::optional<amount>>> balance(engine::context& ctx, const settings& settings,
                                                    const account_keys& keys) {
    if (!settings.client->check) {  // usually, GET is enough
        auto sent = ctx.make_request(engine::resend::read, "GET", keys.balance);
        sent->batch.commands.add("EXISTS", keys.reservations(), foreign_keys(ctx, settings, keys));
        auto replies = co_await ctx.send(std::move(sent));
        if (!replies) co_return std::move(replies.error());
        auto found = decode_balance((*replies)[0], keys);
        if (!found) co_return found;
        const auto other_keys = wire::to_count((*replies)[1]);
        if (!other_keys) co_return other_keys.error();
        if (*other_keys == 0) co_return found;
    }
    const call reading{.script = &scripts::balance, .action = "balance", .policy = engine::resend::read};
    const request account = request_of(keys);
    const auto reply = co_await run_call(ctx, settings, account, reading);
    if (!reply) co_return reply.error();
    const auto receipt = decode_outcome(*reply);
    if (!receipt) co_return receipt.error();
    co_return receipt->balance;
}

engine::task<result<std::vector<history_entry>>> history(engine::context& ctx, const settings& settings,
                                                         const account_keys& keys) {
    std::vector<history_entry> entries;
    if (settings.history_limit == 0) co_return entries;
    auto reply = co_await read_history(ctx, settings, keys);
    if (!reply) co_return std::move(reply.error());
    if (reply->type != wire::reply::kind::array) co_return script_error(*reply);
    for (const auto& each : reply->items) {
        auto entry = decode_entry(each.text);
        if (!entry) {
            co_return error{errc::wrong_type,
                            "key '" + keys.history() + "' contains an entry that is not from redislock"};
        }
        entries.push_back(std::move(*entry));
    }
    co_return entries;
}

outcome recorded(engine::context& ctx, const settings& settings, const change& change) {
    const request account = request_of(change.keys, 0, change.idempotency_key);
    call reading{.script = &scripts::outcome, .action = "outcome", .policy = engine::resend::read};
    auto reply = co_await run_call(ctx, settings, account, reading);
    if (reply && !field(reply->text, "replayed").empty() && ctx.acks() > 0) {
        reading.policy = engine::resend::idempotent;  // this waits for replicas
        reply = co_await run_call(ctx, settings, account, reading);
    }
    if (!reply) co_return std::move(reply.error());
    const auto whole = decode_budgets(*reply, settings, account);
    if (!whole) co_return whole.error();
    co_return part_of(*whole, whole->budgets.empty() ? account.budgets : whole->budgets, change.keys);
}

}  // namespace redislock::accounts
