#include "relay/call.hpp"

#include <utility>

#include "relay/scripts.hpp"
#include "wire/server_error.hpp"

namespace redislock::relay {

engine::task<result<std::string>> call(engine::context& ctx, const std::vector<std::string>& keys,
                                       const std::string& request) {
    auto reply = co_await ctx.execute_script(engine::resend::idempotent, scripts::relay, keys, request);
    if (!reply) co_return std::move(reply.error());
    if (!reply->is_text()) co_return wire::unexpected_reply(*reply);
    co_return std::move(reply->text);
}

}  // namespace redislock::relay
