// What surrounds each operation on accounts: servers with hidden shards, lost replies, and acks="database".
//
// Arguments passed by reference must outlive the task.
#pragma once

#include <concepts>
#include <functional>
#include <optional>
#include <string>
#include <tuple>
#include <utility>

#include "accounts/request.hpp"
#include "engine/operations/operation.hpp"

namespace redislock::accounts {

/// The error if the reply to an earlier attempt was lost, and the final result does not show whether that
/// attempt was applied.
std::optional<error> find_doubt(const engine::context& ctx, const receipt& receipt);
std::optional<error> find_doubt(const engine::context& ctx, const error& failure);

/// Completes the result of a change: sets `elapsed`, and replaces uncertain results by outcome_unknown.
template <std::derived_from<receipt> Receipt>
result<Receipt> settle(const engine::context& ctx, result<Receipt> change_result) {
    auto doubt = change_result ? find_doubt(ctx, *change_result) : find_doubt(ctx, change_result.error());
    if (doubt) return std::move(*doubt);
    if (change_result) change_result->elapsed = ctx.elapsed();
    return change_result;
}

/// Waits until a relay has copied the entry. False: the guard has changed, so the entry may be lost.
engine::task<result<bool>> wait_until_copied(engine::context& ctx, const settings& settings,
                                             const stream_entry& entry);

/// errc::not_replicated, with this reason.
error not_in_database(std::string reason);

/// Starts an operation, and may be called again.
template <class T>
using attempt_of = std::function<engine::task<result<T>>()>;

/// Runs `attempt()`, and settles the result of a change. If the server refuses the default recovery hash
/// because it is in another slot, runs it again without this key. Recovery does not work with the default
/// stream on such a server anyway.
template <class T>
engine::task<result<T>> in_one_slot(engine::context& ctx, const settings& settings, attempt_of<T> attempt) {
    const bool had_shards = settings.client->has_shards;
    result<T> ended = co_await attempt();
    if (!ended && ended.error().code == errc::cross_slot && !had_shards) {
        settings.client->has_shards = true;
        ended = co_await attempt();
    }
    if constexpr (std::derived_from<T, receipt>) co_return settle(ctx, std::move(ended));
    else co_return ended;
}

/// Runs `attempt()` until the database contains its result. Once an attempt may have been applied, the only
/// errors are not_replicated and partly_applied.
template <class Receipt>
engine::task<result<Receipt>> until_copied(engine::context& ctx, const settings& settings,
                                           attempt_of<Receipt> attempt) {
    for (bool is_repeated = false;; is_repeated = true) {
        result<Receipt> ended = co_await in_one_slot<Receipt>(ctx, settings, attempt);
        if (!ended && ended.error().code == errc::partly_applied) co_return ended;
        if (!ended || ended->entry.id.empty()) {
            if (!is_repeated && !ctx.in_doubt && (ended || !is_unknown_outcome(ended.error().code)))
                co_return ended;
            co_return not_in_database(ended ? "the next attempt was refused" : ended.error().message);
        }
        const auto copied = co_await wait_until_copied(ctx, settings, ended->entry);
        if (!copied) co_return not_in_database(copied.error().message);
        if (*copied) co_return settle(ctx, std::move(ended));
        if (!ended->entry.is_repeatable) co_return not_in_database("the server may have lost data since");
    }
}

/// Runs an operation with all of the above.
template <class T>
engine::task<result<T>> complete(engine::context& ctx, const settings& settings, attempt_of<T> attempt) {
    if constexpr (std::derived_from<T, receipt>) {
        if (settings.waits_for_database && settings.client->uses_recovery())
            return until_copied<T>(ctx, settings, std::move(attempt));
    }
    return in_one_slot<T>(ctx, settings, std::move(attempt));
}

inline const std::string& id_of(const change& subject) { return subject.idempotency_key; }
inline const std::string& id_of(const request& subject) { return subject.id; }

/// The timeout of a call with these arguments. A request that is repeated after its stored result has expired
/// would be applied twice.
nanos time_limit(nanos timeout, const auto&... /*arguments*/) { return timeout; }
template <class Subject, class... More>
    requires std::same_as<Subject, change> || std::same_as<Subject, request>
nanos time_limit(nanos timeout, const settings& settings, const Subject& subject, const More&... /*more*/) {
    return id_of(subject).empty() ? timeout : std::min(timeout, settings.idempotency_ttl / 2);
}

/// An operation that runs `function(ctx, arguments...)`; with `complete` and `time_limit` if one of them is
/// `settings`. It owns the arguments, because the coroutine only refers to them. checks.hpp says which
/// arguments are valid.
template <class T, class Base, class... Parameters>
class call_operation : public engine::operation_of<T, Base> {
public:
    using function_type = engine::task<result<T>> (*)(engine::context&, Parameters...);

    template <class... Arguments>
    call_operation(nanos timeout, function_type function, Arguments&&... arguments)
        : engine::operation_of<T, Base>(time_limit(timeout, arguments...)),
          function_(function),
          arguments_(std::forward<Arguments>(arguments)...) {}

    /// Null unless it is an operation on accounts.
    settings* settings_of_call() noexcept {
        if constexpr (is_on_accounts) return &std::get<settings>(arguments_);
        else return nullptr;
    }

private:
    static constexpr bool is_on_accounts = (std::is_same_v<Parameters, const settings&> || ...);

    engine::task<result<T>> body(engine::context& ctx) final {
        const auto run = [this, &ctx] {
            return std::apply([&](const auto&... argument) { return function_(ctx, argument...); },
                              arguments_);
        };
        if constexpr (is_on_accounts) return complete<T>(ctx, *settings_of_call(), run);
        else return run();
    }

    function_type function_;
    std::tuple<std::decay_t<Parameters>...> arguments_;
};

}  // namespace redislock::accounts
