#include "accounts/strategies/strategies.hpp"

#include "accounts/call.hpp"
#include "accounts/scripts.hpp"

namespace redislock::accounts {

// All steps of this strategy are in withdraw_lua.lua. change.lua has the same steps, and also records the
// buyer of an order and the entry of a change stream.
outcome withdraw_lua(engine::context& ctx, const settings& settings, const change& change) {
    call withdrawing = change_call(settings, "lua", change.idempotency_key);
    if (!change.keys.is_stock() && settings.client->stream.empty())
        withdrawing.script = &scripts::withdraw_lua;
    return change_by_script(ctx, settings, change, -change.amount, std::move(withdrawing));
}

withdraw_function function_of(strategy value) noexcept {
    switch (value) {
        case strategy::lock: return &withdraw_lock;
        case strategy::watch: return &withdraw_watch;
        case strategy::naive: return &withdraw_naive;
        case strategy::lua: break;
    }
    return &withdraw_lua;
}

}  // namespace redislock::accounts
