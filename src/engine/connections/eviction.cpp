#include "engine/connections/eviction.hpp"

#include <utility>

#include "wire/info.hpp"
#include "wire/server_error.hpp"

namespace redislock::engine {

void eviction_check::store(std::string warning, nanos now) {
    warning_ = std::move(warning);
    read_at_ = now;
    is_outdated = false;
}

request_ptr eviction_check::read_again(engine::loop& loop) {
    if (loop.now() - read_at_ < second) return {};
    read_at_ = loop.now();
    auto request = loop.requests().take();
    request->batch.policy = resend::read;
    request->batch.commands.add("INFO", "memory");
    request->delivery.abandoned = true;  // not sent again, because the next handshake reads the setting
    request->on_late_replies = [this, &loop](const pending_request& answered) {
        const wire::reply& reply = answered.replies.front();
        if (reply.is_text()) store(wire::eviction_warning(wire::parse_info(reply.text)), loop.now());
        else store(wire::is_forbidden(reply) ? "" : warning_, loop.now());
    };
    return request;
}

error eviction_check::refusal(const wire::options& server) const {
    return {errc::configuration,
            "nothing was changed on " + server.redacted() + ", because its " + warning_ +
                ". To accept double charges and lost locks, pass allow_eviction=True, or add "
                "allow_eviction=yes to the URL"};
}

}  // namespace redislock::engine
