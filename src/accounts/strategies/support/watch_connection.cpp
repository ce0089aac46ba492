#include "accounts/strategies/support/watch_connection.hpp"

#include <algorithm>
#include <utility>

#include "engine/operations/acks.hpp"
#include "wire/handshake.hpp"
#include "wire/key_slot.hpp"
#include "wire/server_error.hpp"

namespace redislock::accounts {
namespace {

error partly_applied(const std::string& key, const std::string& reason) {
    return {errc::partly_applied, "the server did not execute the transaction atomically (" + reason +
                                      "): it may be partly applied; do not repeat the call, but check the "
                                      "balance and the history of '" +
                                      key + "'"};
}

// While the attempt had its connection, Sentinels may have announced a failover.
error master_in_doubt() { return {errc::connection_lost, "the master may have been replaced"}; }

// Decodes the replies to MULTI, the commands of the transaction, and EXEC. True: committed. False: a
// conflict, nothing was applied. An error: nothing was applied, unless it is partly_applied.
result<bool> read_exec(const engine::batch_replies& replies, const std::string& key) {
    const auto& exec = replies[replies.size() - 1];
    // The handshake checked the permission for MULTI. If it was revoked since, the commands after MULTI ran
    // one by one, except those that were refused themselves.
    if (replies[0].is_failure()) {
        for (std::size_t i = 1; i + 1 < replies.size(); ++i) {
            if (!replies[i].is_failure()) return partly_applied(key, replies[0].text);
        }
    }
    if (const auto* failure = replies.failure()) return wire::to_error(*failure);
    if (exec.is_nil()) return false;
    const std::size_t commands = replies.size() - 2;  // without MULTI and EXEC
    if (exec.type != wire::reply::kind::array || exec.items.size() != commands)
        return partly_applied(key, wire::unexpected_reply(exec).message);
    const auto failed = std::ranges::find_if(exec.items, &wire::reply::is_failure);
    if (failed != exec.items.end() && commands > 1) return partly_applied(key, failed->text);
    return true;
}

}  // namespace

attempt_outcome watch_connection::run(std::function<attempt_outcome()> attempt) {
    for (;;) {
        result<done> step = done{};
        if (!connection_) {
            if (losses_ > 1 || !knows_server()) step = co_await wait_for_server();
            if (!step) co_return with_cause(std::move(step.error()), last_loss_);
            auto granted = co_await ctx_.exclusive(key_);
            if (!granted) co_return with_cause(std::move(granted.error()), last_loss_);
            connection_ = std::move(*granted);
        }
        if (ctx_.acks() > 0 && !connection_.channel().allows_wait) step = co_await check_wait();
        if (step) {
            is_repeatable_ = true;
            auto ended = co_await attempt();
            const bool is_decided = ended && *ended && (*ended)->status != status::conflict;
            if (is_decided) place_.leave();  // the next call need not wait for the replicas
            if (!ended) step = ended.error();
            else if (is_decided && ctx_.acks() > 0) step = co_await wait_for_replicas();
            if (step) co_return ended;
        }
        if (step.error().code != errc::connection_lost)
            co_return with_cause(std::move(step.error()), last_loss_);
        // Nothing was applied, or the next attempt finds the stored result.
        release();
        last_loss_ = step.error().message;
        ++losses_;
    }
}

engine::task<result<engine::after_wait>> watch_connection::wait_to_retry(nanos pause) {
    const nanos patience = engine::patience_of(ctx_.timeout(), ctx_.elapsed());
    return place_.wait(ctx_, {.pause = pause, .patience = patience});
}

// A contender without a connection could wait for one in vain, because the calls behind it keep theirs.
void watch_connection::release() {
    connection_.release();
    place_.leave();
}

engine::task<result<done>> watch_connection::wait_for_server() {
    if (losses_ > 1) {  // after the first loss, there is no pause
        auto slept = co_await ctx_.sleep(ctx_.loop().reconnect_backoff(losses_ - 2));
        if (!slept) co_return slept;
    }
    // A request on the shared connection finds the server that has the key, and waits until it is
    // available. But a server that accepts few clients may have refused the shared connection, too.
    const bool unavailable = losses_ > 1 && !wire::is_full(last_loss_);
    if (unavailable || !knows_server()) {
        auto found = co_await ctx_.execute(engine::resend::read, "EXISTS", key_);
        if (!found) co_return std::move(found.error());
    }
    co_return done{};
}

// Fails if the server refuses WAIT. This runs before a change, so that nothing is applied then.
engine::task<result<done>> watch_connection::check_wait() {
    auto request = ctx_.make_request();
    request->batch.policy = engine::resend::read;
    wire::add_wait_check(request->batch.commands);
    auto replies = co_await ctx_.send(connection_, std::move(request));
    if (!replies) co_return std::move(replies.error());
    auto allowed = wire::read_wait_check((*replies)[0]);
    connection_.channel().allows_wait = allowed.has_value();
    co_return allowed;
}

// Waits until replicas have received the changes of this connection, see `context::acks`. If the connection
// is lost, the error is errc::connection_lost if the attempt is repeatable, else outcome_unknown.
engine::task<result<done>> watch_connection::wait_for_replicas() {
    auto request = ctx_.make_request();
    // If the attempt is not repeatable, this connection has written its change.
    engine::add_wait(*request, is_repeatable_ ? std::string_view(key_) : "", ctx_.acks(),
                     ctx_.server().acks_timeout());
    auto replies = co_await ctx_.send(connection_, std::move(request));
    if (!replies) {
        ctx_.in_doubt = true;
        if (is_repeatable_ && replies.error().code == errc::connection_lost)
            co_return std::move(replies.error());
        co_return outcome_unknown_error("before replicas had acknowledged the change (" +
                                        replies.error().message + ")");
    }
    co_return engine::check_acks((*replies)[0], (*replies)[replies->size() - 1], ctx_.acks());
}

engine::request_ptr watch_connection::make_read() {
    auto request = ctx_.make_request();
    request->batch.policy = engine::resend::read;
    if (connection_.watching) request->batch.commands.add("UNWATCH");
    return request;
}

engine::task<result<engine::batch_replies>> watch_connection::read(engine::request_ptr request) {
    if (!knows_server()) co_return master_in_doubt();
    const std::size_t watch = std::exchange(connection_.watching, true) ? 1 : 0;  // the index of its reply
    auto replies = co_await ctx_.send(connection_, std::move(request));
    for (std::size_t i = 0; replies && i <= watch; ++i) {
        if ((*replies)[i].is_failure()) co_return wire::to_error((*replies)[i]);
    }
    co_return replies;
}

engine::task<result<exec_reply>> watch_connection::commit(engine::request_ptr transaction) {
    if (!knows_server()) co_return master_in_doubt();
    is_repeatable_ = transaction->batch.policy != engine::resend::never;
    if (ctx_.server().has_slots()) {
        if (auto slot = wire::key_slot(transaction->batch.commands); !slot) co_return std::move(slot.error());
    }
    auto replies = co_await ctx_.send(connection_, std::move(transaction));
    // WATCH stays active if the transaction was never sent, or if MULTI was refused.
    if (!replies) co_return std::move(replies.error());
    connection_.watching = (*replies)[0].is_failure();
    auto applied = read_exec(*replies, key_);
    if (!applied) co_return std::move(applied.error());
    if (!*applied) co_return exec_reply{true, {}};
    co_return exec_reply{false, std::move((*replies)[replies->size() - 1].items.front())};
}

}  // namespace redislock::accounts
