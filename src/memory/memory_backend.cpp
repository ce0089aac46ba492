#include "memory/memory_backend.hpp"

#include <algorithm>
#include <utility>

#include "memory/memory_subscription.hpp"

namespace redislock::memory {

memory_channel::memory_channel(engine::loop& loop, std::shared_ptr<server> server, const std::string& name)
    : loop_(loop), session_(std::move(server)), name_(name) {}

memory_channel::~memory_channel() { loop_.forget(*this); }

void memory_channel::send(engine::request_ptr request) {
    pending_.push_back(std::move(request));
    loop_.mark_dirty(*this);
}

// Pending requests have not been sent, so they can be removed.
void memory_channel::abandon(engine::pending_request& request, bool /*timed_out*/) {
    request.listener = nullptr;
    std::erase_if(pending_, [&](const engine::request_ptr& pending) { return pending.get() == &request; });
}

void memory_channel::flush() {
    running_.clear();  // after an exception, it has requests that must not run again
    running_.swap(pending_);
    {
        locked_server server(session_.server());
        for (auto& request : running_) run(server, *request);
    }
    for (auto& request : running_) {
        if (!request->is_unfinished()) {
            request->finish();
            continue;
        }
        request->replies.clear();
        send(std::move(request));
    }
    running_.clear();
}

void memory_channel::run(locked_server& server, engine::pending_request& request) {
    request.delivery.sent_on = 1;  // any id: this channel never loses its session
    server.execute(session_, request.batch.commands.bytes(), request.replies);
    if (request.batch.fallback == nullptr) return;
    const bool unknown_script = std::ranges::any_of(
        request.replies, [](const wire::reply& reply) { return reply.failed_with("NOSCRIPT"); });
    if (!unknown_script) return;
    loop_.log(engine::log_level::debug, "the server did not know script '" +
                                            std::string(request.batch.fallback->name) +
                                            "': sending it whole");
    request.replies.clear();
    request.batch.use_eval();
    server.execute(session_, request.batch.commands.bytes(), request.replies);
}

std::unique_ptr<engine::backend> memory_backend::make(engine::loop& loop, std::shared_ptr<server> server,
                                                      const wire::options& options) {
    return std::unique_ptr<engine::backend>(new memory_backend(loop, std::move(server), options));
}

memory_backend::memory_backend(engine::loop& loop, std::shared_ptr<server> server,
                               const wire::options& options)
    : loop_(loop),
      server_(std::move(server)),
      name_(options.redacted()),
      max_exclusive_(options.max_connections),
      max_contenders_(options.max_contenders),
      shared_(loop_, server_, name_) {}

std::unique_ptr<engine::channel> memory_backend::make_exclusive(std::string_view /*key*/) {
    return std::make_unique<memory_channel>(loop_, server_, name_);
}

std::unique_ptr<engine::subscription> memory_backend::subscribe(std::string channel,
                                                                engine::subscriber& subscriber) {
    return std::make_unique<memory_subscription>(loop_, server_, std::move(channel), subscriber);
}

}  // namespace redislock::memory
