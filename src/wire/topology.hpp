// What a cluster says about its servers, and redirections.
// https://redis.io/docs/latest/commands/cluster-slots/
// https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/#redirection-and-resharding
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "types/result.hpp"
#include "wire/reply.hpp"

namespace redislock::wire {

/// An empty host means: the host of the server that sent this address.
struct server_address {
    std::string host;
    std::uint16_t port = 0;

    bool operator==(const server_address&) const = default;
};

/// "host:port", or "[address]:port" for IPv6.
std::string to_text(const server_address& address);
/// Reads "host:port"; the port follows the last colon.
std::optional<server_address> parse_address(std::string_view text);

/// A node in the reply to CLUSTER SLOTS.
struct listed_node {
    server_address address;
    std::string id;  ///< it stays the same when the address changes; empty if the reply has none

    bool operator==(const listed_node&) const = default;
};

/// A range of hash slots, and the servers that hold it.
struct slot_range {
    std::uint16_t first = 0;
    std::uint16_t last = 0;
    listed_node master;
    std::vector<listed_node> replicas;
    /// False if the master is listed with port 0. Redis does this if another node has answered at the
    /// master's address, as after a restart without its files.
    bool has_address = true;
};

/// Reads the reply to CLUSTER SLOTS.
result<std::vector<slot_range>> parse_slots(const reply& reply);

/// Reads the reply to ROLE; false for an error reply. https://redis.io/docs/latest/commands/role/
bool is_master_role(const reply& reply);

/// Why a server refused a request and applied nothing, although another server, or the same one later, may
/// accept it.
struct refusal {
    enum class kind : std::uint8_t {
        moved,        ///< another server holds the slot
        ask,          ///< the slot is being moved, and the key may be on another server already
        unavailable,  ///< this server is a replica, or the slot is unavailable for now
    };
    refusal::kind kind = kind::unavailable;
    std::uint16_t slot = 0;  ///< for `moved` and `ask`
    server_address address;  ///< for `moved` and `ask`
    std::string text;        ///< the error reply
};

/// Empty if the reply is a success or an error that other servers would return, too.
std::optional<refusal> read_refusal(const reply& reply);

}  // namespace redislock::wire
