#include "engine/connections/authentication.hpp"

#include <atomic>
#include <utility>

#include "wire/handshake.hpp"

namespace redislock::engine {
namespace {

std::atomic<const void*> last_refused = nullptr;  // each login is logged once, not for each connection

}  // namespace

authentication::authentication(engine::loop& loop, std::shared_ptr<wire::credentials> source,
                               std::string server, std::function<void()> on_answer)
    : loop_(loop),
      source_(std::move(source)),
      server_(std::move(server)),
      on_answer_(std::move(on_answer)),
      wake_(std::make_shared<wire::credentials::listener>(
          [waker = loop.poller().wake_handle()] { waker->wake(); })) {
    loop_.listen_for_wake(*this);
    source_->notify(wake_);
}

authentication::~authentication() { loop_.stop_listening(*this); }

void authentication::on_wake() {
    const bool answered = awaited_ && source_->ended() >= *awaited_;
    if (!changed() && !answered) return;
    awaited_.reset();
    on_answer_();
}

request_ptr authentication::make_request() {
    auto request = loop_.requests().take();
    request->batch.policy = resend::read;
    request->batch.commands = wire::make_auth(*take());
    request->delivery.abandoned =
        true;  // the next connection must not repeat it, because it may be outdated then
    request->listener = this;
    return request;
}

// The connection continues with the login that the server has accepted before.
void authentication::on_complete(pending_request& request) {
    if (request.replies.empty() || !request.replies.front().is_failure()) return;
    if (last_refused.exchange(login_.get()) == login_.get()) return;
    loop_.log(log_level::warning, server_ + " refused the new user name or password (" +
                                      wire::without_password(request.replies.front().text, *login_) +
                                      "): continuing with the previous one");
}

}  // namespace redislock::engine
