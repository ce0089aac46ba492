#include "engine/cluster/sentinel_list.hpp"

#include <algorithm>
#include <string>
#include <utility>

namespace redislock::engine {
namespace {

constexpr std::size_t max_subscriptions = 5;
constexpr nanos poll_interval = 250 * millisecond;  // see `on_timer`

bool has_address(const endpoint& server, const wire::server_address& address) {
    return server.settings.port == address.port &&
           (server.settings.host == address.host || std::ranges::contains(server.addresses, address.host));
}

}  // namespace

result<sentinel_list::sentinel*> sentinel_list::add(const wire::server_address& address) {
    auto made = server_backend::make(loop_, client_.for_sentinel(address));
    if (!made) return std::move(made.error());
    sentinels_.push_back({.server = std::move(*made), .announcements = nullptr});
    return &sentinels_.back();
}

result<done> sentinel_list::add_from_url(const wire::server_address& address) {
    auto added = add(address);
    if (!added) return std::move(added.error());
    return done{};
}

bool sentinel_list::is_from_url(const server_backend& server) const noexcept {
    return std::ranges::any_of(sentinels_, [&](const sentinel& known) {
        return known.server.get() == &server && !known.is_discovered;
    });
}

std::vector<server_backend*> sentinel_list::servers() const {
    std::vector<server_backend*> found;
    for (const sentinel& known : sentinels_) {
        if (!known.is_forgotten) found.push_back(known.server.get());
    }
    return found;
}

std::vector<server_backend*> sentinel_list::add_missing(const sentinel_answer& answer) {
    std::vector<server_backend*> added;
    for (const auto& named : answer.service.sentinels) {
        const auto address = addresses_.resolve(answer.source->endpoint().settings.host, named);
        const auto found = std::ranges::find_if(sentinels_, [&](const sentinel& known) {
            return has_address(known.server->endpoint(), address);
        });
        if (found != sentinels_.end()) {
            if (std::exchange(found->is_forgotten, false)) added.push_back(found->server.get());
        } else if (const auto discovered = add(address)) {
            (*discovered)->is_discovered = true;
            added.push_back((*discovered)->server.get());
        }
    }
    subscribe();
    return added;
}

// ---- Former Sentinels

bool sentinel_list::names(const sentinel_answer& answer, const sentinel& named) const {
    const auto& listed = answer.service.listed_sentinels;
    return answer.source != named.server.get() &&
           std::ranges::any_of(listed, [&](const wire::server_address& address) {
               return has_address(named.server->endpoint(),
                                  addresses_.resolve(answer.source->endpoint().settings.host, address));
           });
}

bool sentinel_list::is_named(const sentinel& named, std::span<const sentinel_answer> answers) const {
    return std::ranges::any_of(answers, [&](const sentinel_answer& answer) { return names(answer, named); });
}

bool sentinel_list::are_all_named(std::span<const sentinel_answer> answers) const {
    return std::ranges::all_of(sentinels_, [&](const sentinel& known) {
        return !known.is_discovered || known.is_forgotten || is_named(known, answers);
    });
}

// Whether the answer comes from a Sentinel of the URL, or names a known Sentinel.
bool sentinel_list::knows_others(const sentinel_answer& answer) const {
    return is_from_url(*answer.source) || std::ranges::any_of(sentinels_, [&](const sentinel& known) {
               return !known.is_forgotten && names(answer, known);
           });
}

// A discovered Sentinel is a former one if no answer names it, and another Sentinel has answered with a list.
// But a list without any known Sentinel may come from another system. Such a list counts only if the
// candidate's own answer names no known Sentinel either.
bool sentinel_list::is_former(const sentinel& candidate, std::span<const sentinel_answer> answers) const {
    if (!candidate.is_discovered || candidate.is_forgotten || is_named(candidate, answers)) return false;
    const auto is_own = [&](const sentinel_answer& answer) {
        return answer.source == candidate.server.get();
    };
    const auto own = std::ranges::find_if(answers, is_own);
    const bool any_list_counts = own != answers.end() && !knows_others(*own);
    return std::ranges::any_of(answers, [&](const sentinel_answer& other) {
        return !is_own(other) && !other.service.listed_sentinels.empty() &&
               (any_list_counts || knows_others(other));
    });
}

void sentinel_list::forget_former(std::vector<sentinel_answer>& answers) {
    std::vector<sentinel*> former;
    for (sentinel& known : sentinels_) {
        if (is_former(known, answers)) former.push_back(&known);
    }
    for (sentinel* found : former) {
        std::erase_if(answers, [&](const auto& answer) { return answer.source == found->server.get(); });
        forget(*found);
    }
}

// The object remains, because an operation may be asking this Sentinel.
void sentinel_list::forget(sentinel& former) {
    loop_.log(log_level::info, "the other Sentinels no longer name " + former.server->name());
    former.is_forgotten = true;
    former.announcements.reset();
    former.server->disconnect();
}

// ---- Announcements

// Only the Sentinel that leads a failover announces that it has selected a replica.
void sentinel_list::subscribe() {
    std::size_t subscriptions = 0;
    for (sentinel& known : sentinels_) {
        if (known.is_forgotten) continue;
        if (++subscriptions > max_subscriptions) break;
        if (known.announcements) continue;
        known.announcements = known.server->subscribe(
            std::vector<std::string>{"+selected-slave", "+switch-master"}, subscriber_);
    }
    if (!timer_is_armed()) on_timer();
}

// asyncio and gevent let the loop poll only if it has events, so without this timer, a running loop with
// nothing to do would seem idle (`loop::was_idle`).
void sentinel_list::on_timer() { loop_.timers().arm(*this, loop_.now() + poll_interval); }

}  // namespace redislock::engine
