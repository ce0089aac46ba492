// The first commands on a new connection: HELLO, AUTH, SELECT, CLIENT SETNAME. These functions only build
// the commands and interpret the replies.
// https://redis.io/docs/latest/commands/hello/
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "types/result.hpp"
#include "wire/command.hpp"
#include "wire/options.hpp"
#include "wire/reply.hpp"

namespace redislock::wire {

/// A connection that was lost before all requests were answered. CLIENT KILL ensures that the server runs
/// none of them later. The address prevents killing another client with the same id, e.g. after a server
/// restart.
struct lost_client {
    std::int64_t id = 0;
    std::string address;  ///< "ip:port" as seen by the server; empty if unknown

    bool operator==(const lost_client&) const = default;
};

struct handshake_request {
    bool resp3 = true;                         ///< false after a server refused HELLO
    bool exclusive = false;                    ///< also checks that MULTI and EXEC are allowed
    bool replicated = false;                   ///< also checks that WAIT is allowed
    bool checks_eviction = false;              ///< also reads INFO memory
    bool asks_node_id = false;                 ///< also sends CLUSTER MYID
    std::vector<lost_client> lost;             ///< to be killed by this handshake
    std::shared_ptr<const wire::login> login;  ///< instead of the user name and password of the options
};

struct handshake_result {
    bool downgrade = false;      ///< HELLO 3 is not supported: repeat the handshake with resp3 = false
    std::int64_t client_id = 0;  ///< 0: unknown
    std::string address;         ///< of this connection, as seen by the server; empty if unknown
    bool kill_refused = false;   ///< the server forbids CLIENT KILL, or does not know it
    bool name_refused = false;   ///< the same for CLIENT SETNAME
    std::string mode;            ///< "standalone", "cluster" or "sentinel"; empty if unknown
    std::string role;            ///< "master" or "replica"; empty if unknown
    reply memory;                ///< to INFO memory, if the handshake `checks_eviction`; may be an error
    /// Its temporary error, such as LOADING, if the server could not tell its node id yet. Otherwise empty.
    std::string not_ready;
    /// Its id in its cluster; empty text if it belongs to none. No value if it has not told this.
    std::optional<std::string> node_id;
};

commands make_handshake(const options& settings, const handshake_request& request);

/// The command that changes the user of an open connection.
commands make_auth(const login& login);

/// Appends CLIENT KILL for a lost connection.
void add_kill(commands& out, const lost_client& lost);

/// Whether the server has reported this address for a client of the Unix socket at `path`. If so, the client
/// is connected to the server itself, and not to a proxy.
bool is_address_of_unix_socket(std::string_view client_address, const std::string& path);

/// Appends a WAIT that ends at once, to find out whether the server allows this command.
void add_wait_check(commands& out);
/// Fails if the reply to this WAIT shows that changes cannot wait for replicas on this server.
result<done> read_wait_check(const reply& reply);

/// The error if the server sent this error reply and then closed the connection instead of answering the
/// whole handshake. It does this if it has too many clients, for example.
error to_refusal(const reply& failure, const options& settings, const handshake_request& request = {});

/// The text of an error reply to a login, for messages. Servers and proxies may repeat the password in it.
std::string without_password(std::string_view text, const login& login);

/// Interprets all replies to `make_handshake(settings, request)`.
result<handshake_result> read_handshake(const options& settings, const handshake_request& request,
                                        std::span<const reply> replies);

}  // namespace redislock::wire
