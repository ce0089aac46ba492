// A non-blocking connection that sends bytes and receives replies. It does not handle requests, timeouts or
// retries. Only this class and tls.cpp use a hiredis context.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "types/result.hpp"
#include "wire/hiredis_names.h"
#include "wire/options.hpp"
#include "wire/reader.hpp"
#include "wire/reply.hpp"
#include "wire/tls.hpp"

struct redisContext;
struct redisContextFuncs;

namespace redislock::wire {

/// errc::connection_failed. If the reason is that too many files are open, the message says what to do.
error connection_error(std::string reason);

class transport {
public:
    /// Starts connecting to a numeric address (ignored for a unix socket). Does not block.
    static result<std::unique_ptr<transport>> open(const options& settings, const std::string& address);

    ~transport();

    int fd() const noexcept;

    /// Call this when the socket becomes writable for the first time. Checks whether the connection
    /// succeeded, and starts TLS if configured.
    result<done> established(const options& settings, tls_context* tls);

    /// Buffers bytes. `flush` writes as many as the socket accepts.
    void append(std::string_view bytes);
    result<done> flush();
    bool has_unwritten() const noexcept;

    /// Reads all available bytes and returns their number. If the server closed the connection, returns an
    /// error; replies that arrived before remain available.
    result<std::size_t> fill();
    /// The next complete reply in the bytes read so far.
    result<std::optional<reply>> next();

    /// Closing the socket then discards the bytes that the server has not received. Otherwise the system
    /// would still try to deliver them.
    void discard_on_close() noexcept;

    /// Whether to wait until the socket is writable.
    bool wants_write() const noexcept;

    /// "ip:port" of the local end; empty if not TCP. With NAT or a proxy, the server sees another address.
    std::string local_address() const;
    /// The path of a Unix socket as its listener has bound it, which links and mounts do not change. Empty
    /// for TCP.
    std::string peer_path() const;

private:
    explicit transport(redisContext* context);
    error failure(std::string_view action) const;

    redisContext* context_;
    std::unique_ptr<redisContextFuncs> functions_;  // those of hiredis, but `write` raises no SIGPIPE
    std::unique_ptr<reply_builder> builder_;
    bool tls_ = false;
};

}  // namespace redislock::wire
