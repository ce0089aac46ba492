#include "engine/connections/connection.hpp"

#include <algorithm>
#include <utility>

#include "engine/connections/liveness_check.hpp"
#include "engine/operations/router.hpp"

namespace redislock::engine {
namespace {

constexpr std::size_t max_lost_clients = 64;  // older ones are not killed
constexpr nanos idle_before_probe = 10 * millisecond;
// Limits for the silence after which a connection may be lost. TCP repeats a lost packet after 200 ms.
constexpr nanos min_silence_before_check = 250 * millisecond;
constexpr nanos max_silence_before_check = 5 * second;
constexpr nanos liveness_check_interval = 1 * second;
// How long the reply of a `connection_check` is used. After half of this time, the check runs again.
constexpr nanos check_lifetime = 1 * second;
// How long to wait for the refusals of a server that is no longer the master.
constexpr nanos max_refusal_delay = 100 * millisecond;

// A quarter of the time that the caller has, so that the request can be repeated if the connection is lost.
nanos silence_before_check(const pending_request& request) noexcept {
    if (request.options.may_take > 0) return request.options.may_take + min_silence_before_check;
    return std::clamp((request.options.deadline - request.delivery.sent_at) / 4, min_silence_before_check,
                      max_silence_before_check);
}

}  // namespace

connection::connection(engine::loop& loop, endpoint& endpoint, connection_owner& owner, bool exclusive)
    : loop_(loop),
      id_(loop.make_connection_id()),
      endpoint_(endpoint),
      owner_(&owner),
      exclusive_(exclusive) {
    endpoint_.open.push_back(this);
    if (endpoint_.settings.credentials) {
        authentication_ =
            std::make_unique<authentication>(loop_, endpoint_.settings.credentials,
                                             endpoint_.settings.redacted(), [this] { on_login_answer(); });
    }
    loop_.timers().arm(*this, loop_.now());  // the timer starts the work, so that no callback runs now
}

connection::~connection() {
    loop_.stop_listening(*this);
    if (transport_) loop_.poller().remove(token_, transport_->fd());
    if (state_ == state::dead) return;  // endpoint_ may not exist any more
    std::erase(endpoint_.open, this);
    if (state_ == state::ready) --endpoint_.outage->counts->open;
}

void connection::on_event(bool readable, bool writable) {
    if (state_ == state::connecting || state_ == state::handshaking) renew_connect_timeout();
    if (state_ == state::connecting) {
        if (!writable) return;
        auto connected = transport_->established(endpoint_.settings, endpoint_.tls.get());
        if (connected) {
            start_handshake();
            return;
        }
        last_error_ = connected.error();
        loop_.poller().remove(token_, transport_->fd());
        transport_.reset();
        try_next_address();
        return;
    }
    if (state_ == state::dead) return;
    // A full socket accepts more bytes only if the server receives them. A large request can take long.
    if (writable) last_active_at_ = loop_.now();
    if (readable) {
        auto received = receive();
        if (state_ == state::dead) return;
        if (!received) {
            fail(add_server_name(received.error()));
            return;
        }
    }
    flush();
}

// Reads and handles what has arrived. An error means that the connection has ended.
result<done> connection::receive() {
    auto filled = transport_->fill();
    if (filled && *filled > 0) last_active_at_ = loop_.now();
    read_replies();
    if (!filled) return std::move(filled.error());
    return done{};
}

void connection::read_replies() {
    while (state_ == state::handshaking || state_ == state::ready) {
        auto reply = transport_->next();
        if (!reply) {
            fail({reply.error().code, endpoint_.settings.redacted() + ": " + reply.error().message});
            return;
        }
        if (!*reply) return;
        last_reply_at_ = last_active_at_;
        handle_reply(**reply);
    }
}

void connection::handle_reply(wire::reply& reply) {
    const bool push = reply.type == wire::reply::kind::push;
    if (state_ == state::handshaking) {
        if (push) return;
        replies_.push_back(std::move(reply));
        if (replies_.size() == expected_replies_) finish_handshake();
        return;
    }
    if (push || in_flight_.empty()) {
        if (!owner_->on_push(*this, reply)) fail({errc::protocol, "the server sent an unexpected reply"});
        return;
    }
    pending_request& first = *in_flight_.front();
    first.replies.push_back(std::move(reply));
    if (!first.complete()) return;
    request_ptr request = std::move(in_flight_.front());
    in_flight_.pop_front();
    request->delivery.in_flight = false;
    if (request.get() == checked_.running) {
        on_check(*request);
    } else {
        const auto& check = request->batch.check;
        if (check && (request->replies.back().is_failure() || request->is_refused_by(*check)))
            checked_.argument.clear();
        owner_->on_replies(*this, std::move(request));
    }
    if (state_ == state::ready && retired_ && in_flight_.empty()) {
        fail({errc::connection_failed, "retired"});
    }
}

void connection::enqueue(request_ptr request, nanos now) {
    if (authentication_) authenticate_again();
    append(std::move(request), now);
}

void connection::append(request_ptr request, nanos now) {
    request->delivery.in_flight = true;
    request->delivery.sent_at = now;
    request->delivery.sent_on = id_;
    if (request->batch.check) append_checked(request->batch, now);
    else transport_->append(request->batch.commands.bytes());
    const bool has_others = endpoint_.router != nullptr && endpoint_.router->has_others();
    const nanos check_at =
        now + (has_others && request->options.may_take == 0 ? min_silence_before_check
                                                            : silence_before_check(*request));
    if (!reply_timer_.armed() || reply_timer_.at() > check_at) loop_.timers().arm(reply_timer_, check_at);
    in_flight_.push_back(std::move(request));
}

// Starts the check if necessary, and writes the batch with the last reply of the check, if there is one.
void connection::append_checked(const batch& batch, nanos now) {
    const nanos age = now - checked_.sent_at;
    const bool has_passed = checked_.check == batch.check && !checked_.argument.bytes().empty();
    // Without an id, this may be a proxy that sends each request to another connection or server.
    if ((!has_passed || age >= check_lifetime / 2) && checked_.running == nullptr && client_id_ != 0) {
        if (!has_passed) checked_.argument.clear();
        auto request = loop_.requests().take();
        request->batch.add_check(*batch.check);
        checked_.check = batch.check;
        checked_.running = request.get();
        append(std::move(request), now);
    }
    const std::string_view bytes = batch.commands.bytes();
    const bool is_valid = has_passed && age < check_lifetime;
    transport_->append(bytes.substr(0, bytes.size() - (is_valid ? batch.last_argument_size : 0)));
    if (is_valid) transport_->append(checked_.argument.bytes());
}

void connection::on_check(const pending_request& request) {
    const wire::reply& reply = request.replies.back();
    checked_.running = nullptr;
    checked_.sent_at = request.delivery.sent_at;
    checked_.argument.clear();
    if (reply.type == wire::reply::kind::text) checked_.argument.argument(std::string_view(reply.text));
}

void connection::flush() {
    if (!transport_ || state_ == state::connecting || state_ == state::dead) return;
    auto written = transport_->flush();
    if (!written) {
        // The server may have sent replies or an error before it closed the connection.
        [[maybe_unused]] const auto ended = receive();
        if (state_ != state::dead) fail(add_server_name(written.error()));
        return;
    }
    update_poller();
}

void connection::probe_if_idle() {
    if (!ready() || !empty() || loop_.now() - last_reply_at_ <= idle_before_probe) return;
    auto received = receive();
    if (state_ != state::dead && !received) fail(add_server_name(received.error()));
}

void connection::update_poller() {
    const bool write = transport_->wants_write();
    if (write == polls_for_write_) return;
    polls_for_write_ = write;
    loop_.poller().change(token_, transport_->fd(), write);
}

// When to check whether the connection is lost; `never` if nobody waits. A lost connection is closed, and
// then the outcome of requests that cannot be repeated is unknown. So these get as much time as possible: if
// there are any, the longest of their limits counts, otherwise the shortest of all limits.
nanos connection::silent_at() const noexcept {
    nanos shortest = never;
    nanos longest_of_changes = 0;
    for (const auto& each : in_flight_) {
        // If the server has not answered a repeated request either, it may just need long for this one.
        if (each->listener == nullptr || each->delivery.in_doubt) continue;
        const nanos silence = silence_before_check(*each);
        if (each->batch.policy == resend::never) longest_of_changes = std::max(longest_of_changes, silence);
        else shortest = std::min(shortest, silence);
    }
    const nanos silence = longest_of_changes > 0 ? longest_of_changes : shortest;
    return silence == never ? never : std::max(last_active_at_, unanswered_since()) + silence;
}

void connection::check_silence() {
    const nanos now = loop_.now();
    nanos next = silent_at();
    if (next <= now) {
        endpoint_.liveness->start();
        next = now + liveness_check_interval;
    }
    const bool has_others = endpoint_.router != nullptr && endpoint_.router->has_others();
    if (has_others && next != never && in_flight_.front()->options.may_take == 0) {
        // Another server may have taken over. Find out long before the callers' timeouts.
        if (now - std::max(last_active_at_, unanswered_since()) >= min_silence_before_check)
            endpoint_.router->on_unavailable(endpoint_);
        next = std::min(next, now + min_silence_before_check);
    }
    if (next != never) loop_.timers().arm(reply_timer_, next);
}

bool connection::is_silent() {
    if (!ready()) return false;
    auto received = receive();
    if (state_ != state::dead && !received) fail(add_server_name(received.error()));
    return ready() && silent_at() <= loop_.now();
}

void connection::give_up() {
    const nanos sent_at = unanswered_since();
    if (sent_at == never || loop_.now() - std::max(last_active_at_, sent_at) < min_silence_before_check)
        return;
    endpoint_.abandoned_since = std::max(endpoint_.abandoned_since, sent_at);
    endpoint_.liveness->start();
}

void connection::hand_over(connection_owner& owner) noexcept {
    owner_ = &owner;
    retired_ = false;
    cancel();
}

void connection::retire(nanos grace) {
    if (retired_) return;
    retired_ = true;
    grace_ = grace;
    loop_.timers().arm(*this, loop_.now() + grace);
}

void connection::distrust() {
    trusted_ = false;
    retired_ = true;
    loop_.timers().arm(*this, loop_.now() + max_refusal_delay);
}

// Callers that wait keep a retired connection open. All have a timeout, so it is closed eventually. The
// client's own requests, such as WAIT, have none. If they were repeated, `silent_at` ignores them, too. So
// they do not count here, and are sent again on the next connection.
bool connection::has_waiters() const noexcept {
    return std::any_of(in_flight_.begin(), in_flight_.end(), [](const request_ptr& each) {
        const bool could_wait_forever = each->delivery.in_doubt && each->options.deadline == never;
        return each->listener != nullptr && !could_wait_forever;
    });
}

void connection::fail(const error& reason) {
    if (state_ == state::dead) return;
    // Servers and proxies close idle connections, which is no outage.
    if (!retired_ && (state_ != state::ready || !in_flight_.empty()))
        endpoint_.outage->begin(loop_, exclusive_ ? outage::failure::exclusive : outage::failure::all,
                                (state_ == state::ready ? "lost the connection to " : "no connection to ") +
                                    endpoint_.settings.redacted() + ": " + reason.message);
    remember_lost_client();
    if (state_ == state::ready) {
        --endpoint_.outage->counts->open;
        if (!retired_) ++endpoint_.outage->counts->lost;
    }
    state_ = state::dead;
    std::erase(endpoint_.open, this);
    cancel();
    reply_timer_.cancel();
    loop_.stop_listening(*this);
    if (transport_) {
        loop_.poller().remove(token_, transport_->fd());
        transport_.reset();
    }
    std::erase_if(in_flight_, [&](const request_ptr& each) { return each.get() == checked_.running; });
    for (const auto& each : in_flight_) each->replies.clear();
    owner_->on_lost(*this, reason, std::exchange(in_flight_, {}));
}

void connection::remember_lost_client() {
    auto& lost_clients = endpoint_.lost;
    const bool only_reads = std::all_of(in_flight_.begin(), in_flight_.end(), [](const request_ptr& each) {
        return each->batch.policy == resend::read;
    });
    if (!only_reads) transport_->discard_on_close();
    if (client_id_ != 0 && !only_reads) lost_clients.push_back({client_id_, client_address_});
    if (!only_reads && (client_id_ == 0 || lost_clients.size() > max_lost_clients))
        ++loop_.unkilled_connections;
    if (lost_clients.size() > max_lost_clients)
        lost_clients.erase(lost_clients.begin(), lost_clients.end() - max_lost_clients);
}

}  // namespace redislock::engine
