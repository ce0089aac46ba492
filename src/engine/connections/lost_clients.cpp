#include "engine/connections/lost_clients.hpp"

namespace redislock::engine {
namespace {

constexpr std::size_t max_lost_clients = 64;  // older ones are not killed

}  // namespace

void lost_clients::add(const wire::lost_client& client, engine::loop& loop) {
    if (client.id == 0) {
        ++loop.unkilled_connections;
        return;
    }
    clients_.push_back(client);
    ++ever_added_;
    if (clients_.size() <= max_lost_clients) return;
    clients_.erase(clients_.begin());
    ++loop.unkilled_connections;
}

void lost_clients::forget(const std::vector<wire::lost_client>& killed) {
    for (const auto& client : killed) std::erase(clients_, client);
}

request_ptr lost_clients::make_kill_request(engine::loop& loop) {
    auto kills = loop.requests().take();
    kills->batch.policy = resend::read;
    kills->delivery.abandoned = true;  // not sent again, because the next handshake kills them
    for (const auto& client : clients_) wire::add_kill(kills->batch.commands, client);
    kills->on_late_replies = [this, killed = clients_](const pending_request&) { forget(killed); };
    ++loop.unkilled_connections;  // the replies are not checked
    return kills;
}

}  // namespace redislock::engine
