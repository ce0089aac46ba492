#include "engine/loop/pending_request.hpp"

#include <string>

namespace redislock::engine {
namespace {

constexpr std::size_t max_free = 1024;        // unused requests in the pool
constexpr std::size_t max_kept_bytes = 4096;  // requests with a larger buffer are freed

// "$7\r\nEVALSHA\r\n" and "$40\r\n" + 40 digits + "\r\n"
constexpr std::size_t evalsha_size = 13 + 47;

constexpr std::string_view asking_command = "*1\r\n$6\r\nASKING\r\n";

}  // namespace

void batch::use_eval() {
    wire::commands eval;
    eval.argument(std::string_view("EVAL"));
    eval.argument(fallback->body);
    auto& bytes = commands.bytes();
    bytes.replace(bytes.find('$', script_at), evalsha_size, eval.bytes());  // '$' begins the first argument
    fallback = nullptr;
}

void batch::add_asking() {
    commands.bytes().insert(0, asking_command);
    commands.set_count(commands.count() + 1);
    script_at += asking_command.size();
}

void batch::remove_asking() {
    commands.bytes().erase(0, asking_command.size());
    commands.set_count(commands.count() - 1);
    script_at -= asking_command.size();
}

void batch::clear() noexcept {
    commands.clear();
    policy = resend::never;
    fallback = nullptr;
    script_at = 0;
    shows_no_change = nullptr;
}

request_ptr::request_ptr(pending_request* raw) noexcept : raw_(raw) {
    if (raw_ != nullptr) ++raw_->references_;
}

request_ptr::request_ptr(const request_ptr& other) noexcept : request_ptr(other.raw_) {}

request_ptr::~request_ptr() {
    if (raw_ != nullptr && --raw_->references_ == 0) raw_->pool_->give_back(raw_);
}

void pending_request::finish() {
    delivery.in_flight = false;
    reply_listener*& next = ack_listener != nullptr ? ack_listener : listener;
    if (reply_listener* notified = std::exchange(next, nullptr)) notified->on_complete(*this);
    else if (const auto handle = std::exchange(on_late_replies, {})) handle(*this);
}

void pending_request::fail(error reason) {
    failure = std::move(reason);
    finish();
}

request_ptr request_pool::take() {
    std::unique_ptr<pending_request> request;
    if (free_.empty()) {
        request = std::make_unique<pending_request>();
        request->pool_ = this;
    } else {
        request = std::move(free_.back());
        free_.pop_back();
    }
    return request_ptr(request.release());
}

void request_pool::begin_cleanup(pending_request& request, nanos expires_at) noexcept {
    request.options.cleanup = true;
    request.options.expires_at = expires_at;
    ++cleanups_;
}

void request_pool::give_back(pending_request* request) noexcept {
    std::unique_ptr<pending_request> owned(request);
    if (request->options.cleanup) --cleanups_;
    if (free_.size() >= max_free || request->batch.commands.bytes().capacity() > max_kept_bytes) return;
    request->batch.clear();
    request->replies.clear();
    request->failure.reset();
    request->listener = request->ack_listener = nullptr;
    request->on_late_replies = {};
    request->options = {};
    request->delivery = {};
    request->routing = {};
    free_.push_back(std::move(owned));
}

}  // namespace redislock::engine
