#include "accounts/strategies/support/account_lock.hpp"

#include <array>
#include <concepts>
#include <utility>

#include "accounts/scripts.hpp"
#include "accounts/short_path.hpp"
#include "types/random.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// Commands as arguments of commit_under_lock.lua: for each, the number of its words, and then the words.
struct script_writes {
    script_writes() { words.reserve(usual_size); }

    void add(const auto&... command) {
        add_word(sizeof...(command));
        (add_word(command), ...);
    }
    void add_word(std::string_view text) { words.emplace_back(text); }
    void add_word(std::integral auto number) { words.push_back(std::to_string(number)); }

    static constexpr std::size_t usual_size = 14;  // DECRBY, LPUSH and SET
    std::vector<std::string> words;
};

}  // namespace

account_lock::account_lock(engine::context& ctx, const settings& settings, const change& change)
    : key(change.keys.lock()),
      token(random_token()),
      ctx_(ctx),
      change_(change),
      guard_(ctx, settings.lock_lease, unlock{*this}) {}

void account_lock::unlock::operator()(engine::batch& batch) const {
    batch.policy = engine::resend::idempotent;
    batch.evalsha(scripts::unlock, std::array<std::string_view, 1>{lock.key}, lock.token);
}

engine::task<result<account_lock::attempt>> account_lock::send_with_reads(engine::request_ptr request,
                                                                          const withdrawal& withdrawal) {
    constexpr std::size_t holder = 1;  // the indexes of the replies
    constexpr std::size_t stored_result = 2;
    const bool has_id = withdrawal.has_idempotency_key();
    // After a lost connection, the request is sent again. Then SET fails even if the first one has acquired
    // the lock.
    request->batch.commands.add("GET", key);
    if (has_id) request->batch.commands.add("EXISTS", change_.keys.record(change_.idempotency_key));
    withdrawal.add_reads(request->batch.commands);
    request->options.needs_acks = false;  // the change must be replicated, but not the lock
    guard_.arm(request);                  // from now on we may hold the lock, even if the reply is lost
    auto replies = co_await ctx_.send(request);
    if (!replies) {
        if (request->delivery.sent_on == 0) guard_.disarm();  // a release would only fail to connect, too
        co_return std::move(replies.error());
    }
    // A repetition needs no lock, so it does not matter if a full server has refused the SET.
    const bool is_repetition = has_id && (*replies)[stored_result].integer > 0;
    for (std::size_t i = is_repetition ? holder : 0; i <= (has_id ? stored_result : holder); ++i) {
        if ((*replies)[i].is_failure()) co_return wire::to_error((*replies)[i]);
    }
    is_acquired_ = (*replies)[holder].text == token;
    if (!is_acquired_) guard_.disarm();
    co_return attempt{is_repetition, std::move(*replies)};
}

engine::task<result<bool>> account_lock::commit(const withdrawal& withdrawal, const decision& decision) {
    std::vector<std::string_view> keys;
    keys.reserve(3 + withdrawal.unusual_keys().size());
    keys.assign({withdrawal.keys().balance, withdrawal.history_key(), key});
    keys.insert(keys.end(), withdrawal.unusual_keys().begin(), withdrawal.unusual_keys().end());
    script_writes writes;
    withdrawal.add_writes(writes, decision);
    auto request = ctx_.make_request();
    request->batch.policy = withdrawal.resend_policy();
    request->batch.shows_no_change = asks_ledger;
    request->batch.evalsha(scripts::commit_under_lock, keys, token, decision.balance_read, writes.words);
    const auto reply = co_await send_short_path(ctx_, std::move(request), withdrawal.keys());
    if (!reply) co_return reply.error();
    if (asks_ledger(*reply)) co_return false;
    if (reply->text != "ok") co_return wire::unexpected_reply(*reply);
    guard_.disarm();
    co_return true;
}

outcome account_lock::ask_ledger(const withdrawal& withdrawal) {
    const std::string_view held_token = is_acquired_ ? std::string_view(token) : std::string_view();
    auto ended = co_await withdrawal.ask_ledger(ctx_, held_token);
    if (ended) guard_.disarm();  // the ledger has released the lock, or it was lost before
    co_return ended;
}

outcome account_lock::release(receipt refusal) {
    auto request = ctx_.make_request();
    unlock{*this}(request->batch);
    const auto reply = co_await ctx_.execute(std::move(request));
    if (reply) guard_.disarm();
    co_return refusal;
}

}  // namespace redislock::accounts
