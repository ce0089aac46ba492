// Asks servers for the topology: the nodes of a cluster, or Sentinels.
//
// Many clients notice a failure at the same time. So each waits for a random time, and then asks one random
// node. While the answers do not change, the pauses become longer. If a master has failed, the client asks
// its replicas more often for their ROLE, which costs a server much less than CLUSTER SLOTS.
//
// Sentinels do not learn of a failover at the same time. So the client asks all of them, and uses the newest
// answer.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "engine/cluster/sentinel_list.hpp"
#include "engine/connections/server_backend.hpp"
#include "engine/loop/async_queue.hpp"
#include "engine/loop/loop.hpp"
#include "engine/loop/pending_request.hpp"
#include "wire/sentinel.hpp"
#include "wire/topology.hpp"

namespace redislock::engine {

/// How the answer of a node compares with what the client knew.
enum class topology_answer : std::uint8_t {
    changed,
    unchanged,
    outdated,  ///< it contradicts newer knowledge, and was ignored
};

/// The result of `discovery::read_topology`.
struct topology_reading {
    std::shared_ptr<async_queue> ended;  ///< gets one message
    std::optional<error> failure;        ///< the last error, if no node has given a usable answer
};

class discovery_listener {
public:
    /// Called before each round of questions. Returns the servers that can be asked, the best ones first.
    virtual std::vector<server_backend*> start_round() = 0;
    /// A replica of a master that has failed; null if there is none.
    virtual server_backend* possible_successor() = 0;
    /// This replica has become the master. `ranges` is its answer to CLUSTER SLOTS.
    virtual void on_promoted(server_backend& successor, const std::vector<wire::slot_range>& ranges) = 0;
    /// The node `source` has answered.
    virtual topology_answer on_topology(server_backend& source,
                                        const std::vector<wire::slot_range>& ranges) = 0;
    /// The node `source` knows no slots, for example because it was removed from its cluster.
    virtual void on_no_slots(server_backend& source) = 0;
    /// No Sentinel has a newer answer than `source`. Returns whether the master has changed.
    virtual bool on_service(server_backend& source, const wire::monitored_service& service) = 0;
    /// False if requests wait for a server that is not known yet.
    virtual bool is_complete() const noexcept = 0;
    /// No server has answered. `reason` is the last error; errc::timed_out means that one may still answer.
    virtual void on_no_answer(const error& reason) = 0;

protected:
    ~discovery_listener() = default;
};

class discovery final : private reply_listener, private timer {
public:
    /// Asks Sentinels if `service` is not empty.
    discovery(engine::loop& loop, discovery_listener& listener, sentinel_list& sentinels, std::string service)
        : loop_(loop), listener_(listener), sentinels_(sentinels), service_(std::move(service)) {}

    /// Asks soon, unless that is planned or in progress. If Sentinels are being asked, asks them once more
    /// afterwards.
    void start();
    /// Asks the Sentinels at once, and ignores their answers to earlier questions.
    void start_again();
    /// Asks the nodes of a cluster at once. If they are being asked, asks them again afterwards, because that
    /// answer may be older than this call. It does not make the pauses of `start` longer.
    std::shared_ptr<const topology_reading> read_topology();
    /// Why the last server did not answer; empty if it did.
    const std::string& last_error() const noexcept { return last_error_; }
    /// Whether this node has timed out, or has answered with an error or without slots, in the present round.
    bool has_failed(const server_backend& server) const { return contains(failed_, &server); }
    /// Whether this node has answered in the present round that it knows no slots.
    bool knows_no_slots(const server_backend& server) const { return contains(without_slots_, &server); }
    /// How many replicas are connected to the node that has answered last. The client asks for this only
    /// after a node has failed in the present round. Until then, the result is 0.
    std::size_t connected_replicas() const noexcept { return connected_replicas_; }

private:
    enum class subject : std::uint8_t {
        topology,
        role,             ///< of a possible successor
        successor_slots,  ///< whether the possible successor, which is a master, knows any slots
    };
    struct open_question {
        server_backend* server;
        request_ptr request;
    };

    void on_timer() override;
    void on_complete(pending_request& request) override;
    void begin_round();
    void ask_next();
    void ask_topology(server_backend& server);
    void ask(server_backend& server, wire::commands question);
    void give_up();
    void on_role(server_backend& server, const pending_request& request);
    void on_successor_slots(server_backend& server, const pending_request& request);
    void pause_between_roles();
    void on_slots(server_backend& source, const pending_request& request);
    void on_service(server_backend& source, std::span<const wire::reply> replies);
    void use_newest_answer();
    void on_failure(const error& reason);
    void finish_round(bool has_changed);
    void finish_readings(const std::optional<error>& failure);

    engine::loop& loop_;
    discovery_listener& listener_;
    sentinel_list& sentinels_;
    const std::string service_;
    std::vector<server_backend*> sources_;  // to be asked in this round, the next one last
    std::vector<open_question> open_;       // those without an answer
    subject subject_ = subject::topology;   // of the open questions
    bool asks_again_ = false;               // there will be another round after this one
    std::uint32_t unchanged_ = 0;           // answers in a row that changed nothing
    nanos last_start_ = -second;
    std::string last_error_;
    bool timed_out_ = false;  // a server in this round did not answer in time
    std::size_t connected_replicas_ = 0;
    std::vector<sentinel_answer> answers_;                          // of the Sentinels, in this round
    std::vector<const server_backend*> failed_;                     // see `has_failed`
    std::vector<const server_backend*> without_slots_;              // see `knows_no_slots`
    std::vector<std::shared_ptr<topology_reading>> readings_;       // they end with this round
    std::vector<std::shared_ptr<topology_reading>> next_readings_;  // they need a new round
};

}  // namespace redislock::engine
