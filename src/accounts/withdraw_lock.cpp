// The lock strategy for withdrawals. protocols/under_lock.hpp runs it.
#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/withdraw.hpp"
#include "protocols/under_lock.hpp"

namespace redislock::accounts {
namespace {

class locked_withdrawal {
public:
    locked_withdrawal(const engine::context& ctx, const settings& settings, const change& change) noexcept
        : ctx_(ctx), settings_(settings), change_(change) {}

    void read(wire::commands& out) const {
        out.add("GET", change_.keys.balance);
        if (has_key()) out.add("GET", change_.keys.record(change_.idempotency_key));
    }
    // The script that commits checks the balance. A repeated request need not wait for the lock: the script
    // returns its stored result.
    std::optional<result<receipt>> on_read(const engine::batch_replies& replies, std::size_t first) const {
        if (!has_key() || replies[first + 1].is_nil()) return std::nullopt;
        if (replies[first + 1].is_failure()) return wire::to_error(replies[first + 1]);
        return receipt{.status = status::lock_busy, .balance = {}, .replayed = true};
    }
    void commit(engine::batch& out, std::string_view token) const {
        call committing = change_call(settings_, "lock", change_.idempotency_key);
        committing.lock_token = token;
        add_call(ctx_, out, settings_,
                 request_of(change_.keys, -change_.amount, change_.idempotency_key, settings_.floor),
                 committing);
    }
    result<receipt> on_commit(const wire::reply& reply) const {
        return decode_outcome(reply, change_.idempotency_key);
    }
    static receipt busy() { return receipt{status::lock_busy, {}}; }

private:
    bool has_key() const noexcept { return !change_.idempotency_key.empty(); }

    const engine::context& ctx_;
    const settings& settings_;
    const change& change_;
};

}  // namespace

outcome withdraw_lock(engine::context& ctx, const settings& settings, const change& change) {
    const std::string lock = change.keys.lock();
    for (;;) {
        auto ended = co_await protocols::under_lock<receipt>(
            ctx, {lock, settings.lock_wait, settings.lock_lease}, locked_withdrawal(ctx, settings, change));
        if (ended && ended->status == status::lock_busy && ended->replayed)
            co_return co_await change_by_script(ctx, settings, change, -change.amount, "lock");
        // If the connection was lost during the commit, the next attempt finds out whether it was applied.
        const bool repeat =
            ctx.in_doubt && !change.idempotency_key.empty() && ended && ended->status == status::lock_lost;
        if (!repeat) co_return ended;
    }
}

}  // namespace redislock::accounts
