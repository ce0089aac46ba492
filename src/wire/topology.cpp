#include "wire/topology.hpp"

#include <array>

#include "types/amount.hpp"
#include "types/hash_slot.hpp"
#include "wire/server_error.hpp"

namespace redislock::wire {
namespace {

std::optional<std::uint16_t> parse_bounded(std::string_view text, std::int64_t max) {
    const auto number = parse_integer(text);
    if (!number || *number < 0 || *number > max) return std::nullopt;
    return static_cast<std::uint16_t>(*number);
}

// A server is listed as [host, port, node id, metadata]. The host is null, "" or "?" if the server does not
// know its own address.
std::optional<listed_node> read_server(const reply& server) {
    if (server.items.size() < 2 || server.items[1].integer < 1 || server.items[1].integer > 65535)
        return std::nullopt;
    const std::string& host = server.items[0].text;
    const auto port = static_cast<std::uint16_t>(server.items[1].integer);
    return listed_node{.address = {host == "?" ? std::string{} : host, port},
                       .id = server.items.size() > 2 ? server.items[2].text : std::string{}};
}

bool has_port_0(const reply& server) {
    return server.items.size() > 2 && server.items[1].type == reply::kind::integer &&
           server.items[1].integer == 0;
}

// Reads "SLOT HOST:PORT".
std::optional<refusal> read_redirection(enum refusal::kind kind, std::string_view text,
                                        const std::string& reply) {
    const auto slot = parse_bounded(take_until(' ', text), slot_count - 1);
    // See `slot_range::has_address`.
    if (slot && text.ends_with(":0")) return refusal{refusal::kind::unavailable, 0, {}, reply};
    auto address = parse_address(take_until(' ', text));
    if (!slot || !address) return std::nullopt;
    return refusal{kind, *slot, std::move(*address), reply};
}

}  // namespace

std::string to_text(const server_address& address) {
    const bool is_ipv6 = address.host.contains(':');
    return (is_ipv6 ? "[" + address.host + "]" : address.host) + ":" + std::to_string(address.port);
}

std::optional<server_address> parse_address(std::string_view text) {
    const auto colon = text.rfind(':');
    if (colon == std::string_view::npos) return std::nullopt;
    const auto port = parse_bounded(text.substr(colon + 1), 65535);
    if (!port || *port == 0) return std::nullopt;
    auto host = text.substr(0, colon);
    if (host.size() > 1 && host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
    return server_address{std::string(host == "?" ? std::string_view{} : host), *port};
}

result<std::vector<slot_range>> parse_slots(const reply& reply) {
    if (reply.is_failure()) return to_error(reply);
    std::vector<slot_range> ranges;
    for (const auto& item : reply.items) {
        if (item.items.size() < 3) return unexpected_reply(reply);
        slot_range range;
        const std::int64_t first = item.items[0].integer;
        const std::int64_t last = item.items[1].integer;
        const wire::reply& listed = item.items[2];
        range.has_address = !has_port_0(listed);
        auto master =
            range.has_address ? read_server(listed) : listed_node{.address = {}, .id = listed.items[2].text};
        if (first < 0 || last < first || last >= slot_count || !master) return unexpected_reply(reply);
        range.first = static_cast<std::uint16_t>(first);
        range.last = static_cast<std::uint16_t>(last);
        range.master = std::move(*master);
        for (std::size_t i = 3; i < item.items.size(); ++i) {
            if (auto replica = read_server(item.items[i])) range.replicas.push_back(std::move(*replica));
        }
        ranges.push_back(std::move(range));
    }
    return ranges;
}

// A master replies ["master", its offset, its replicas].
bool is_master_role(const reply& reply) { return !reply.items.empty() && reply.items[0].text == "master"; }

std::optional<refusal> read_refusal(const reply& reply) {
    if (!reply.is_failure() || reply.failed_with(partly_applied_code)) return std::nullopt;
    std::string_view text = reply.text;
    // If the server's state changed after commands were queued, EXEC puts this before the error.
    constexpr std::string_view discarded = "EXECABORT Transaction discarded because of: ";
    if (text.starts_with(discarded)) text.remove_prefix(discarded.size());
    const std::string_view error = text;
    const auto code = take_until(' ', text);
    if (code == "MOVED") return read_redirection(refusal::kind::moved, text, reply.text);
    if (code == "ASK") return read_redirection(refusal::kind::ask, text, reply.text);
    refusal unavailable{refusal::kind::unavailable, 0, {}, reply.text};
    constexpr std::array<std::string_view, 5> temporary{"READONLY", "LOADING", "MASTERDOWN", "CLUSTERDOWN",
                                                        "TRYAGAIN"};
    for (const auto temporary_code : temporary) {
        if (code == temporary_code) return unavailable;
    }
    // Servers before 7.0 put the errors of a script into a longer text: "ERR Error running script ...:
    // -READONLY ...".
    if (error.contains("-READONLY") || error.contains("-LOADING")) return unavailable;
    return std::nullopt;
}

}  // namespace redislock::wire
