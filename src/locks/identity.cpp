#include "locks/identity.hpp"

#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <memory>

#include "types/amount.hpp"
#include "types/random.hpp"

namespace redislock::locks {
namespace {

constexpr std::size_t max_part_size = 64;

struct identity {
    std::string process;
    std::string nonce;
};

void append_safe(std::string& out, std::string_view text) {
    for (const char character : text.substr(0, max_part_size)) {
        const auto c = static_cast<unsigned char>(character);
        out.push_back(c <= ' ' || c >= 127 || c == ':' || c == '/' ? '_' : character);
    }
}

identity make_identity() {
    char host[256] = {};
    if (gethostname(host, sizeof host - 1) != 0 || host[0] == '\0') host[0] = '?';
    identity made;
    made.nonce = random_token().substr(0, 16);
    append_safe(made.process, host);
    made.process += ":" + std::to_string(getpid()) + ":" + made.nonce;
    return made;
}

std::atomic<std::uint32_t> forks = 0;

// Replaced only in a forked child, which has one thread. The old object is leaked, because another thread of
// the parent may have been reading it.
std::atomic<const identity*> current_identity = nullptr;

const identity& get_identity() {
    const identity* found = current_identity.load(std::memory_order_acquire);
    if (found != nullptr) return *found;
    auto made = std::make_unique<const identity>(make_identity());
    if (current_identity.compare_exchange_strong(found, made.get(), std::memory_order_acq_rel))
        return *made.release();
    return *found;
}

void reset_in_child() {
    forks.fetch_add(1, std::memory_order_relaxed);
    current_identity.store(nullptr, std::memory_order_release);
}

// Notices forks by C code, too, for which Python runs no hooks.
[[maybe_unused]] const int atfork_error = pthread_atfork(nullptr, nullptr, reset_in_child);

}  // namespace

std::string process_name() { return get_identity().process; }

std::string wake_channel(std::string start) {
    std::ranges::replace_if(start, [](unsigned char c) { return c <= ' '; }, '_');
    return start + "redislock:wake:" + get_identity().nonce;
}

std::string make_token(std::string_view caller, std::string_view client_name) {
    const auto& process = get_identity().process;
    std::string token;
    token.reserve(process.size() + caller.size() + client_name.size() + 36);
    token.append(process).push_back(':');
    append_safe(token, caller);
    token.push_back('/');
    append_random_token(token);
    if (!client_name.empty()) {
        token.push_back('/');
        append_safe(token, client_name);
    }
    return token;
}

std::string owner_of(std::string_view token) {
    std::string_view owner = take_until('/', token);
    const auto random = take_until('/', token);  // the rest is the client's name
    const bool has_all_parts = std::ranges::count(owner, ':') == 3;
    const auto host = take_until(':', owner);
    const auto pid = parse_integer(take_until(':', owner));
    const bool is_random =
        random.size() == 32 && random.find_first_not_of("0123456789abcdef") == std::string_view::npos;
    if (!has_all_parts || !pid || !is_random) return std::string(unknown_owner);
    std::string text = std::string(host.substr(0, max_part_size)) + " pid " + std::to_string(*pid);
    if (!token.empty()) text.append(" (").append(token.substr(0, max_part_size)).append(")");
    return text;
}

std::uint32_t generation() noexcept { return forks.load(std::memory_order_relaxed); }

}  // namespace redislock::locks
