#include "accounts/budgets.hpp"

#include <algorithm>
#include <cstdlib>
#include <unordered_set>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/fields.hpp"
#include "accounts/scripts.hpp"
#include "engine/operations/undo_guard.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// Reads two items of a page of list.lua. The member is 'AMOUNT ID' or 'AMOUNT@LAST ID'.
std::optional<open_reservation> decode_open_reservation(std::string_view member,
                                                        std::string_view milliseconds) {
    std::string_view amount = take_until(' ', member);
    const auto reserved = parse_canonical(take_until('@', amount));
    const auto duration = parse_canonical(milliseconds);
    if (!reserved || !duration || *duration > never / millisecond) return {};
    return open_reservation{std::string(member), *reserved, *duration * millisecond};
}

// The record of a reservation must outlive the reservation.
call reservation_call(const engine::script& script, const settings& settings, const request& request) {
    call made{.script = &script,
              .action = script.name,
              .ttl = std::max(settings.idempotency_ttl, 2 * request.hold + 60 * second)};
    if (request.hold > 0) add_field(made.options, "hold", digits(request.hold / millisecond).view());
    if (!request.token.empty()) add_field(made.options, "token", request.token);
    return made;
}

// If a script needs other accounts than those that it got, returns the request with these accounts.
std::optional<request> find_stored_request(const wire::reply& reply, const settings& settings,
                                           const request& asked) {
    if (field(reply.text, "status") != "other_budgets") return std::nullopt;
    const auto names = field(reply.text, "budgets");
    auto budgets = parse_budgets(settings.client->scheme, names, field(reply.text, "floors"));
    // If a damaged record spells the names differently, the script would ask for them again and again.
    if (!budgets || names_of(*budgets) != names) return std::nullopt;
    return request{std::move(*budgets), asked.id, asked.token, asked.hold};
}

bool contains(const std::vector<budget>& budgets, const std::string& identity) {
    return std::ranges::any_of(budgets,
                               [&](const budget& candidate) { return identity_of(candidate) == identity; });
}

// If the caller gives up before it has the reply, cancels what may be reserved.
engine::task<result<wire::reply>> reserve_once(engine::context& ctx, const settings& settings,
                                               const request& request) {
    engine::undo_guard guard(ctx, request.hold, [&](engine::batch& batch) {
        add_call(batch, settings, request, reservation_call(scripts::cancel, settings, request));
        batch.policy = engine::resend::idempotent;
    });
    call reserving = reservation_call(scripts::reserve, settings, request);
    reserving.obeys_backlog = true;
    auto sent = ctx.make_request();
    add_call(sent->batch, settings, request, reserving);
    if (!request.token.empty()) guard.arm(sent);  // otherwise, this call reserves nothing
    auto reply = co_await ctx.execute(sent);
    if (reply || reply.error().code == errc::partly_applied || sent->delivery.sent_on == 0) guard.disarm();
    if (!reply) co_return with_accounts(std::move(reply.error()), request);
    co_return reply;
}

// If the caller has named the request by its dict, the script compares the amounts.
void add_requested(std::string& options, const request& request) {
    std::string requested;
    for (const auto& requested_budget : request.budgets) {
        if (requested_budget.amount) add_item(requested, std::abs(*requested_budget.amount));
    }
    if (!requested.empty()) add_field(options, "requested", requested);
}

// The options that confirm.lua and refund.lua share.
void add_charge_options(std::string& options, const request& request, const charges& charges) {
    if (charges.is_one_number) add_field(options, "same");
    if (charges.floor) add_field(options, "floor", digits(*charges.floor).view());
    add_requested(options, request);
}

// Calls a script that needs all budgets of a stored request. If the caller has not named them all, the script
// names them, and is called again.
budget_outcome call_stored(engine::context& ctx, const settings& settings, request current, call planned,
                           const charges* charges = nullptr) {
    if (charges != nullptr) add_charge_options(planned.options, current, *charges);
    for (bool is_stored = false;; is_stored = true) {
        call calling = planned;
        result<done> checked = done{};
        if (charges != nullptr) checked = set_charges(current.budgets, *charges);
        if (!checked && is_stored) co_return checked.error();
        // A charge is for a budget that the caller has not named. First find out whether the request has it.
        if (!checked) calling.script = &scripts::outcome;
        const auto reply = co_await run_call(ctx, settings, current, calling);
        if (!reply) co_return reply.error();
        if (auto stored = find_stored_request(*reply, settings, current)) {
            for (const auto& named : current.budgets) {
                if (!contains(stored->budgets, identity_of(named))) co_return mismatch_error(current.id);
            }
            current = std::move(*stored);
            continue;
        }
        auto receipt = decode_budgets(*reply, settings, current);
        if (!checked && receipt && receipt->replayed) co_return checked.error();
        if (receipt && is_stored) receipt->budgets = std::move(current.budgets);
        co_return receipt;
    }
}

budget_outcome run_quota(engine::context& ctx, const settings& settings, const request& request,
                         bool only_peeks) {
    call counting{.script = &scripts::quota,
                  .action = "quota",
                  .policy = only_peeks ? engine::resend::read : engine::resend::recorded,
                  .ttl = settings.idempotency_ttl};
    if (only_peeks) add_field(counting.options, "peek");
    const auto reply = co_await run_call(ctx, settings, request, counting);
    if (!reply) co_return reply.error();
    auto receipt = decode_budgets(*reply, settings, request);
    if (receipt && (receipt->server_ms == 0 || !parse_canonical(field(reply->text, "used"))))
        co_return wire::unexpected_reply(*reply);
    co_return receipt;
}

}  // namespace

result<done> check_names(const std::vector<budget>& budgets, const charges& charges) {
    for (const auto& [name, amount] : charges.by_budget) {
        if (contains(budgets, name)) continue;
        return {errc::invalid_argument, "amount names the budget '" + decode_name(name).value_or(name) +
                                            "', which is not a part of this request; nothing was changed"};
    }
    return done{};
}

result<done> set_charges(std::vector<budget>& budgets, const charges& charges) {
    const auto find_charge = [&](const budget& budget) -> std::optional<amount> {
        for (const auto& [name, amount] : charges.by_budget) {
            if (name == identity_of(budget)) return amount;
        }
        return std::nullopt;
    };
    for (auto& charged_budget : budgets) {
        const account_keys& keys = charged_budget.sources.back().keys;
        charged_budget.amount = find_charge(charged_budget);
        for (const auto& other : budgets) {
            const account_keys& stock = other.sources.back().keys;
            if (!charged_budget.amount && keys.is_limit() && stock.is_stock() && stock.name == keys.name)
                charged_budget.amount = find_charge(other);
        }
        if (!charged_budget.amount) charged_budget.amount = charges.others;
    }
    return check_names(budgets, charges);
}

engine::begins<budget_receipt> reserve(engine::context& ctx, const settings& settings,
                                       const request& request) {
    for (;;) {
        auto reply = co_await reserve_once(ctx, settings, request);
        if (!reply) co_return std::move(reply.error());
        auto stored = find_stored_request(*reply, settings, request);
        if (!stored || stored->budgets.size() != request.budgets.size())
            co_return decode_budgets(*reply, settings, request);
        // The id is reserved, but a tuple or a period has changed since. The first result is returned if the
        // reservation is still open.
        stored->token.clear();
        for (std::size_t i = 0; i < stored->budgets.size(); ++i)  // in the same order
            stored->budgets[i].amount = request.budgets[i].amount;
        const auto repeated = co_await reserve_once(ctx, settings, *stored);
        if (!repeated) co_return repeated.error();
        const auto status = field(repeated->text, "status");
        if (status != "ended" && status != "other_budgets")
            co_return decode_budgets(*repeated, settings, request);
    }
}

engine::finishes<budget_receipt> confirm(engine::context& ctx, const settings& settings,
                                         const request& request, const charges& charges) {
    ctx.keeps_waiting = true;
    return call_stored(ctx, settings, request, reservation_call(scripts::confirm, settings, request),
                       &charges);
}

engine::removes<budget_receipt> refund(engine::context& ctx, const settings& settings, const request& request,
                                       const charges& refunds, const std::string& key) {
    call refunding{.script = &scripts::refund, .action = "refund", .ttl = settings.idempotency_ttl};
    add_field(refunding.options, "key", encode_name(key, " /;"));
    return call_stored(ctx, settings, request, std::move(refunding), &refunds);
}

engine::finishes<budget_receipt> cancel(engine::context& ctx, const settings& settings,
                                        const request& request, const std::string& own_token) {
    ctx.keeps_waiting = true;
    call cancelling = reservation_call(scripts::cancel, settings, request);
    if (!own_token.empty()) add_field(cancelling.options, "own_token", own_token);
    if (request.token.empty()) add_requested(cancelling.options, request);  // a token names it exactly
    return call_stored(ctx, settings, request, std::move(cancelling));
}

engine::finishes<budget_receipt> extend(engine::context& ctx, const settings& settings,
                                        const request& request) {
    ctx.keeps_waiting = true;
    return call_stored(ctx, settings, request, reservation_call(scripts::extend, settings, request));
}

engine::reads<budget_receipt> find(engine::context& ctx, const settings& settings, const request& request) {
    call reading{.script = &scripts::outcome, .action = "outcome", .policy = engine::resend::read};
    auto found = co_await call_stored(ctx, settings, request, reading);
    reading.policy = engine::resend::idempotent;  // this waits for replicas
    if (found && found->replayed && ctx.acks() > 0)
        found = co_await call_stored(ctx, settings, request, reading);
    co_return found;
}

engine::begins<budget_receipt> move(engine::context& ctx, const settings& settings, const request& request) {
    const call moving = change_call(settings, "move", request.id);
    const auto reply = co_await run_call(ctx, settings, request, moving);
    if (!reply) co_return reply.error();
    co_return decode_budgets(*reply, settings, request);
}

engine::reads<reservation_list> open_reservations(engine::context& ctx, const settings& settings,
                                                  const account_keys& keys) {
    call listing{.script = &scripts::list, .action = "reservations", .policy = engine::resend::read};
    const request account = request_of(keys);
    reservation_list list;
    std::unordered_set<std::string> members;  // a reservation that is extended meanwhile is on two pages
    do {
        const auto page = co_await run_call(ctx, settings, account, listing);
        if (!page) co_return page.error();
        const auto& items = page->items;
        if (page->type != wire::reply::kind::array || items.size() % 2 == 0) co_return script_error(*page);
        const std::string& fields = items.back().text;
        const auto balance = parse_balance(field(fields, "balances"));
        if (field(fields, "status") != (balance ? "ok" : "missing")) co_return wire::unexpected_reply(*page);
        const bool is_first_page = listing.options.empty();
        if (is_first_page) list.balance = balance;
        for (std::size_t i = 0; i + 1 < items.size(); i += 2) {
            auto found = decode_open_reservation(items[i].text, items[i + 1].text);
            if (!found) co_return wrong_type_error(keys.reservations());
            if (members.insert(items[i].text).second) list.reservations.push_back(std::move(*found));
        }
        const bool has_next_page = items.size() > 1 && !field(fields, "score").empty();
        listing.options = has_next_page ? fields : "";
    } while (!listing.options.empty());
    co_return list;
}

engine::begins<budget_receipt> use_quota(engine::context& ctx, const settings& settings,
                                         const request& request) {
    return run_quota(ctx, settings, request, /*only_peeks=*/false);
}

engine::reads<budget_receipt> peek_quota(engine::context& ctx, const settings& settings,
                                         const request& request) {
    return run_quota(ctx, settings, request, /*only_peeks=*/true);
}

}  // namespace redislock::accounts
