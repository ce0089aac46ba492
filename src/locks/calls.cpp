#include "locks/calls.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <set>
#include <utility>

#include "locks/scripts.hpp"
#include "types/amount.hpp"
#include "types/hash_slot.hpp"
#include "wire/server_error.hpp"

namespace redislock::locks {
namespace {

std::string_view describe(char kind) {
    switch (kind) {
        case 'm': return "mutex";
        case 'p': return "semaphore";
        default: return "read-write lock";
    }
}

// A pattern for an ACL that matches this text. It contains no spaces.
std::string pattern_of(std::string text) {
    const auto is_special = [](unsigned char c) { return c <= ' ' || c == '*' || c == '[' || c == '\\'; };
    std::ranges::replace_if(text, is_special, '?');
    return text;
}

// The rule that allows all keys and channels of this lock, and of those whose names begin like its name.
std::string acl_rule(const lock_keys& lock) {
    const std::string start = pattern_of(lock.start);
    if (!lock.start.empty() && lock.key.starts_with(lock.start)) return "~" + start + "* &" + start + "*";
    const auto colon = lock.key.find(':');
    const std::string names =
        pattern_of(lock.key.substr(0, colon == std::string::npos ? colon : colon + 1)) + "*";
    const std::string waits = "~" + start + "redislock:waits:* ~" + start + "{*}:redislock:waits:*";
    return "~" + names + " ~{" + names + "}:redislock:* " + waits + " &" + start + "redislock:wake:*";
}

}  // namespace

std::vector<std::string_view> all_keys(std::span<const lock_keys> locks) {
    std::vector<std::string_view> keys;
    keys.reserve(locks.size() * 7);
    for (const auto& lock : locks) {
        keys.insert(keys.end(),
                    {lock.key, lock.queue, lock.waiters, lock.alive, lock.fence, lock.holders, lock.absent});
    }
    return keys;
}

std::string waits_prefix(const engine::context& ctx, const lock_keys& lock) {
    if (!ctx.server().has_slots()) return lock.start.empty() ? "" : lock.start + "redislock:waits:";
    const auto tag = hash_tag(lock.key);
    return lock.start + "{" + std::string(tag.empty() ? lock.key : tag) + "}:redislock:waits:";
}

void call_undeclared(const engine::context& ctx, engine::batch& batch, const lock_keys& lock) {
    const std::string prefix = waits_prefix(ctx, lock);
    batch.policy = engine::resend::read;
    batch.evalsha(scripts::undeclared, std::array<std::string_view, 1>{lock.waiters},
                  prefix.empty() ? "redislock:waits:" : prefix);
}

void call_release(const engine::context& ctx, engine::batch& batch, const target& target,
                  std::string_view token) {
    batch.policy = engine::resend::idempotent;
    batch.evalsha(scripts::release, all_keys(target.locks), token, letter_of(target.kind),
                  waits_prefix(ctx, target.locks.front()), target.keep_fence / millisecond);
}

engine::task<result<release_reply>> send_release(engine::context& ctx, const target& target,
                                                 const std::string& token) {
    ctx.keeps_waiting = true;
    bool repeated = false;
    std::string refusal;  // by a busy server
    for (;;) {
        auto request = ctx.make_request();
        call_release(ctx, request->batch, target, token);
        request->options.needs_acks = false;  // if a failover undoes the release, the lease ends by itself
        auto reply = co_await ctx.execute(request);
        repeated = repeated || request->delivery.in_doubt;
        if (reply && reply->type != wire::reply::kind::integer) co_return wire::unexpected_reply(reply->text);
        if (reply) co_return release_reply{reply->integer == 1, repeated};
        if (reply.error().code != errc::server_busy)
            co_return with_cause(with_acl_rule(std::move(reply.error()), target.locks), refusal);
        refusal = reply.error().message;
        auto slept = co_await ctx.sleep(busy_pause);
        if (!slept) co_return with_cause(std::move(slept.error()), refusal);
    }
}

std::vector<std::int64_t> to_fences(std::string_view text, std::size_t locks) {
    std::vector<std::int64_t> fences;
    while (!text.empty()) {
        const auto fence = parse_integer(take_until(',', text));
        if (!fence) return {};
        fences.push_back(*fence);
    }
    if (fences.size() != locks) fences.clear();
    return fences;
}

error kind_error(const target& target, std::string_view found) {
    const std::string_view stored_as = take_until(' ', found);
    const auto index = static_cast<std::size_t>(std::max<std::int64_t>(to_number(found), 1)) - 1;
    const std::string& name = target.locks[std::min(index, target.locks.size() - 1)].name;
    std::string text = "cannot acquire '" + name + "' as a ";
    text += describe(static_cast<char>(target.kind));
    if (stored_as.size() > 1)
        text += ": the key stores other data, of type " + std::string(stored_as) + "; use another name";
    else
        text.append(": it is held as a ")
            .append(describe(stored_as.empty() ? 'm' : stored_as[0]))
            .append("; use another name for one of them");
    return {errc::wrong_type, std::move(text)};
}

error with_acl_rule(error refusal, std::span<const lock_keys> locks) {
    if (refusal.code != errc::no_permission || !refusal.message.contains(" key")) return refusal;
    std::set<std::string> rules;
    for (const auto& lock : locks) rules.insert(acl_rule(lock));
    refusal.message += "; a lock needs several keys and a channel, so add this rule to the ACL:";
    for (const auto& rule : rules) refusal.message += " " + rule;
    return refusal;
}

std::int64_t to_number(std::string_view text) noexcept {
    std::int64_t value = 0;
    std::from_chars(text.data(), text.data() + text.size(), value);
    return value;
}

}  // namespace redislock::locks
