// The lua strategy for withdrawals: one script checks the balance, withdraws, and writes history and record.
#include "accounts/call.hpp"
#include "accounts/codec.hpp"
#include "accounts/strategies/strategies.hpp"

namespace redislock::accounts {

outcome change_by_script(engine::context& ctx, const settings& settings, const change& change, amount added,
                         std::string_view action, std::string_view lock_token) {
    const request account = request_of(change.keys, added, change.idempotency_key, settings.floor);
    call changing = change_call(settings, action, account.id);
    changing.lock_token = lock_token;
    const auto reply = co_await run_call(ctx, settings, account, changing);
    if (!reply) co_return reply.error();
    co_return decode_outcome(*reply, account.id);
}

outcome withdraw_lua(engine::context& ctx, const settings& settings, const change& change) {
    return change_by_script(ctx, settings, change, -change.amount, "lua");
}

withdraw_function function_of(strategy value) noexcept {
    switch (value) {
        case strategy::lock: return &withdraw_lock;
        case strategy::watch: return &withdraw_watch;
        case strategy::increx: return &withdraw_increx;
        case strategy::naive: return &withdraw_naive;
        case strategy::lua: break;
    }
    return &withdraw_lua;
}

}  // namespace redislock::accounts
