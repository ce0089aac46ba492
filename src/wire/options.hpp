// The options that a URL can set, and their checks. Passwords never appear in error messages or logs.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "types/clock.hpp"
#include "types/defaults.hpp"
#include "types/result.hpp"
#include "wire/credentials.hpp"
#include "wire/topology.hpp"

namespace redislock::wire {

class tls_context;

enum class scheme : std::uint8_t { tcp, tls, unix_socket, memory };

/// TLS settings. The names follow redis-py's `ssl_*` arguments.
struct tls_options {
    std::string ca_certs;                  ///< file with trusted certificates; empty: those of the system
    std::string ca_path;                   ///< folder with trusted certificates
    std::string certfile;                  ///< client certificate
    std::string keyfile;                   ///< private key of the client certificate
    bool verify_peer = true;               ///< verify the certificate chain
    bool check_hostname = true;            ///< verify the host name in the certificate
    std::string server_name;               ///< the host name to expect there; empty: the host
    std::vector<std::string> other_names;  ///< host names that are also accepted if the host is an IP address

    bool operator==(const tls_options&) const = default;
};

inline constexpr std::int64_t max_acks = 100;

/// How the servers of a URL belong together.
enum class deployment : std::uint8_t {
    single,    ///< one server; if it belongs to a cluster, the client finds the others
    cluster,   ///< redis+cluster://
    sentinel,  ///< redis+sentinel://
};

/// The address of a server, and the options of the connections to it.
struct options {
    wire::scheme scheme = wire::scheme::tcp;
    wire::deployment deployment = wire::deployment::single;
    std::vector<server_address> servers;  ///< nodes of the cluster, or the Sentinels
    std::string service;                  ///< the name under which the Sentinels know the master
    std::vector<std::pair<std::string, std::string>> sentinel_options;  ///< for connections to Sentinels
    bool is_sentinel = false;                                           ///< the server is a Sentinel
    std::map<std::string, std::string> address_map;  ///< addresses to use instead of those that servers name
    bool follow_redirections = true;                 ///< false with cluster=no
    std::string host = "localhost";
    std::uint16_t port = 6379;
    std::string path;  ///< path of the unix socket, or name of the memory server
    std::int64_t db = 0;
    std::string username;
    std::string password;                            ///< never printed
    std::shared_ptr<wire::credentials> credentials;  ///< instead of user name and password; null if constant
    std::string client_name;
    std::string library_version;         ///< of redislock, shown in CLIENT LIST; empty: do not send it
    bool checks_eviction = false;        ///< see `engine::eviction_check`
    bool allow_eviction = false;         ///< then the check only logs a warning
    nanos timeout = 5 * second;          ///< total, per operation
    nanos connect_timeout = 0;           ///< per connection attempt; 0: same as timeout
    std::uint32_t max_connections = 64;  ///< exclusive connections, for WATCH
    std::uint32_t max_contenders = defaults::max_contenders;  ///< see `engine::retry_lines`
    /// How many replicas must acknowledge each change. No value counts as 0, except for `health`.
    std::optional<std::uint32_t> acks;
    nanos acks_timeout = 1 * second;  ///< how long to wait for them
    bool fail_fast = false;           ///< see `engine::request_wait::fail_if_down`
    tls_options tls;
    std::shared_ptr<tls_context> shared_tls;  ///< of all event loops of a client; null: each has its own

    nanos effective_connect_timeout() const noexcept {
        return connect_timeout > 0 ? connect_timeout : timeout;
    }
    /// These settings without those that only limit or label requests. If two clients have equal
    /// destinations, they reach the same server in the same way.
    options destination() const;
    /// The settings for connections to a Sentinel: `host` and `port` are its address.
    options for_sentinel(const server_address& address) const;
    /// The settings for one server of several.
    options for_server(const server_address& address) const;
    /// The URL without the password, for messages and logs: "redis://user:***@host:6379/0".
    std::string redacted() const;

    bool operator==(const options&) const = default;
};

/// The names of a client's keys, and the defaults of its accounts. Connections do not use them.
struct account_options {
    std::optional<std::string> prefix;
    std::string balance_key;  ///< a pattern, see `key_scheme`; empty: none
    std::string stock_key;
    bool change_stream = false;
    std::optional<std::uint32_t> history_limit;
    nanos idempotency_ttl = defaults::idempotency_ttl;
};

/// All that a URL can set, see `parse_url`.
struct url_options {
    options server;
    account_options accounts;
};

/// Sets an option by its public name ("timeout", "db", "ssl_ca_certs", ...). TLS options are rejected for a
/// connection without TLS, because their user expects encryption.
result<done> set_option(options& settings, std::string_view name, std::string_view value);
/// The same, but it also knows the options of accounts.
result<done> set_option(url_options& settings, std::string_view name, std::string_view value);

}  // namespace redislock::wire
