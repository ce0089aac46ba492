#include "wire/resolve.hpp"

#include <netdb.h>
#include <sys/socket.h>

#include <pthread.h>
#ifdef __GLIBC__
#include <resolv.h>
#endif

#include <cerrno>
#include <csignal>
#include <cstring>
#include <system_error>
#include <thread>

#include "wire/transport.hpp"

namespace redislock::wire {
namespace {

result<addresses> resolve(const std::string& host, int flags) {
    addrinfo hints{};
    hints.ai_family = AF_UNSPEC;
    hints.ai_socktype = SOCK_STREAM;
    hints.ai_flags = flags;
    addrinfo* found = nullptr;
    errno = 0;
    const int code = getaddrinfo(host.c_str(), nullptr, &hints, &found);
    if (code != 0) {
        // If no file can be opened, the code may say that the host is unknown.
        const bool system_failure = code == EAI_SYSTEM || errno == EMFILE;
        const std::string reason = system_failure ? std::strerror(errno) : gai_strerror(code);
        return connection_error("host '" + host + "' cannot be found: " + reason);
    }
    addresses numeric_addresses;
    for (const addrinfo* entry = found; entry != nullptr; entry = entry->ai_next) {
        char text[NI_MAXHOST];
        if (getnameinfo(entry->ai_addr, entry->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
            0) {
            numeric_addresses.emplace_back(text);
        }
    }
    freeaddrinfo(found);
    if (numeric_addresses.empty()) return {errc::connection_failed, "host '" + host + "' has no address"};
    return numeric_addresses;
}

// After a fork, glibc gives a new thread the resolver's state of a thread of the parent, with its open
// socket. The child could then receive the answer for which the parent waits.
void reset_resolver_of_thread() {
#ifdef __GLIBC__
    res_init();
#endif
}

// Signals must be handled by the threads of the application, so this thread blocks all of them. Returns an
// error if the system cannot create a thread.
std::error_code start_with_signals_blocked(std::function<void()> body) {
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    std::error_code thread_error;
    try {
        std::thread(std::move(body)).detach();
    } catch (const std::system_error& failure) {
        thread_error = failure.code();
    }
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return thread_error;
}

}  // namespace

std::shared_ptr<lookup> lookup::start(const std::string& host, std::function<void()> notify) {
    auto new_lookup = std::make_shared<lookup>();
    auto numeric = resolve(host, AI_NUMERICHOST);
    if (numeric || host == "localhost") {
        new_lookup->result_ = numeric ? std::move(numeric) : resolve(host, 0);
        new_lookup->ready_ = true;
        return new_lookup;
    }
    const auto thread_error = start_with_signals_blocked([new_lookup, host, notify = std::move(notify)] {
        reset_resolver_of_thread();
        auto resolved = resolve(host, AI_ADDRCONFIG);
        {
            const std::scoped_lock guard(new_lookup->mutex_);
            new_lookup->result_ = std::move(resolved);
            new_lookup->ready_ = true;
        }
        notify();
    });
    if (thread_error) {
        new_lookup->result_ =
            error{errc::connection_failed,
                  "host '" + host +
                      "' cannot be resolved, because no thread can be created: " + thread_error.message()};
        new_lookup->ready_ = true;
    }
    return new_lookup;
}

bool lookup::ready() const {
    const std::scoped_lock guard(mutex_);
    return ready_;
}

result<addresses> lookup::take() {
    const std::scoped_lock guard(mutex_);
    return std::move(result_);
}

}  // namespace redislock::wire
