#include "accounts/short_path.hpp"

#include <array>
#include <string>
#include <utility>
#include <vector>

#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/history.hpp"
#include "accounts/scripts.hpp"

namespace redislock::accounts {
namespace {

std::vector<std::string> keys_of_short_path(const settings& settings, const change& change,
                                            std::string_view action) {
    const account_keys& account = change.keys;
    const std::string& id = change.idempotency_key;
    const auto& stream = settings.client->stream;
    std::vector<std::string> keys;
    keys.reserve(6);
    keys.push_back(account.balance);
    keys.push_back(account.history());
    keys.push_back(account.reservations());
    keys.push_back(id.empty() ? absent_key_of(account) : record_key_of(account, action, id));
    if (stream) keys.push_back(stream->key_for(account.balance));
    if (!id.empty()) keys.push_back(absent_key_of(account));
    return keys;
}

}  // namespace

void add_short_path(engine::batch& batch, const settings& settings, const change& change, amount added,
                    std::string_view action) {
    const std::string& id = change.idempotency_key;
    const std::string account = identity_of(change.keys);
    const digits signed_amount(added);
    const digits floor(settings.floor);
    const std::string history_limit = history_argument(settings);
    const digits result_ttl(settings.idempotency_ttl / millisecond);
    const digits backlog(settings.backlog);
    const std::string memo = encode_memo(settings.memo);
    const std::string buyer = encode_memo(settings.buyer.value_or(""));
    const std::array<std::string_view, 10> arguments{action,
                                                     account,
                                                     signed_amount.view(),
                                                     floor.view(),
                                                     history_limit,
                                                     id,
                                                     id.empty() ? "" : result_ttl.view(),
                                                     settings.client->stream ? backlog.view() : "",
                                                     memo,
                                                     buyer};
    batch.policy = policy_of(id);
    batch.shows_no_change = [](const wire::reply& reply) { return asks_ledger(reply) || is_refusal(reply); };
    batch.evalsha(scripts::withdraw_lua, keys_of_short_path(settings, change, action),
                  without_empty_end(arguments));
}

engine::task<result<wire::reply>> send_short_path(engine::context& ctx, engine::request_ptr call,
                                                  const account_keys& keys) {
    auto reply = co_await ctx.execute(call);
    if (reply) co_return reply;
    // `not_replicated` says that the master has decided. If the script asks for the ledger, it has not.
    const bool is_answered = reply.error().code == errc::not_replicated && !call->replies.empty();
    if (is_answered && asks_ledger(call->replies.front())) co_return std::move(call->replies.front());
    co_return with_accounts(std::move(reply.error()), request_of(keys));
}

}  // namespace redislock::accounts
