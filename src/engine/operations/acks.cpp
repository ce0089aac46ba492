#include "engine/operations/acks.hpp"

#include <algorithm>
#include <format>
#include <string>

#include "types/keys.hpp"

namespace redislock::engine {
namespace {

// A full server refuses SET, except in a script that has already called a command that writes. DEL is such a
// command. The script calls DEL only after SET was refused, because a script cannot set a deleted key while
// its slot moves.
constexpr std::string_view write_script =
    "local reply = redis.pcall('SET', KEYS[1], '1', 'PX', '1000') "
    "if not reply.err then return reply end "
    "redis.call('DEL', KEYS[1]) "
    "return redis.call('SET', KEYS[1], '1', 'PX', '1000')";

error not_replicated(const std::string& reason) {
    return {errc::not_replicated,
            "the master has applied or refused the change, but " + reason +
                "; repeat the call only if it has an idempotency_key or a request id: a repetition with the "
                "same one gives the result",
            reason};
}

}  // namespace

void add_wait(pending_request& request, std::string_view key, std::uint32_t acks, nanos timeout) {
    request.options.stays_on_server = true;
    request.options.may_take = std::max(timeout, millisecond);  // WAIT with 0 would wait forever
    request.batch.policy = resend::read;
    if (!key.empty()) request.batch.commands.add("EVAL", write_script, 1, side_key(key, "replicated"));
    request.batch.commands.add("WAIT", acks, request.options.may_take / millisecond);
}

result<done> check_acks(const wire::reply& first, const wire::reply& last, std::uint32_t acks) {
    for (const auto* reply : {&first, &last}) {
        if (reply->is_failure()) return not_replicated("did not wait for replicas: " + reply->text);
    }
    const std::int64_t confirmed = last.integer;
    if (confirmed >= acks) return done{};
    return not_replicated(
        std::format("only {} of {} replicas have acknowledged it in time", confirmed, acks));
}

}  // namespace redislock::engine
