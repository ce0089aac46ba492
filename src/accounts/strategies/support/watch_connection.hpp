// The connection of a caller that uses WATCH, for the strategy `watch`: lost connections, `acks`, the
// replies to EXEC, and the wait between attempts.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "accounts/operations.hpp"
#include "engine/operations/retry_lines.hpp"

namespace redislock::accounts {

/// The result of one attempt; empty if a script must decide. Its status is `conflict` if EXEC has applied
/// nothing.
using attempt_outcome = engine::task<result<std::optional<receipt>>>;

struct exec_reply {
    bool is_conflict = false;  ///< a watched key has changed, so nothing was applied
    wire::reply first_reply;   ///< otherwise: the reply to the first command after MULTI
};

/// WATCH applies to a connection, so this takes one from the pool that no other caller uses. The arguments of
/// the constructor must outlive this object.
class watch_connection {
public:
    /// `key` selects the server of a cluster.
    watch_connection(engine::context& ctx, const std::string& key) noexcept : ctx_(ctx), key_(key) {}

    /// Runs an attempt, which uses the functions below. Runs it again on a new connection if this one is
    /// lost, unless this could withdraw twice. With `acks`, then waits for the replicas.
    attempt_outcome run(std::function<attempt_outcome()> attempt);
    /// Call this after a conflict, see `engine::place_in_line::wait`. The call keeps its connection.
    engine::task<result<engine::after_wait>> wait_to_retry(nanos pause);
    /// Returns the connection to the pool, and leaves the line.
    void release();

    /// An empty request for WATCH and reads. It first ends an earlier WATCH.
    engine::request_ptr make_read();
    /// Sends it. An error reply to WATCH is an error.
    engine::task<result<engine::batch_replies>> read(engine::request_ptr request);
    /// Sends MULTI ... EXEC. If one of several commands between them fails, the error is partly_applied.
    /// After other errors, except outcome_unknown, nothing was applied.
    engine::task<result<exec_reply>> commit(engine::request_ptr transaction);

private:
    bool knows_server() const { return ctx_.server().server_of(key_) != nullptr; }
    engine::task<result<done>> wait_for_server();
    engine::task<result<done>> check_wait();
    engine::task<result<done>> wait_for_replicas();

    engine::context& ctx_;
    const std::string& key_;
    engine::exclusive_connection connection_;
    engine::place_in_line place_{key_, "account"};
    bool is_repeatable_ = true;  // false if a new attempt would not notice that the last one was applied
    std::uint32_t losses_ = 0;
    std::string last_loss_;
};

}  // namespace redislock::accounts
