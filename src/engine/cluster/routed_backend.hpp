// The backend for several servers: a cluster, or a master behind Sentinels. It knows which server has which
// hash slot, and passes each request on to the `server_backend` of the right one.
//
// A server refuses a request for a slot that it does not have, and names the right server. It applies
// nothing, so it is always safe to send the request again.
// https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/#redirection-and-resharding
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "engine/cluster/discovery.hpp"
#include "engine/cluster/failovers.hpp"
#include "engine/cluster/node_list.hpp"
#include "engine/cluster/sentinel_list.hpp"
#include "engine/connections/server_backend.hpp"
#include "engine/operations/channel.hpp"
#include "engine/operations/router.hpp"
#include "types/hash_slot.hpp"

namespace redislock::engine {

class routed_backend final : public backend,
                             private channel,
                             private router,
                             private discovery_listener,
                             private subscriber,
                             private timer {
public:
    /// Fails if TLS is required but cannot be set up. Does not connect.
    static result<std::unique_ptr<backend>> make(
        engine::loop& loop, wire::options settings,
        std::shared_ptr<engine::outage> outage = std::make_shared<engine::outage>());

    channel& shared() override { return *this; }
    const backend* server_of(std::string_view key) override;
    std::vector<backend*> masters() override;
    std::vector<backend*> replicas() override;
    bool has_slots() const noexcept override { return !slots_.empty(); }
    std::uint32_t failovers() const noexcept override { return failovers_; }
    std::unique_ptr<channel> make_exclusive(std::string_view key) override;
    std::unique_ptr<subscription> subscribe(std::string topic, engine::subscriber& receiver) override;
    std::uint32_t max_exclusive() const noexcept override { return common_.settings.max_connections; }
    std::uint32_t default_acks() const noexcept override { return common_.settings.acks; }
    nanos acks_timeout() const noexcept override { return common_.settings.acks_timeout; }
    std::string name() const override { return common_.settings.redacted(); }
    const wire::options* settings() const noexcept override { return &common_.settings; }

    /// Only for a cluster, see `discovery::read_topology`.
    std::shared_ptr<const topology_reading> read_topology() { return discovery_.read_topology(); }

private:
    struct delayed_request {
        nanos at;
        request_ptr request;
    };

    routed_backend(engine::loop& loop, endpoint common);

    // channel
    void send(request_ptr request) override;
    void send_after(request_ptr request, const pending_request& earlier) override;
    void abandon(pending_request& request, bool timed_out) override;
    bool reusable() const noexcept override { return true; }
    std::string condition(const pending_request& request) const override;
    std::string_view connect_failure(const pending_request& request) override;
    // router
    void on_refusal(endpoint& server, const wire::refusal& refusal) override;
    bool resend(endpoint& server, request_ptr& request, const wire::refusal& refusal) override;
    void on_unavailable(endpoint& server) override;
    void on_cluster_detected() override;
    bool has_others() const noexcept override { return !slots_.empty() || !sentinels_.empty(); }
    bool failed_over_recently() const noexcept override;
    // discovery_listener
    std::vector<server_backend*> start_round() override;
    server_backend* possible_successor() override;
    void on_promoted(server_backend& successor, const std::vector<wire::slot_range>& ranges) override;
    topology_answer on_topology(server_backend& source, const std::vector<wire::slot_range>& ranges) override;
    void on_no_slots(server_backend& source) override;
    bool on_service(server_backend& source, const wire::monitored_service& service) override;
    bool is_complete() const noexcept override { return waiting_.empty(); }
    void on_no_answer(const error& reason) override;
    // subscriber, for messages of Sentinels
    void on_message(std::string_view payload) override;
    void on_subscribed() override { discovery_.start(); }
    void on_unsubscribed(const error& /*reason*/) override {}

    void on_timer() override;
    node* find(std::string_view key) const noexcept {
        return slots_.empty() ? master_ : slots_[hash_slot(key)];
    }
    /// The server for a request; null if it is not known yet. Fails if the keys are in different slots.
    result<node*> choose(const pending_request& request);
    node* random_master();
    static channel& channel_for(const pending_request& request, node& target) noexcept;
    static void pass(request_ptr request, node& target);
    void delay(request_ptr request);
    void wake_at(nanos at);
    void replace_master(node& old_master, node& successor);
    void replace_in_place(node& master, nanos noticed_at);
    void resolve_again(node& server);
    void reconnect(node& server, nanos pause);
    void ignore_replies_of(node& old_master, node& successor);
    void record_failover(node& old_master, node& successor);
    void apply_failovers();
    void send_queued_again();
    bool claims_slots_of_others(server_backend& source, const std::vector<wire::slot_range>& ranges);
    bool believes(const claim& claimed, const node& master);
    std::vector<node*> slots_in(server_backend& source, const std::vector<wire::slot_range>& ranges);
    bool omits_new_master(const std::vector<node*>& slots);
    void notify_removed_nodes();
    bool failed_recently(const node& server) const noexcept;
    void set_replicas(node& master, const std::vector<wire::server_address>& replicas,
                      const endpoint& source);
    bool switch_master(node& successor);
    bool follow(server_backend& source, const wire::monitored_service& service);
    /// Whether requests must wait, because Sentinels may have announced a failover while the loop was idle.
    bool doubts_master() const noexcept {
        return checks_master_ || (!sentinels_.empty() && loop_.was_idle());
    }
    void end_check();
    void send_waiting();

    engine::loop& loop_;
    endpoint common_;  // the settings that all servers share
    node_list nodes_;
    sentinel_list sentinels_;
    node* master_ = nullptr;            // has all keys if there are no slots
    node* old_master_ = nullptr;        // the one before `master_`
    std::vector<node*> slots_;          // of a cluster, by hash slot; null: unknown
    std::vector<std::uint16_t> moved_;  // slots that were redirected since the last refresh
    std::deque<request_ptr> waiting_;   // until their server is known
    bool checks_master_ = false;        // from an old announcement until the Sentinels have answered
    std::uint32_t failovers_ = 0;
    const failover* known_failover_ = last_failover();  // the last one that `apply_failovers` has read
    nanos failed_over_at_ = -60 * second;               // the last time
    std::vector<node*> demoted_;                        // when the timer fires, their replies are ignored
    std::vector<delayed_request> delayed_;              // refused, and sent again by the timer
    discovery discovery_;
};

}  // namespace redislock::engine
