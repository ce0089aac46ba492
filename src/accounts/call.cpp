#include "accounts/call.hpp"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include "accounts/codec.hpp"
#include "accounts/fields.hpp"
#include "accounts/history.hpp"
#include "accounts/scripts.hpp"

namespace redislock::accounts {
namespace {

// Quotas have no entries.
bool has_entries(const request& request) {
    const auto has_account = [](const budget& named_budget) {
        return named_budget.is_tuple || !named_budget.sources.back().keys.is_quota();
    };
    return std::ranges::any_of(request.budgets, has_account);
}

const account_keys& first_account(const request& request) {
    return request.budgets.front().sources.front().keys;
}

// Quotas have no marks.
bool changes_mark(const request& request, const call& call) {
    return call.replaces && !first_account(request).is_quota();
}

std::vector<std::string> keys_of_call(const settings& settings, const request& request, const call& call) {
    std::vector<std::string> keys;
    keys.reserve(4 * request.budgets.size() + 4);
    for (const auto& budget : request.budgets) {
        for (const auto& account : budget.sources) {
            keys.push_back(account.keys.balance);
            keys.push_back(account.keys.history());
            keys.push_back(account.keys.reservations());
            const account_keys& records = account.period ? account.records : account.keys;
            if (!request.id.empty()) keys.push_back(record_key_of(records, call.action, request.id));
        }
    }
    const account_keys& first = first_account(request);
    keys.push_back(absent_key_of(first));
    const client_state& client = *settings.client;
    if (client.stream && has_entries(request)) keys.push_back(client.stream->key_for(first.balance));
    if (!call.lock_token.empty()) keys.push_back(first.lock());
    if (changes_mark(request, call)) keys.push_back(first.mark());
    return keys;
}

std::string options_of(const settings& settings, const request& request, const call& call) {
    std::string options = call.options;
    if (call.replaces)
        add_field(options, "replaces", first_account(request).has_pattern ? "string" : "anything");
    if (changes_mark(request, call)) add_field(options, "mark", settings.is_load_test ? "new" : "none");
    if (settings.allows_eviction) add_field(options, "evicts");
    if (settings.refusal_ttl > 0)
        add_field(options, "refusal_ttl", digits(settings.refusal_ttl / millisecond).view());
    if (settings.buyer) add_field(options, "buyer", encode_memo(*settings.buyer));
    if (!settings.client->stream || !has_entries(request)) return options;
    add_field(options, "stream");
    if (call.obeys_backlog) add_field(options, "backlog", digits(settings.backlog).view());
    return options;
}

}  // namespace

std::shared_ptr<const client_state> make_client_state(key_scheme scheme, bool change_stream,
                                                      bool is_cluster) {
    std::optional<stream_keys> stream;
    if (change_stream) stream.emplace(scheme.changes(), is_cluster);
    return std::make_shared<client_state>(client_state{std::move(scheme), std::move(stream)});
}

void add_call(engine::batch& batch, const settings& settings, const request& request, const call& call) {
    std::string amounts;
    std::string floors;
    for (const auto& budget : request.budgets) {
        add_item(amounts, budget.amount);
        for (const auto& account : budget.sources) add_item(floors, account.floor);
    }
    const std::string names = names_of(request.budgets);
    const std::string options = options_of(settings, request, call);
    const std::string memo = encode_memo(settings.memo);
    const std::string history_limit = history_argument(settings);
    const digits ttl(call.ttl / millisecond);
    const bool needs_ttl = !request.id.empty() || !call.lock_token.empty() || !options.empty();
    const std::array<std::string_view, 10> all{
        call.action, names,           amounts, floors, history_limit, request.id, needs_ttl ? ttl.view() : "",
        memo,        call.lock_token, options};
    batch.policy = call.policy;
    batch.shows_no_change = is_refusal;
    batch.evalsha(*call.script, keys_of_call(settings, request, call), without_empty_end(all));
}

engine::task<result<wire::reply>> run_call(engine::context& ctx, const settings& settings,
                                           const request& request, const call& call) {
    auto sent = ctx.make_request();
    add_call(sent->batch, settings, request, call);
    auto reply = co_await ctx.execute(std::move(sent));
    if (!reply) co_return with_accounts(std::move(reply.error()), request);
    co_return reply;
}

std::string record_key_of(const account_keys& keys, std::string_view action, std::string_view id) {
    return action == "add" ? keys.delivery(id) : keys.record(id);
}

bool is_refusal(const wire::reply& reply) {
    const auto found = parse_status(field(reply.text, "status"));
    return found == status::insufficient || found == status::missing || found == status::overflow ||
           found == status::retry_later || found == status::conflict || found == status::lock_lost;
}

call change_call(const settings& settings, std::string_view action, std::string_view idempotency_key) {
    return {.script = &scripts::change,
            .action = action,
            .policy = policy_of(idempotency_key),
            .ttl = settings.idempotency_ttl,
            .obeys_backlog = true};
}

}  // namespace redislock::accounts
