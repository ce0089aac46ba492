#include "wire/transport.hpp"

#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>
#include <cstring>

#include "wire/hiredis.hpp"

namespace redislock::wire {
namespace {

constexpr std::size_t read_size = std::size_t{16} * 1024;  // the maximum of one redisBufferRead

// Like hiredis's own function, but reports a closed connection as an error instead of raising SIGPIPE.
ssize_t write_without_signal(redisContext* context) {
#ifdef MSG_NOSIGNAL
    constexpr int flags = MSG_NOSIGNAL;
#else
    constexpr int flags = 0;  // SO_NOSIGPIPE is set on the socket instead
#endif
    const ssize_t written = send(context->fd, context->obuf, sdslen(context->obuf), flags);
    if (written >= 0) return written;
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) return 0;
    context->err = REDIS_ERR_IO;
    std::strncpy(context->errstr, std::strerror(errno), sizeof context->errstr - 1);
    return -1;
}

void prepare_socket(int fd) {
    // hiredis does not set this flag, so child processes would keep the socket open.
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    const int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);  // fails harmlessly on a unix socket
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
#ifdef SO_NOSIGPIPE
    setsockopt(fd, SOL_SOCKET, SO_NOSIGPIPE, &on, sizeof on);
#endif
}

std::string describe_address(const options& settings) {
    return settings.scheme == scheme::unix_socket ? "unix socket " + settings.path
                                                  : settings.host + ":" + std::to_string(settings.port);
}

// A Unix socket connects at once or never. If its backlog is full, hiredis reports no error.
bool is_unconnected(int fd) noexcept {
    sockaddr_un address{};
    socklen_t size = sizeof address;
    return getpeername(fd, reinterpret_cast<sockaddr*>(&address), &size) != 0 && errno == ENOTCONN;
}

error cannot_connect(const options& settings, std::string_view reason) {
    return connection_error("cannot connect to " + describe_address(settings) + ": " + std::string(reason));
}

}  // namespace

error connection_error(std::string reason) {
    if (reason.contains(std::strerror(EMFILE)))
        reason += "; raise the limit of this process (ulimit -n), or share one client";
    return {errc::connection_failed, std::move(reason)};
}

transport::transport(redisContext* context)
    : context_(context),
      functions_(std::make_unique<redisContextFuncs>(*context->funcs)),
      builder_(std::make_unique<reply_builder>()) {
    builder_->attach(*context_->reader);
    functions_->write = write_without_signal;
    context_->funcs = functions_.get();
}

transport::~transport() {
    const openssl_guard guard(tls_);
    redisFree(context_);
}

result<std::unique_ptr<transport>> transport::open(const options& settings, const std::string& address) {
    redisContext* context = settings.scheme == scheme::unix_socket
                                ? redisConnectUnixNonBlock(settings.path.c_str())
                                : redisConnectNonBlock(address.c_str(), settings.port);
    if (context == nullptr) return cannot_connect(settings, "out of memory");
    if (context->err != 0) {
        auto failure = cannot_connect(settings, context->errstr);
        redisFree(context);
        return failure;
    }
    prepare_socket(context->fd);
    return std::unique_ptr<transport>(new transport(context));
}

int transport::fd() const noexcept { return context_->fd; }

result<done> transport::established(const options& settings, tls_context* tls) {
    int pending = 0;
    socklen_t size = sizeof pending;
    getsockopt(context_->fd, SOL_SOCKET, SO_ERROR, &pending, &size);
    if (pending != 0) return cannot_connect(settings, std::strerror(pending));
    if (settings.scheme == scheme::unix_socket && is_unconnected(context_->fd)) {
        return cannot_connect(settings,
                              "its backlog is full, because the server hangs or gets too many new "
                              "connections; check the server, or raise its tcp-backlog");
    }
    context_->flags |= REDIS_CONNECTED;
    if (tls == nullptr) return done{};
    tls_ = true;
    auto begun = tls->begin(*context_, settings);
    if (!begun) return cannot_connect(settings, begun.error().message);
    return done{};
}

void transport::append(std::string_view bytes) {
    redisAppendFormattedCommand(context_, bytes.data(), bytes.size());
}

bool transport::has_unwritten() const noexcept { return sdslen(context_->obuf) > 0; }

result<done> transport::flush() {
    const openssl_guard guard(tls_);
    while (has_unwritten()) {
        const std::size_t size_before = sdslen(context_->obuf);
        if (redisBufferWrite(context_, nullptr) != REDIS_OK) {
            auto reason = failure("writing to");
            context_->err = 0;  // the last replies of the server can still be read
            return reason;
        }
        if (sdslen(context_->obuf) == size_before) break;  // the socket is full
    }
    return done{};
}

result<std::size_t> transport::fill() {
    const openssl_guard guard(tls_);
    std::size_t total = 0;
    for (;;) {
        const std::size_t size_before = context_->reader->len;
        if (redisBufferRead(context_) != REDIS_OK) return failure("reading from");
        const std::size_t received = context_->reader->len - size_before;
        total += received;
        if (received < read_size && !has_decrypted(*context_)) return total;
        if (received == 0) return total;
        if (context_->reader->len > std::size_t{1} << 20U) return total;  // let the parser catch up
    }
}

void transport::discard_on_close() noexcept {
    const linger immediately{1, 0};
    setsockopt(context_->fd, SOL_SOCKET, SO_LINGER, &immediately, sizeof immediately);
}

result<std::optional<reply>> transport::next() { return builder_->next(*context_->reader); }

bool transport::wants_write() const noexcept {
    const tls_want want = wanted_by(*context_);
    if (want == tls_want::read) return false;
    return want == tls_want::write || has_unwritten();
}

std::string transport::local_address() const {
    sockaddr_storage address{};
    socklen_t size = sizeof address;
    if (getsockname(context_->fd, reinterpret_cast<sockaddr*>(&address), &size) != 0) return {};
    if (address.ss_family != AF_INET && address.ss_family != AF_INET6) return {};
    char host[NI_MAXHOST];
    char port[NI_MAXSERV];
    if (getnameinfo(reinterpret_cast<sockaddr*>(&address), size, host, sizeof host, port, sizeof port,
                    NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
        return {};
    }
    const std::string text = host;
    return (!text.contains(':') ? text : "[" + text + "]") + ":" + port;
}

std::string transport::peer_path() const {
    sockaddr_un address{};
    socklen_t size = sizeof address;
    if (getpeername(context_->fd, reinterpret_cast<sockaddr*>(&address), &size) != 0) return {};
    if (address.sun_family != AF_UNIX) return {};
    return {std::data(address.sun_path), strnlen(std::data(address.sun_path), sizeof address.sun_path)};
}

error transport::failure(std::string_view action) const {
    std::string reason = tls_ ? tls_failure(*context_) : std::string{};
    if (reason.empty()) reason = context_->errstr;
    if (context_->err == REDIS_ERR_PROTOCOL || context_->err == REDIS_ERR_OOM)
        return {errc::protocol, reason};
    return {errc::connection_failed, std::string(action) + " the server failed: " + reason};
}

}  // namespace redislock::wire
