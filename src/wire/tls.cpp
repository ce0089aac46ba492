#include "wire/tls.hpp"

#include <pthread.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <mutex>
#include <set>
#include <tuple>
#include <utility>

#include "wire/hiredis.hpp"

#if REDISLOCK_TLS
#include <hiredis/hiredis_ssl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#endif

namespace redislock::wire {
namespace {

void clear_openssl_errors() noexcept {
#if REDISLOCK_TLS
    if (ERR_peek_error() != 0) ERR_clear_error();  // the check is faster than clearing an empty queue
#endif
}

}  // namespace

openssl_guard::openssl_guard(bool active) noexcept : active_(active) {
    if (!active_) return;
    clear_openssl_errors();
    sigset_t pending;
    sigset_t sigpipe;
    sigset_t blocked_before;
    sigemptyset(&pending);
    sigpending(&pending);
    was_pending_ = sigismember(&pending, SIGPIPE) == 1;
    sigemptyset(&sigpipe);
    sigaddset(&sigpipe, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &sigpipe, &blocked_before);
    was_blocked_ = sigismember(&blocked_before, SIGPIPE) == 1;
}

openssl_guard::~openssl_guard() {
    if (!active_) return;
    clear_openssl_errors();
    sigset_t sigpipe;
    sigemptyset(&sigpipe);
    sigaddset(&sigpipe, SIGPIPE);
    if (!was_pending_) {  // consume the SIGPIPE that OpenSSL caused, before it is delivered
        sigset_t pending;
        sigemptyset(&pending);
        sigpending(&pending);
        int consumed = 0;
        if (sigismember(&pending, SIGPIPE) == 1) sigwait(&sigpipe, &consumed);
    }
    if (!was_blocked_) pthread_sigmask(SIG_UNBLOCK, &sigpipe, nullptr);
}

#if REDISLOCK_TLS

/// The inode, the size and the time of the last change (seconds and nanoseconds) of each file.
using file_versions = std::set<std::tuple<ino_t, off_t, std::time_t, long>>;

struct loaded_certificates {
    std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context{SSL_CTX_new(TLS_client_method()), SSL_CTX_free};
    file_versions files;
    pid_t process = getpid();
};

namespace {

constexpr std::array usual_bundles{"/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/ca-bundle.pem",
                                   "/etc/ssl/cert.pem"};

// hiredis stores its SSL* in a private struct (privctx), so `privdata` of the context has a copy.
SSL* ssl_of(const redisContext& context) noexcept { return static_cast<SSL*>(context.privdata); }

// Empties OpenSSL's error queue. Returns the texts of its entries, or `fallback` if there is no text.
std::string openssl_errors(const char* fallback = "unknown TLS error") {
    std::string text;
    for (unsigned long code = ERR_get_error(); code != 0; code = ERR_get_error()) {
        const char* reason = ERR_reason_error_string(code);
        if (reason == nullptr) continue;  // a system error, which has no text here
        if (!text.empty()) text += "; ";
        text += reason;
    }
    return text.empty() ? fallback : text;
}

error file_error(const char* option, const std::string& path) {
    return {errc::configuration, std::string(option) + " '" + path + "' cannot be used: " + openssl_errors()};
}

// Wheels contain an OpenSSL that looks for certificates where the system that built the wheel has them. With
// SSL_CERT_FILE or SSL_CERT_DIR, which OpenSSL reads by itself, the user has chosen them.
void load_certificates_of_system(SSL_CTX* context) {
    SSL_CTX_set_default_verify_paths(context);
    if (std::getenv(X509_get_default_cert_file_env()) != nullptr ||
        std::getenv(X509_get_default_cert_dir_env()) != nullptr)
        return;
    if (access(X509_get_default_cert_file(), R_OK) == 0 || access(X509_get_default_cert_dir(), R_OK) == 0)
        return;
    for (const char* file : usual_bundles) {
        if (SSL_CTX_load_verify_locations(context, file, nullptr) == 1) break;
    }
}

result<done> load_trusted_certificates(SSL_CTX* context, const tls_options& tls) {
    if (tls.ca_certs.empty() && tls.ca_path.empty()) {
        load_certificates_of_system(context);
        return done{};
    }
    const char* file = tls.ca_certs.empty() ? nullptr : tls.ca_certs.c_str();
    const char* path = tls.ca_path.empty() ? nullptr : tls.ca_path.c_str();
    if (SSL_CTX_load_verify_locations(context, file, path) != 1) {
        return file != nullptr ? file_error("ssl_ca_certs", tls.ca_certs)
                               : file_error("ssl_ca_path", tls.ca_path);
    }
    return done{};
}

// Without a callback, OpenSSL would ask on the terminal.
int refuse_pass_phrase(char* /*buffer*/, int /*size*/, int /*is_writing*/, void* was_asked) {
    if (was_asked != nullptr) *static_cast<bool*>(was_asked) = true;
    return -1;
}

result<done> load_private_key(SSL_CTX* context, const char* option, const std::string& path) {
    bool is_encrypted = false;
    SSL_CTX_set_default_passwd_cb_userdata(context, &is_encrypted);
    const bool is_loaded = SSL_CTX_use_PrivateKey_file(context, path.c_str(), SSL_FILETYPE_PEM) == 1;
    SSL_CTX_set_default_passwd_cb_userdata(context, nullptr);
    // Loading compares the key only with a certificate of the same algorithm.
    if (is_loaded && SSL_CTX_check_private_key(context) == 1) return done{};
    if (!is_encrypted) return file_error(option, path);
    return {errc::configuration, std::string(option) + " '" + path +
                                     "' cannot be used: the key is encrypted; decrypt it with openssl pkey"};
}

result<done> load_client_certificate(SSL_CTX* context, const tls_options& tls) {
    if (tls.certfile.empty() && tls.keyfile.empty()) return done{};
    if (tls.certfile.empty()) return {errc::configuration, "ssl_keyfile requires ssl_certfile"};
    SSL_CTX_set_default_passwd_cb(context, refuse_pass_phrase);
    if (SSL_CTX_use_certificate_chain_file(context, tls.certfile.c_str()) != 1) {
        return file_error("ssl_certfile", tls.certfile);
    }
    return tls.keyfile.empty() ? load_private_key(context, "ssl_certfile", tls.certfile)
                               : load_private_key(context, "ssl_keyfile", tls.keyfile);
}

result<std::shared_ptr<const loaded_certificates>> load_certificates(const tls_options& tls,
                                                                     file_versions files) {
    const openssl_guard guard(true);
    auto made = std::make_shared<loaded_certificates>();
    made->files = std::move(files);
    SSL_CTX* context = made->context.get();
    if (context == nullptr) return {errc::configuration, "TLS cannot be set up: " + openssl_errors()};
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_verify(context, tls.verify_peer ? SSL_VERIFY_PEER : SSL_VERIFY_NONE, nullptr);
    if (auto loaded = load_client_certificate(context, tls); !loaded) return loaded.error();
    if (auto loaded = load_trusted_certificates(context, tls); !loaded) return loaded.error();
    return std::shared_ptr<const loaded_certificates>(std::move(made));
}

void add_version(file_versions& versions, const char* path) {
    struct stat found{};
    if (path == nullptr || stat(path, &found) != 0) return;
#ifdef __APPLE__
    const timespec changed = found.st_ctimespec;
#else
    const timespec changed = found.st_ctim;
#endif
    versions.emplace(found.st_ino, found.st_size, changed.tv_sec, changed.tv_nsec);
}

// Missing files are left out.
file_versions find_versions(const tls_options& tls) {
    file_versions versions;
    for (const auto* path : {&tls.certfile, &tls.keyfile, &tls.ca_certs, &tls.ca_path})
        add_version(versions, path->c_str());
    std::error_code failure;
    for (std::filesystem::directory_iterator entry(tls.ca_path, failure), end; !failure && entry != end;
         entry.increment(failure))
        add_version(versions, entry->path().c_str());
    if (tls.ca_certs.empty() && tls.ca_path.empty()) {
        add_version(versions, std::getenv(X509_get_default_cert_file_env()));
        add_version(versions, X509_get_default_cert_file());
        for (const char* file : usual_bundles) add_version(versions, file);
    }
    return versions;
}

// A file that is only missing is no reason to load the others again. A fork is, because another thread of the
// parent may have held a lock inside the SSL_CTX.
bool is_up_to_date(const loaded_certificates& loaded, const file_versions& present) {
    return loaded.process == getpid() && std::ranges::includes(loaded.files, present);
}

// Protects the pointers of all `tls_context` objects. A fork waits for it, so the child finds it unlocked.
std::mutex certificates_mutex;
void lock_certificates() { certificates_mutex.lock(); }
void unlock_certificates() { certificates_mutex.unlock(); }
[[maybe_unused]] const int certificates_fork_handlers =
    pthread_atfork(lock_certificates, unlock_certificates, unlock_certificates);

// Sets the name or address that the certificate must contain (RFC 6125).
bool set_expected_name(SSL* ssl, const std::string& host) {
    X509_VERIFY_PARAM* parameters = SSL_get0_param(ssl);
    if (X509_VERIFY_PARAM_set1_ip_asc(parameters, host.c_str()) == 1) return true;
    SSL_set_hostflags(ssl, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return SSL_set1_host(ssl, host.c_str()) == 1;
}

bool is_address(const std::string& host) {
    ASN1_OCTET_STRING* parsed = a2i_IPADDRESS(host.c_str());
    ASN1_OCTET_STRING_free(parsed);
    return parsed != nullptr;
}

bool is_valid_for(X509* certificate, const std::string& name) {
    const unsigned flags = X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    return !is_address(name) && X509_check_host(certificate, name.data(), name.size(), flags, nullptr) == 1;
}

// OpenSSL calls this for each fault that it finds in a certificate, and continues its checks if the result is
// 1. The only fault that it accepts is a name mismatch, if the certificate has one of
// `tls_options::other_names`.
int accept_other_names(int is_valid, X509_STORE_CTX* store) {
    const int fault = X509_STORE_CTX_get_error(store);
    const bool is_mismatch = fault == X509_V_ERR_IP_ADDRESS_MISMATCH || fault == X509_V_ERR_HOSTNAME_MISMATCH;
    if (is_valid == 1 || !is_mismatch) return is_valid;
    const auto* ssl =
        static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
    const auto* tls = static_cast<const tls_options*>(SSL_get_app_data(ssl));
    for (const auto& name : tls->other_names) {
        if (!is_valid_for(X509_STORE_CTX_get0_cert(store), name)) continue;
        X509_STORE_CTX_set_error(store, X509_V_OK);
        return 1;
    }
    return 0;
}

void allow_other_names(SSL* ssl, const options& settings) {
    if (settings.tls.other_names.empty() || !is_address(settings.host)) return;
    // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): OpenSSL only stores the pointer
    SSL_set_app_data(ssl, const_cast<tls_options*>(&settings.tls));
    SSL_set_verify(ssl, SSL_get_verify_mode(ssl), accept_other_names);
}

}  // namespace

result<std::shared_ptr<tls_context>> tls_context::make(const options& settings) {
    auto self = settings.shared_tls ? settings.shared_tls : std::make_shared<tls_context>();
    if (auto loaded = self->current(settings); !loaded) return loaded.error();
    return self;
}

result<std::shared_ptr<const loaded_certificates>> tls_context::current(const options& settings) {
    auto& stored = settings.is_sentinel ? for_sentinels_ : for_servers_;
    std::unique_lock lock(certificates_mutex);
    auto previous = stored;
    lock.unlock();
    // Before loading, so that a change meanwhile is noticed later.
    auto present = find_versions(settings.tls);
    if (previous && is_up_to_date(*previous, present)) return previous;
    auto loaded = load_certificates(settings.tls, std::move(present));
    if (!loaded && previous) return previous;
    if (!loaded) return loaded;
    lock.lock();
    stored = *loaded;
    lock.unlock();
    return loaded;
}

result<done> tls_context::begin(redisContext& context, const options& settings) {
    const auto certificates = current(settings);
    if (!certificates) return certificates.error();
    const openssl_guard guard(true);
    SSL* ssl = SSL_new((*certificates)->context.get());
    if (ssl == nullptr) return {errc::connection_failed, "TLS cannot be set up: " + openssl_errors()};
    // The server may choose its certificate by this name (SNI), which must not be an address.
    const std::string& host = settings.tls.server_name.empty() ? settings.host : settings.tls.server_name;
    const bool named = is_address(host) || SSL_set_tlsext_host_name(ssl, host.c_str()) == 1;
    const bool checked =
        !settings.tls.verify_peer || !settings.tls.check_hostname || set_expected_name(ssl, host);
    if (!named || !checked) {
        SSL_free(ssl);
        return {errc::connection_failed, "TLS cannot check the host name '" + host + "'"};
    }
    allow_other_names(ssl, settings);
    context.privdata = ssl;
    if (redisInitiateSSL(&context, ssl) != REDIS_OK) {
        // A fast server may already have rejected the handshake during this call.
        std::string text = tls_failure(context);
        if (text.empty()) text = context.errstr;
        context.privdata = nullptr;
        SSL_free(ssl);
        return {errc::connection_failed, text};
    }
    return done{};
}

tls_want wanted_by(const redisContext& context) noexcept {
    const SSL* ssl = ssl_of(context);
    if (ssl == nullptr) return tls_want::nothing;
    const int want = SSL_want(ssl);
    if (want == SSL_READING) return tls_want::read;
    if (want == SSL_WRITING) return tls_want::write;
    return tls_want::nothing;
}

bool has_decrypted(const redisContext& context) noexcept {
    const SSL* ssl = ssl_of(context);
    return ssl != nullptr && SSL_pending(ssl) > 0;
}

std::string tls_failure(const redisContext& context) {
    const SSL* ssl = ssl_of(context);
    if (ssl == nullptr) return {};
    const long verification = SSL_get_verify_result(ssl);
    // OpenSSL verifies the certificate even if it is told to ignore the result.
    if (verification != X509_V_OK && SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE) {
        return std::string("the server's certificate was refused: ") +
               X509_verify_cert_error_string(verification);
    }
    // SSL_is_init_finished cannot tell this: it becomes false again if an established connection fails.
    const bool has_sent_certificate = SSL_get_peer_cert_chain(ssl) != nullptr;
    if (!has_sent_certificate) {
        return "the TLS handshake failed (either the server does not speak TLS on this port, or it is a "
               "proxy that cannot reach its server): " +
               openssl_errors(context.errstr);
    }
    return openssl_errors("");  // a socket error has no text here, so the caller uses that of hiredis
}

#else

result<std::shared_ptr<tls_context>> tls_context::make(const options& /*settings*/) {
    return {errc::configuration,
            "rediss:// requires TLS, which this build does not support: install OpenSSL's headers "
            "(libssl-dev) and build again"};
}
result<done> tls_context::begin(redisContext& /*context*/, const options& /*settings*/) {
    return {errc::configuration, "this build does not support TLS"};
}
tls_want wanted_by(const redisContext& /*context*/) noexcept { return tls_want::nothing; }
bool has_decrypted(const redisContext& /*context*/) noexcept { return false; }
std::string tls_failure(const redisContext& /*context*/) { return {}; }

#endif

}  // namespace redislock::wire
