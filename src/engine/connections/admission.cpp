#include "engine/connections/admission.hpp"

#include <atomic>
#include <utility>

namespace redislock::engine {
namespace {

constinit std::atomic<server_guard> current_guard = nullptr;

// The client's URL counts, not the address of a node that the client has discovered.
std::optional<error> find_protection(const pending_request& request, const endpoint& server) {
    const server_guard guard = current_guard.load(std::memory_order_acquire);
    if (guard == nullptr || !request.begins_or_removes()) return std::nullopt;
    return guard(server.router == nullptr ? server.settings : server.router->client_settings());
}

admission check_eviction(const pending_request& request, connection& target, endpoint& server,
                         engine::loop& loop) {
    request_ptr& reading = target.admission.eviction_reading;
    const auto is_reading = [&] { return reading && reading->delivery.in_flight; };
    if (server.eviction.needs_reading(request, loop.now()) && !is_reading()) {
        reading = server.eviction.make_reading(loop, server.settings);
        target.enqueue(reading, loop.now());
    }
    if (server.eviction.allows_changes()) return {};
    if (is_reading()) return {admission::verdict::wait};
    return {admission::verdict::refuse, server.eviction.refusal(server.settings)};
}

}  // namespace

void set_server_guard(server_guard guard) noexcept { current_guard = guard; }

admission admit(const pending_request& request, connection& target, endpoint& server, engine::loop& loop) {
    if (request.options.about_cluster) return {};
    if (auto refusal = find_protection(request, server))
        return {admission::verdict::refuse, std::move(refusal)};
    if (!target.admission.node.check(server, target.node_id())) {
        return {admission::verdict::untrusted_node,
                error{errc::connection_lost, server.router->on_untrusted(server)}};
    }
    const bool checks_eviction = server.settings.checks_eviction && !server.settings.allow_eviction;
    if (checks_eviction && request.present_intent() == intent::begin) {
        admission checked = check_eviction(request, target, server, loop);
        if (checked.verdict != admission::verdict::write) return checked;
    }
    // The overdue guest is the renewal of a lock, and may have been written while the network was cut. Then
    // TCP sends nothing for many seconds, and a change behind the renewal would end with an unknown outcome.
    if (request.batch.policy == resend::never && target.has_overdue_guest()) {
        target.replace_if_lost();
        return {admission::verdict::wait};
    }
    return {};
}

}  // namespace redislock::engine
