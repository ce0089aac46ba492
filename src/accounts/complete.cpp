#include "accounts/complete.hpp"

#include <algorithm>

#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

// The pause between two questions whether an entry was copied. It grows slowly, because it delays the answer.
constexpr nanos first_pause = 1 * millisecond;
constexpr nanos longest_pause = 20 * millisecond;
nanos next_pause(nanos pause) noexcept { return std::min(pause + pause / 4, longest_pause); }

// `copied` is "TOKEN:EPOCH-NUMBER", the guard "open:TOKEN:REPLID", and the entry's id "EPOCH-NUMBER".
bool contains_entry(std::string_view copied, const stream_entry& entry) {
    std::string_view guard = entry.guard;
    std::string_view id = entry.id;
    take_until(':', guard);
    if (take_until(':', copied) != take_until(':', guard)) return false;
    return take_until('-', copied) == take_until('-', id) &&
           parse_canonical(copied).value_or(0) >= parse_canonical(id).value_or(max_amount);
}

// Results that do not show whether an earlier attempt was applied.
bool is_uncertain(status value) noexcept {
    return value == status::lock_busy || value == status::conflict || value == status::lock_lost;
}

bool is_certain(errc code) noexcept {
    return code == errc::idempotency_mismatch || code == errc::corrupt_balance || code == errc::wrong_type ||
           is_unknown_outcome(code);
}

}  // namespace

std::optional<error> find_doubt(const engine::context& ctx, const error& failure) {
    if (!ctx.in_doubt || is_certain(failure.code)) return std::nullopt;
    return error{errc::outcome_unknown,
                 "the reply to an earlier attempt was lost, and the next attempt failed (" + failure.message +
                     "): the change may or may not have been applied"};
}

std::optional<error> find_doubt(const engine::context& ctx, const receipt& receipt) {
    // No record would keep the earlier attempt of a refused order or refund from succeeding.
    const bool may_succeed = receipt.is_unstored_refusal && ctx.may_arrive_late();
    if (!may_succeed && (!ctx.in_doubt || !is_uncertain(receipt.status))) return std::nullopt;
    const char* advice =
        may_succeed
            ? ": the earlier attempt may still arrive and succeed, even after another refusal; ask outcome() "
              "later, and allow CLIENT KILL to prevent this"
            : ": the change may or may not have been applied; try again with the same idempotency key";
    return error{errc::outcome_unknown,
                 "the reply to an earlier attempt was lost, and the next attempt returned " +
                     std::string(to_string(receipt.status)) + advice};
}

engine::task<result<bool>> wait_until_copied(engine::context& ctx, const settings& settings,
                                             const stream_entry& entry) {
    for (nanos pause = first_pause;; pause = next_pause(pause)) {
        auto slept = co_await ctx.sleep(pause);
        if (!slept) co_return std::move(slept.error());
        auto reply = co_await ctx.execute(engine::resend::read, "HMGET", settings.client->recovery_key,
                                          "guard", "copied");
        if (!reply) co_return std::move(reply.error());
        if (reply->items.size() != 2) co_return wire::unexpected_reply(*reply);
        if (reply->items.front().text != entry.guard) co_return false;
        if (contains_entry(reply->items.back().text, entry)) co_return true;
    }
}

error not_in_database(std::string reason) {
    constexpr std::string_view unchanged = "; nothing was applied";  // true only of the last attempt
    if (reason.ends_with(unchanged)) reason.resize(reason.size() - unchanged.size());
    return {
        errc::not_replicated,
        "the server may have applied the request, but the database has not acknowledged it (" + reason +
            "); repeat the call with the same idempotency_key, or else check the balance and the history"};
}

}  // namespace redislock::accounts
