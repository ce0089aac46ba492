#include "engine/cluster/discovery.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos answer_timeout = 500 * millisecond;
// When one Sentinel has answered, the others have twice the time that it needed, but at least this.
constexpr nanos least_time_for_others = 50 * millisecond;
constexpr nanos shortest_pause = 100 * millisecond;
constexpr nanos longest_pause = 1 * second;
constexpr nanos role_pause = 200 * millisecond;  // between questions to the replicas of a failed master
// After this time, ask for the topology again: a node that was not its replica may have got the slots.
constexpr nanos max_time_for_roles = 5 * second;

result<std::vector<wire::slot_range>> slots_in(const pending_request& answered) {
    if (answered.failure) return *answered.failure;
    return wire::parse_slots(answered.replies[0]);
}

}  // namespace

void discovery::start() {
    if (!open_.empty() || !answers_.empty()) {
        asks_again_ = !service_.empty();  // the Sentinels' answers may be older than the reason for this call
        return;
    }
    if (timer_is_armed()) return;
    const nanos now = loop_.now();
    const nanos pause = std::min(longest_pause, shortest_pause << std::min(unchanged_, 10U));
    const nanos earliest = last_start_ + pause / 2 + static_cast<nanos>(loop_.random().below(pause));
    loop_.timers().arm(*this, next_readings_.empty() ? std::max(now, earliest) : now);
}

void discovery::start_again() {
    for (const auto& question : std::exchange(open_, {})) {
        question.request->listener = nullptr;
        question.request->options.expires_at = loop_.now();
    }
    answers_.clear();
    loop_.timers().arm(*this, loop_.now());
}

std::shared_ptr<const topology_reading> discovery::read_topology() {
    auto reading = std::make_shared<topology_reading>();
    reading->ended = async_queue::make(loop_);
    next_readings_.push_back(reading);
    if (open_.empty() && sources_.empty()) loop_.timers().arm(*this, loop_.now());
    return reading;
}

void discovery::on_timer() {
    if (!open_.empty()) {
        give_up();
    } else if (!answers_.empty()) {
        use_newest_answer();
    } else if (!sources_.empty()) {
        ask_next();
    } else {
        begin_round();
    }
}

void discovery::begin_round() {
    readings_ = std::exchange(next_readings_, {});
    const bool knows_topology = unchanged_ > 0 && loop_.now() - last_start_ < max_time_for_roles;
    server_backend* successor =
        knows_topology && readings_.empty() ? listener_.possible_successor() : nullptr;
    if (successor != nullptr) {
        wire::commands role;
        role.add("ROLE");
        subject_ = subject::role;
        ask(*successor, std::move(role));
        loop_.timers().arm(*this, loop_.now() + role_pause);
        return;
    }
    if (readings_.empty()) last_start_ = loop_.now();
    timed_out_ = false;
    asks_again_ = false;
    failed_.clear();
    without_slots_.clear();
    sources_ = listener_.start_round();
    std::reverse(sources_.begin(), sources_.end());
    if (!sources_.empty()) ask_next();
}

// Asks one node of a cluster, or all Sentinels.
void discovery::ask_next() {
    do {
        server_backend& next = *sources_.back();
        sources_.pop_back();
        ask_topology(next);
    } while (!service_.empty() && !sources_.empty());
    loop_.timers().arm(*this, loop_.now() + answer_timeout);
}

void discovery::ask_topology(server_backend& server) {
    wire::commands question;
    if (service_.empty()) question.add("CLUSTER", "SLOTS");
    else wire::add_service_query(question, service_);
    if (service_.empty() && !failed_.empty()) question.add("ROLE");  // see `connected_replicas`
    ask(server, std::move(question));
}

void discovery::ask(server_backend& server, wire::commands question) {
    request_ptr request = loop_.requests().take();
    request->batch.commands = std::move(question);
    request->batch.policy = resend::read;
    request->options.stays_on_server = true;
    request->options.about_cluster = service_.empty();
    request->listener = this;
    open_.push_back({&server, request});
    server.shared().send(std::move(request));
}

void discovery::give_up() {
    std::string condition;
    for (const auto& question : std::exchange(open_, {})) {
        condition = question.server->shared().condition(*question.request);
        question.request->listener = nullptr;
        if (subject_ == subject::topology) failed_.push_back(question.server);
        // If another Sentinel has answered, this one may only be slower, and keeps its connection.
        question.server->shared().abandon(*question.request, answers_.empty());
    }
    if (std::exchange(subject_, subject::topology) != subject::topology) start();
    else on_failure({errc::timed_out, condition});
}

void discovery::on_complete(pending_request& request) {
    const auto found = std::find_if(open_.begin(), open_.end(), [&](const open_question& question) {
        return question.request.get() == &request;
    });
    const open_question answered = std::move(*found);
    open_.erase(found);
    if (open_.empty()) cancel_timer();
    const subject asked = std::exchange(subject_, subject::topology);
    if (asked == subject::role) on_role(*answered.server, request);
    else if (asked == subject::successor_slots) on_successor_slots(*answered.server, request);
    else if (service_.empty()) on_slots(*answered.server, request);
    else if (request.failure) on_failure(*request.failure);
    else on_service(*answered.server, request.replies);
}

// A replica that was removed from its cluster also answers "master". But its CLUSTER SLOTS is empty.
void discovery::on_role(server_backend& server, const pending_request& request) {
    if (request.failure || !wire::read_role(request.replies[0]).is_master) {
        pause_between_roles();
        return;
    }
    subject_ = subject::successor_slots;
    ask_topology(server);
    loop_.timers().arm(*this, loop_.now() + answer_timeout);
}

void discovery::on_successor_slots(server_backend& server, const pending_request& request) {
    const auto ranges = slots_in(request);
    if (ranges && ranges->empty()) {
        listener_.on_no_slots(server);
    } else if (ranges) {
        unchanged_ = 0;
        listener_.on_promoted(server, *ranges);
    }
    pause_between_roles();
}

void discovery::pause_between_roles() {
    const nanos pause = role_pause / 2 + static_cast<nanos>(loop_.random().below(role_pause));
    loop_.timers().arm(*this, loop_.now() + pause);
}

void discovery::on_slots(server_backend& source, const pending_request& request) {
    const auto ranges = slots_in(request);
    const bool has_role = !request.failure && request.replies.size() > 1;
    connected_replicas_ = has_role ? wire::read_role(request.replies[1]).connected_replicas : 0;
    if (!ranges) {
        failed_.push_back(&source);
        on_failure(ranges.error());
    } else if (ranges->empty()) {
        failed_.push_back(&source);
        without_slots_.push_back(&source);
        listener_.on_no_slots(source);
        on_failure({errc::connection_failed, source.name() + " is a cluster node without slots"});
    } else if (const auto answer = listener_.on_topology(source, *ranges);
               answer == topology_answer::outdated && !readings_.empty()) {
        on_failure({errc::connection_failed, "the answer of " + source.name() + " is outdated"});
    } else {
        sources_.clear();
        finish_round(answer == topology_answer::changed);
    }
}

void discovery::on_service(server_backend& source, std::span<const wire::reply> replies) {
    auto service = wire::parse_service(replies);
    if (!service) {
        on_failure(service.error());
        return;
    }
    if (!*service) {
        on_failure({errc::configuration, "the Sentinel at " + source.name() + " does not know the service '" +
                                             service_ + "'; the name is the last part of the URL"});
        return;
    }
    answers_.push_back({&source, std::move(**service)});
    // The list of a discovered Sentinel is used only when the others have shown that it is no former one.
    if (sentinels_.is_from_url(source)) {
        for (server_backend* added : sentinels_.add_missing(answers_.back())) ask_topology(*added);
    }
    nanos end = loop_.now();
    if (!open_.empty()) {
        const nanos briefly = std::clamp(2 * (end - last_start_), least_time_for_others, answer_timeout);
        end += sentinels_.are_all_named(answers_) ? briefly : answer_timeout;
    }
    if (!timer_is_armed() || timer_due_at() > end) loop_.timers().arm(*this, end);
}

void discovery::use_newest_answer() {
    auto answers = std::exchange(answers_, {});
    sentinels_.forget_former(answers);
    if (answers.empty()) {
        on_failure({errc::connection_failed, "the Sentinels that have answered do not know each other"});
        return;
    }
    const sentinel_answer* newest = &answers.front();
    for (const auto& answer : answers) {
        sentinels_.add_missing(answer);
        if (answer.service.is_newer_than(newest->service)) newest = &answer;
    }
    finish_round(listener_.on_service(*newest->source, newest->service));
}

void discovery::on_failure(const error& reason) {
    last_error_ = reason.message;
    timed_out_ = timed_out_ || reason.code == errc::timed_out;
    if (!open_.empty()) return;
    if (!sources_.empty() || !answers_.empty()) {
        // In the next turn of the loop, because this can be called while a connection fails.
        loop_.timers().arm(*this, loop_.now());
        return;
    }
    if (readings_.empty()) ++unchanged_;
    finish_readings(reason);
    const bool may_answer = timed_out_ && reason.code == errc::connection_failed;
    listener_.on_no_answer({may_answer ? errc::timed_out : reason.code, reason.message});
}

void discovery::finish_round(bool has_changed) {
    last_error_.clear();
    if (has_changed) unchanged_ = 0;
    else if (readings_.empty()) ++unchanged_;
    finish_readings(std::nullopt);
    if (asks_again_ || !listener_.is_complete() || listener_.possible_successor() != nullptr) start();
}

void discovery::finish_readings(const std::optional<error>& failure) {
    for (const auto& reading : std::exchange(readings_, {})) {
        reading->failure = failure;
        reading->ended->post("");
    }
    if (!next_readings_.empty()) loop_.timers().arm(*this, loop_.now());
}

}  // namespace redislock::engine
