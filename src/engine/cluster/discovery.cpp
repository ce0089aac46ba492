#include "engine/cluster/discovery.hpp"

#include <algorithm>
#include <utility>

namespace redislock::engine {
namespace {

constexpr nanos shortest_pause = 100 * millisecond;
constexpr nanos longest_pause = 1 * second;

}  // namespace

nanos discovery::end_of_pause() {
    const nanos pause = std::min(longest_pause, shortest_pause << std::min(unchanged_, 10U));
    const nanos earliest = last_round_at_ + pause / 2 + static_cast<nanos>(loop_.random().below(pause));
    return std::max(loop_.now(), earliest);
}

// ---- Questions

void discovery::ask(backend& server, wire::commands question, bool about_cluster) {
    request_ptr request = loop_.requests().take();
    request->batch.commands = std::move(question);
    request->batch.policy = resend::read;
    request->options.stays_on_server = true;
    request->options.about_cluster = about_cluster;
    request->listener = this;
    open_.push_back({&server, request});
    server.shared().send(std::move(request));
}

void discovery::on_complete(pending_request& request) {
    const auto found = std::ranges::find_if(
        open_, [&](const open_question& question) { return question.request.get() == &request; });
    const open_question answered = std::move(*found);
    open_.erase(found);
    if (open_.empty()) cancel_timer();
    on_answer(*answered.server, request);
}

void discovery::forget_questions() {
    for (const auto& question : std::exchange(open_, {})) {
        question.request->listener = nullptr;
        question.request->options.expires_at = loop_.now();
    }
}

error discovery::give_up(bool others_have_answered) {
    error reason{errc::timed_out, ""};
    for (const auto& question : std::exchange(open_, {})) {
        reason.message = question.server->shared().condition(*question.request);
        question.request->listener = nullptr;
        question.server->shared().abandon(*question.request, !others_have_answered);
    }
    return reason;
}

// ---- Rounds

void discovery::begin_round(bool is_paced) {
    is_paced_ = is_paced;
    if (is_paced) last_round_at_ = loop_.now();
    timed_out_ = false;
}

void discovery::note_failure(const error& reason) {
    last_error_ = reason.message;
    timed_out_ = timed_out_ || reason.code == errc::timed_out;
}

void discovery::end_round(bool has_changed) {
    last_error_.clear();
    if (has_changed) unchanged_ = 0;
    else if (is_paced_) ++unchanged_;
}

error discovery::end_round_without_answer(const error& reason) {
    if (is_paced_) ++unchanged_;
    const bool may_answer = timed_out_ && reason.code == errc::connection_failed;
    return {may_answer ? errc::timed_out : reason.code, reason.message};
}

}  // namespace redislock::engine
