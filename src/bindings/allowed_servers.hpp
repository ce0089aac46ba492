// The servers that a test run may change. While the protection is on, all other servers get no request with
// the intent `begin` or `remove`. `engine::admit` asks `refuse_unless_allowed`.
//
// All functions are thread-safe, and look up no host name. They use no mutex, because a forked child
// inherits the protection, and shares the list with its parent.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "types/error.hpp"
#include "wire/options.hpp"

namespace redislock::bindings {

struct database_address {
    std::string address;                 ///< "host:port", or the path of a Unix socket
    std::optional<std::int64_t> number;  ///< empty: all databases, of all services
    std::string service;                 ///< the name of a master, if the address is that of a Sentinel

    bool operator==(const database_address&) const = default;
};

/// One entry for each address in the client's URL; none for memory://. Loopback hosts become "localhost".
std::vector<database_address> databases_of(const wire::options& client);

/// A database is allowed while it has had more calls of `allow_database` than of `revoke_database`.
void allow_database(const database_address& database);
void revoke_database(const database_address& database);
std::vector<database_address> allowed_databases();

/// Whether each address in the client's URL is allowed, or has been. True for memory://.
bool was_allowed(const wire::options& client);

/// Turns the protection on, with `advice` for its errors. nullopt turns it off.
void protect_other_servers(const std::optional<std::string>& advice);

/// The error for a change by this client, if the protection refuses it. Counts the refusal.
std::optional<error> refuse_unless_allowed(const wire::options& client);
/// The refusals in this process, by the URL without its password.
std::map<std::string, std::int64_t> count_refusals();

}  // namespace redislock::bindings
