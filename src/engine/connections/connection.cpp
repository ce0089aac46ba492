#include "engine/connections/connection.hpp"

#include <algorithm>
#include <format>
#include <utility>

#include "engine/connections/liveness_check.hpp"
#include "engine/operations/router.hpp"

namespace redislock::engine {
namespace {

constexpr std::size_t max_lost_clients = 64;  // older ones are not killed
constexpr int max_reads = 10'000;             // in one turn of the loop
constexpr nanos idle_before_probe = 10 * millisecond;
// Limits for the silence after which a connection may be lost. TCP repeats a lost packet after 200 ms.
constexpr nanos min_silence_before_check = 250 * millisecond;
constexpr nanos max_silence_before_check = 5 * second;
constexpr nanos liveness_check_interval = 1 * second;
// How long to wait for the refusals of a server that is no longer the master.
constexpr nanos max_refusal_delay = 100 * millisecond;
// The longest pause between two replies of a server that is catching up after a stall.
constexpr nanos max_catch_up_pause = 100 * millisecond;

// A quarter of the time that the caller has, so that the request can be repeated if the connection is lost.
nanos silence_before_check(const pending_request& request) noexcept {
    if (request.is_wait()) return request.options.may_take + min_silence_before_check;
    return std::clamp((request.options.deadline - request.delivery.sent_at) / 4, min_silence_before_check,
                      max_silence_before_check);
}

bool has_caller(const request_ptr& request) noexcept {
    return request->listener != nullptr && request->listener->has_caller();
}

// Whether the server should run this request even if nobody waits for it. Requests for locks have the policy
// `idempotent`. Changes with a key or id, such as `confirm`, have the policy `recorded`.
bool should_arrive(const request_ptr& request) noexcept {
    const resend policy = request->batch.policy;
    return request->options.cleanup || policy == resend::idempotent || policy == resend::recorded;
}

// Whether a blocking client can return from its call, and so stop reading, before this request is answered.
bool is_unattended(const request_ptr& request) noexcept {
    return request->options.about_cluster || request->options.is_guest;
}

void forget_killed(endpoint& endpoint, const std::vector<wire::lost_client>& killed) {
    for (const auto& client : killed) std::erase(endpoint.lost, client);
}

std::string format_seconds(nanos duration) {
    const auto milliseconds = duration / millisecond;
    std::string text = std::to_string(milliseconds / 1000);
    if (milliseconds % 1000 != 0) {
        std::string rest = std::format("{:03}", milliseconds % 1000);
        rest.erase(rest.find_last_not_of('0') + 1);
        text += "." + rest;
    }
    return text + " s";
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
    if (abandoned_change_sent_at() != never) remember_lost_client();
    std::erase(endpoint_.open, this);
    if (state_ == state::ready) --endpoint_.outage->counts->open;
}

void connection::on_event(bool readable, bool writable) {
    if (state_ == state::handshaking) renew_connect_timeout();
    if (state_ == state::dead) return;
    // A full socket accepts more bytes only if the server receives them. A large request can take long.
    if (writable) last_active_at_ = loop_.now();
    if (readable) {
        auto received = subscribed_ ? receive_all() : receive();
        if (state_ == state::dead) return;
        if (!received) {
            on_closed_by_peer(received.error());
            return;
        }
    }
    flush();
}

// Reads and handles what has arrived. Returns the number of bytes, or an error if the connection has ended.
result<std::size_t> connection::receive() {
    auto filled = transport_->fill();
    if (filled && *filled > 0) last_active_at_ = loop_.now();
    read_replies();
    return filled;
}

// With TLS, one read returns one record. If the other records stayed in the socket until later turns of the
// loop, a subscriber would mistake their old messages for new messages.
result<std::size_t> connection::receive_all() {
    for (int reads = 1;; ++reads) {
        auto received = receive();
        if (!received || *received == 0 || !endpoint_.tls || !ready() || reads == max_reads) return received;
    }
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
    if (request->options.is_guest && --guests_ == 0) guests_delay_others_ = false;
    if (admission.is_trusted && request->listener != nullptr && !request->options.about_cluster) {
        endpoint_.served_at = request->delivery.sent_at;
        if (std::ranges::none_of(request->replies, &wire::reply::is_failure))
            endpoint_.succeeded_at = endpoint_.served_at;
    }
    owner_->on_replies(*this, std::move(request));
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
    if (request->options.is_guest) ++guests_;
    transport_->append(request->batch.commands.bytes());
    const bool has_others = endpoint_.router != nullptr && endpoint_.router->has_others();
    const nanos check_at =
        now + (has_others && !request->is_wait() ? min_silence_before_check : silence_before_check(*request));
    if (!reply_timer_.timer_is_armed() || reply_timer_.timer_due_at() > check_at)
        loop_.timers().arm(reply_timer_, check_at);
    in_flight_.push_back(std::move(request));
}

void connection::flush() {
    if (!transport_) return;
    auto written = transport_->flush();
    if (!written) {
        // The server may have sent replies or an error before it closed the connection.
        [[maybe_unused]] const auto ended = receive();
        if (state_ != state::dead) on_closed_by_peer(written.error());
        return;
    }
    update_poller();
}

void connection::probe_if_idle() {
    const auto is_idle = [this] { return ready() && std::ranges::all_of(in_flight_, is_unattended); };
    if (!is_idle() || loop_.now() - last_reply_at_ <= idle_before_probe) return;
    // Read the replies to unattended requests first, because the end of the connection comes behind them.
    while (!empty() && read_arrived()) {
        if (!is_idle()) return;
    }
    if (ready() && empty()) read_arrived();
}

// Returns whether any bytes had arrived.
bool connection::read_arrived() {
    auto received = receive();
    if (state_ != state::dead && !received) on_closed_by_peer(received.error());
    return received && *received > 0;
}

void connection::update_poller() {
    const bool write = transport_->wants_write();
    if (write == polls_for_write_) return;
    polls_for_write_ = write;
    loop_.poller().change(token_, transport_->fd(), write);
}

// When to check whether the connection is lost; `never` if nobody waits. A lost connection is closed, and
// then the outcome of requests that cannot be repeated is unknown. So such requests get as much time as
// possible: if any is in flight, the longest `silence_before_check` among them counts. Otherwise, the
// shortest among all requests counts.
nanos connection::silent_at() const noexcept {
    nanos shortest = guests_delay_others_ ? min_silence_before_check : never;
    nanos longest_of_changes = 0;
    const bool holds_others_back = abandoned_change_sent_at() != never;
    for (const auto& request : in_flight_) {
        // If the server has not answered a repeated request either, this request may just be slow, so it
        // causes no check. There are two exceptions: the duration of WAIT is known, and an abandoned change
        // holds back requests on other connections, which cannot wait so long.
        const bool may_take_long = request->delivery.in_doubt && !request->is_wait() && !holds_others_back;
        if (request->listener == nullptr || may_take_long) continue;
        const nanos silence = silence_before_check(*request);
        if (request->batch.policy == resend::never)
            longest_of_changes = std::max(longest_of_changes, silence);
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
    if (has_others && next != never && !in_flight_.front()->is_wait()) {
        // Another server may have taken over. Find out long before the callers' timeouts.
        if (now - std::max(last_active_at_, unanswered_since()) >= min_silence_before_check)
            endpoint_.router->on_unavailable(endpoint_);
        next = std::min(next, now + min_silence_before_check);
    }
    if (next != never) loop_.timers().arm(reply_timer_, next);
    if (abandoned_change_sent_at() == never) return;
    watch_abandoned_change();
    owner_->on_overdue(*this);
}

void connection::watch_abandoned_change() {
    if (!reply_timer_.timer_is_armed())
        loop_.timers().arm(reply_timer_, loop_.now() + min_silence_before_check);
}

bool connection::is_silent() {
    if (!ready()) return false;
    read_arrived();
    return ready() && silent_at() <= loop_.now();
}

bool connection::has_overdue_guest() const noexcept {
    return guests_ > 0 &&
           loop_.now() - std::max(last_active_at_, unanswered_since()) >= min_silence_before_check;
}

void connection::replace_if_lost() {
    if (!std::exchange(guests_delay_others_, true)) loop_.timers().arm(reply_timer_, loop_.now());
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
    cancel_timer();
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

// Callers that wait keep a retired connection open. Each caller has a timeout, so the connection is closed
// eventually. The client's own requests, such as WAIT, have no timeout, and `silent_at` may ignore them once
// they were repeated. So such a repeated request does not count here, and is sent again on the next
// connection.
bool connection::has_waiters() const noexcept {
    return std::ranges::any_of(in_flight_, [](const request_ptr& request) {
        const bool could_wait_forever = request->delivery.in_doubt && request->options.deadline == never;
        return request->listener != nullptr && !could_wait_forever;
    });
}

nanos connection::abandoned_change_sent_at() const noexcept {
    for (const auto& request : in_flight_) {
        if (request->delivery.abandoned && request->is_change()) return request->delivery.sent_at;
    }
    return never;
}

bool connection::is_abandoned(bool delays_others) const noexcept {
    const nanos sent_at = abandoned_change_sent_at();
    if (sent_at == never || std::ranges::any_of(in_flight_, has_caller)) return false;
    const bool is_overdue = retired_ || loop_.now() - sent_at >= min_silence_before_check;
    const bool is_catching_up = loop_.now() - last_reply_at_ < max_catch_up_pause;
    if (!is_overdue || is_catching_up) return false;
    // Closing resets the connection, and then a stalled server runs only some of the waiting requests. The
    // server could miss a confirmation, or grant a lock and miss its release.
    return delays_others || std::ranges::none_of(in_flight_, should_arrive);
}

void connection::close_if_abandoned(bool delays_others) {
    if (!is_abandoned(delays_others)) return;
    read_arrived();  // the loop of a blocking client has not run since its last call
    if (is_abandoned(delays_others)) fail({errc::connection_failed, "the server stopped responding"});
}

// All clients on a Unix socket have the same address. So after a restart of the server, CLIENT KILL could hit
// another program. CLIENT KILL is not needed if the server itself has closed the connection. The client's
// address shows whether its peer was the server or a proxy.
void connection::on_closed_by_peer(const error& reason) {
    const std::string address = transport_->peer_path() + ":0";
    const std::string address_on_valkey = "[" + address + "]:0";
    has_ended_on_server_ = reason.code == errc::connection_failed &&
                           (client_address_ == address || client_address_ == address_on_valkey);
    fail(add_server_name(reason));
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
    cancel_timer();
    reply_timer_.cancel_timer();
    connector_.stop();
    loop_.stop_listening(*this);
    if (transport_) {
        loop_.poller().remove(token_, transport_->fd());
        transport_.reset();
    }
    for (const auto& request : in_flight_) request->replies.clear();
    owner_->on_lost(*this, reason, std::exchange(in_flight_, {}));
}

void connection::remember_lost_client() {
    if (has_ended_on_server_) return;
    auto& lost_clients = endpoint_.lost;
    const bool only_reads = std::ranges::all_of(
        in_flight_, [](const request_ptr& request) { return request->batch.policy == resend::read; });
    if (!only_reads) transport_->discard_on_close();
    if (client_id_ != 0 && !only_reads) {
        lost_clients.push_back({client_id_, client_address_});
        ++endpoint_.ever_lost;
    }
    if (!only_reads && (client_id_ == 0 || lost_clients.size() > max_lost_clients))
        ++loop_.unkilled_connections;
    if (lost_clients.size() > max_lost_clients)
        lost_clients.erase(lost_clients.begin(), lost_clients.end() - max_lost_clients);
}

// The server must not run requests of a lost connection after those that are sent from now on. So each
// connection kills the lost clients first, until one connection has received the reply to CLIENT KILL.
// Killing a client twice is harmless.
void connection::kill_lost_clients() {
    if (std::exchange(known_lost_, endpoint_.ever_lost) == endpoint_.ever_lost || endpoint_.lost.empty())
        return;
    auto kills = loop_.requests().take();
    kills->batch.policy = resend::read;
    kills->delivery.abandoned = true;  // not sent again, because the next handshake kills them
    for (const auto& lost_client : endpoint_.lost) wire::add_kill(kills->batch.commands, lost_client);
    kills->on_late_replies = [&endpoint = endpoint_, killed = endpoint_.lost](const pending_request&) {
        forget_killed(endpoint, killed);
    };
    ++loop_.unkilled_connections;  // the replies are not checked
    enqueue(std::move(kills), loop_.now());
}

// ---- Opening: resolving the host, connecting, and the handshake

void connection::on_timer() {
    switch (state_) {
        case state::fresh:
            if (has_login()) resolve_host();
            return;
        case state::ready:
            if (trusted_ && has_waiters()) loop_.timers().arm(*this, loop_.now() + grace_);
            else fail({errc::connection_failed, "the server stopped responding"});
            return;
        case state::dead: return;
        default:
            fail({errc::connection_failed,
                  std::format("cannot connect to {} within {}: {}", endpoint_.settings.redacted(),
                              format_seconds(endpoint_.settings.effective_connect_timeout()),
                              last_error_.message)});
    }
}

void connection::resolve_host() {
    loop_.timers().arm(*this, loop_.now() + endpoint_.settings.effective_connect_timeout());
    state_ = state::resolving;
    if (endpoint_.settings.scheme == wire::scheme::unix_socket) {
        connect({""});
        return;
    }
    last_error_.message = "the host name was not resolved in time";
    lookup_ =
        wire::lookup::start(endpoint_.settings.host, [wake = loop_.poller().wake_handle()] { wake->wake(); });
    loop_.listen_for_wake(*this);
    on_wake();
}

// With `fail_fast`, each step of an attempt gets the whole timeout. If the event loop runs only during calls,
// an attempt makes only one step in each call, and must not fail for this reason. The loop handles events
// before timers, so an attempt times out only if the server has not answered.
void connection::renew_connect_timeout() {
    if (endpoint_.shared == nullptr) return;
    loop_.timers().arm(*this, loop_.now() + endpoint_.settings.effective_connect_timeout());
}

void connection::on_wake() {
    if (state_ != state::resolving || !lookup_->ready()) return;
    loop_.stop_listening(*this);
    auto found = lookup_->take();
    lookup_.reset();
    if (!found) {
        fail(found.error());
        return;
    }
    endpoint_.addresses = *found;
    if (endpoint_.router != nullptr) endpoint_.router->on_lookup(endpoint_);
    last_error_.message = "no answer";
    renew_connect_timeout();
    connect(std::move(*found));
}

void connection::connect(wire::addresses addresses) {
    state_ = state::connecting;
    connector_.start(std::move(addresses));
}

void connection::on_address_failed(const error& reason, bool is_last) {
    last_error_ = reason;
    if (is_last) fail(reason);
    else renew_connect_timeout();
}

void connection::on_connected(std::unique_ptr<wire::transport> transport) {
    renew_connect_timeout();
    token_ = loop_.poller().add(transport->fd(), *this, false);
    transport_ = std::move(transport);
    start_handshake();
}

// If the connection ends during the handshake, `reason` names neither the server nor the cause. The server
// may have sent the cause as an error reply. A server that requires TLS sends nothing, and neither do
// proxies.
error connection::add_server_name(error reason) const {
    if (state_ != state::handshaking || reason.code != errc::connection_failed) return reason;
    if (!replies_.empty() && replies_.front().is_failure())
        return wire::to_refusal(replies_.front(), endpoint_.settings, handshake_);
    reason.message = "cannot connect to " + endpoint_.settings.redacted() + ": " + reason.message;
    if (endpoint_.tls || !replies_.empty()) return reason;
    reason.message +=
        "; either it wants TLS (rediss://), or it is a proxy that cannot reach its server or refuses the "
        "commands HELLO and CLIENT";
    return reason;
}

void connection::start_handshake() {
    state_ = state::handshaking;
    handshake_.resp3 = endpoint_.resp3;
    handshake_.exclusive = exclusive_;
    handshake_.replicated = owner_->needs_wait();
    handshake_.checks_eviction = endpoint_.settings.checks_eviction;
    handshake_.asks_node_id = endpoint_.router != nullptr && endpoint_.router->needs_node_ids();
    handshake_.lost = endpoint_.lost;  // see `kill_lost_clients`
    known_lost_ = endpoint_.ever_lost;
    if (authentication_) handshake_.login = authentication_->take();
    const auto handshake = wire::make_handshake(endpoint_.settings, handshake_);
    expected_replies_ = handshake.count();
    replies_.clear();
    transport_->append(handshake.bytes());
    last_error_.message = "connected, but the server did not answer the handshake";
    if (endpoint_.tls) last_error_.message += "; does it speak TLS on this port?";
    flush();
}

void connection::finish_handshake() {
    if (!trusted_) {
        fail({errc::connection_failed, endpoint_.settings.redacted() + " is no longer the master"});
        return;
    }
    auto handshake = wire::read_handshake(endpoint_.settings, handshake_, replies_);
    if (!handshake) {
        refuse(handshake.error());
        return;
    }
    if (handshake->downgrade) {
        loop_.log(log_level::info, endpoint_.settings.redacted() + " does not support HELLO 3: using RESP2");
        endpoint_.resp3 = false;
        start_handshake();
        return;
    }
    if (!handshake->not_ready.empty()) {
        endpoint_.ever_connected = true;  // the settings are right, so requests wait for the next attempt
        fail({errc::connection_failed,
              endpoint_.settings.redacted() + " is not ready: " + handshake->not_ready});
        return;
    }
    if (endpoint_.master_only && handshake->role != "master" && !handshake->role.empty()) {
        fail({errc::connection_failed, endpoint_.settings.redacted() + " is not the master"});
        return;
    }
    if (handshake->mode == "cluster" && endpoint_.router != nullptr) endpoint_.router->on_cluster_detected();
    if (handshake->kill_refused) {
        ++loop_.unkilled_connections;
        loop_.log(log_level::warning_once,
                  endpoint_.settings.redacted() +
                      " forbids CLIENT KILL: requests of lost connections may run late");
    }
    if (handshake->name_refused && !endpoint_.outage->warned_of_name.exchange(true)) {
        loop_.log(log_level::warning, endpoint_.settings.redacted() +
                                          " refuses CLIENT SETNAME: CLIENT LIST does not show client_name");
    }
    if (handshake_.checks_eviction) endpoint_.eviction.store(handshake->memory, loop_, endpoint_.settings);
    if (!handshake_.lost.empty()) loop_.log(log_level::debug, "killed lost connections");
    forget_killed(endpoint_, handshake_.lost);
    handshake_ = {};
    replies_.clear();
    client_id_ = handshake->client_id;
    node_id_ = handshake->node_id;
    // With NAT or a proxy, the server sees another address than the local one.
    client_address_ = handshake->address.empty() ? transport_->local_address() : handshake->address;
    endpoint_.ever_connected = true;
    cancel_timer();
    state_ = state::ready;
    ++endpoint_.outage->counts->open;
    if (authentication_) authenticate_again();
    owner_->on_ready(*this);
}

// ---- Passwords that change

// Returns whether the connection can be opened. Otherwise `on_login_answer` continues.
bool connection::has_login() {
    if (!authentication_ || authentication_->changed()) return true;
    last_error_.message = authentication_->failure();
    authentication_->ask(false);
    return false;
}

// The server has refused the first login. The password may have changed, so the user's function is called
// again.
void connection::refuse(const error& reason) {
    if (!authentication_ || reason.code != errc::authentication ||
        std::exchange(authentication_->asked_again, true)) {
        fail(reason);
        return;
    }
    last_error_ = reason;
    if (authentication_->changed()) start_handshake();
    else authentication_->ask(true);
}

void connection::on_login_answer() {
    const bool changed = authentication_->changed();
    if (state_ == state::ready) {
        authenticate_again();
        flush();
    } else if (state_ == state::fresh) {
        if (changed) resolve_host();
        else
            fail({errc::authentication,
                  "cannot connect to " + endpoint_.settings.redacted() + ": " + authentication_->failure()});
    } else if (state_ == state::handshaking && replies_.size() == expected_replies_) {  // after `refuse`
        if (changed) start_handshake();
        else fail(error(last_error_));
    }
}

// Sends AUTH behind the requests in flight if the login has changed.
void connection::authenticate_again() {
    if (!authentication_->changed()) return;
    if (!subscribed_) {
        append(authentication_->make_request(), loop_.now());
        return;
    }
    const auto login = authentication_->take();
    // Under RESP2, a subscribed connection accepts no AUTH. It keeps its login until it is lost.
    if (endpoint_.resp3) transport_->append(wire::make_auth(*login).bytes());
}

}  // namespace redislock::engine
