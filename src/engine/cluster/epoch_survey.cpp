#include "engine/cluster/epoch_survey.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {

void epoch_survey::ask(const std::vector<server_backend*>& sentinels, std::string_view service) {
    give_up();
    for (server_backend* sentinel : sentinels) {
        request_ptr request = loop_.requests().take();
        wire::add_service_query(request->batch.commands, service);
        request->batch.policy = resend::read;
        request->listener = this;
        open_.push_back({.sentinel = sentinel, .request = request});
        sentinel->shared().send(std::move(request));
    }
    loop_.timers().arm(*this, loop_.now() + second);
}

void epoch_survey::on_complete(pending_request& request) {
    const auto found =
        std::ranges::find(open_, &request, [](const question& open) { return open.request.get(); });
    const question answered = std::move(*found);
    open_.erase(found);
    if (request.failure) return;
    auto service = wire::parse_service(request.replies);
    if (!service || !*service) return;
    on_answer_({.source = answered.sentinel, .service = std::move(**service)}, request.delivery.sent_at);
}

void epoch_survey::give_up() {
    const auto given_up = std::exchange(open_, {});
    for (const auto& [sentinel, request] : given_up) sentinel->shared().abandon(*request, false);
}

}  // namespace redislock::engine
