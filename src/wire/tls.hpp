// TLS for a connection: certificates, host name check, and whether OpenSSL waits to read or to write. Without
// OpenSSL, all functions report that TLS is not available.
#pragma once

#include <memory>
#include <string>

#include "types/result.hpp"
#include "wire/hiredis_names.h"
#include "wire/options.hpp"

struct redisContext;

namespace redislock::wire {

struct loaded_certificates;

/// The certificates of a client. They are loaded again when their files change; as long as the new files
/// cannot be used, the old certificates stay in use. Thread-safe.
class tls_context {
public:
    /// Returns `settings.shared_tls`, or a new object if it is null. Fails if the files were never usable.
    static result<std::shared_ptr<tls_context>> make(const options& settings);

    tls_context() = default;
    tls_context(const tls_context&) = delete;
    tls_context& operator=(const tls_context&) = delete;

    /// Starts TLS on a connected, non-blocking context. Later reads and writes continue the handshake. The
    /// context owns the TLS session. `settings` must exist until the handshake has ended.
    result<done> begin(redisContext& context, const options& settings);

private:
    result<std::shared_ptr<const loaded_certificates>> current(const options& settings);

    std::shared_ptr<const loaded_certificates> for_servers_;
    std::shared_ptr<const loaded_certificates> for_sentinels_;
};

/// What OpenSSL waits for on this connection.
enum class tls_want { nothing, read, write };
tls_want wanted_by(const redisContext& context) noexcept;

/// True if decrypted bytes are waiting to be read.
bool has_decrypted(const redisContext& context) noexcept;

/// Why the handshake or the connection failed, e.g. "the server's certificate was refused: ...". Empty if TLS
/// is not the cause. Call this while the `openssl_guard` of the failed call exists.
std::string tls_failure(const redisContext& context);

/// Create this guard before calling a function of OpenSSL that can fail. If `active`, it does two things:
/// - It suppresses SIGPIPE in this thread. OpenSSL uses write(2), which raises this signal if the peer has
///   closed the connection.
/// - It empties OpenSSL's error queue, before and after the call. All connections of a thread share the
///   queue, also those of other libraries. An old entry breaks a healthy connection: see SSL_get_error(3).
class openssl_guard {
public:
    explicit openssl_guard(bool active) noexcept;
    openssl_guard(const openssl_guard&) = delete;
    openssl_guard& operator=(const openssl_guard&) = delete;
    ~openssl_guard();

private:
    bool active_;
    bool was_pending_ = false;
    bool was_blocked_ = false;
};

}  // namespace redislock::wire
