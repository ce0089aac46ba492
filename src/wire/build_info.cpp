#include "wire/build_info.hpp"

#include <format>

#include "wire/hiredis.hpp"

#if REDISLOCK_TLS
#include <openssl/crypto.h>
#endif

namespace redislock::wire {

std::string hiredis_version() { return std::format("{}.{}.{}", HIREDIS_MAJOR, HIREDIS_MINOR, HIREDIS_PATCH); }

std::string tls_version() {
#if REDISLOCK_TLS
    return OpenSSL_version(OPENSSL_VERSION);
#else
    return {};
#endif
}

}  // namespace redislock::wire
