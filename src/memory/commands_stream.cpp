// The commands on streams that the change stream needs. There are no consumer groups.
#include <algorithm>
#include <charconv>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"
#include "memory/stream.hpp"
#include "types/amount.hpp"

namespace redislock::memory {
namespace {

constexpr std::string_view invalid_id = "ERR Invalid stream ID specified as stream command argument";
constexpr stream_id max_id{UINT64_MAX, UINT64_MAX};

std::optional<std::uint64_t> parse_id_part(std::string_view text) noexcept {
    std::uint64_t value = 0;
    const char* end = text.data() + text.size();
    const auto read = std::from_chars(text.data(), end, value);
    if (text.empty() || read.ec != std::errc{} || read.ptr != end) return std::nullopt;
    return value;
}

wire::reply entry_reply(const stream_id& id, const std::vector<std::string>& strings) {
    auto fields = make_array(strings.size());
    for (const auto& text : strings) fields.items.push_back(make_text(text));
    return make_pair(make_text(to_text(id)), std::move(fields));
}

// One end of a range: an id, or "-" or "+" for the first or last entry.
std::optional<stream_id> parse_end(std::string_view text, bool upper) noexcept {
    if (text == "-") return stream_id{};
    if (text == "+") return max_id;
    return parse_stream_id(text, upper ? UINT64_MAX : 0);
}

}  // namespace

std::string to_text(stream_id id) { return std::to_string(id.ms) + "-" + std::to_string(id.seq); }

std::optional<stream_id> parse_stream_id(std::string_view text, std::uint64_t default_seq) noexcept {
    const auto dash = text.find('-');
    const auto ms = parse_id_part(text.substr(0, dash));
    const auto seq =
        dash == std::string_view::npos ? std::optional(default_seq) : parse_id_part(text.substr(dash + 1));
    if (!ms || !seq) return std::nullopt;
    return stream_id{*ms, *seq};
}

wire::reply run_xadd(call& call) {
    constexpr std::size_t first = 3;  // the index of the first field
    if ((call.arguments.size() - first) % 2 != 0) return arity_error("XADD");
    const auto argument = call.argument(2);
    const auto id = argument == "*" ? std::optional(stream_id{}) : parse_stream_id(argument);
    if (!id) return make_error(invalid_id);
    if (argument != "*" && *id == stream_id{}) {
        return make_error("ERR The ID specified in XADD must be greater than 0-0");
    }
    const auto found = find_value<stream>(call);
    if (!found) return make_error(wrong_type);
    if (*found != nullptr && argument != "*" && *id <= (*found)->last_id) {
        return make_error("ERR The ID specified in XADD is equal or smaller than the target stream top item");
    }
    stream& target = *found != nullptr ? **found : call.server.keys.make<stream>(call.argument(1));
    const auto now = static_cast<std::uint64_t>(call.server.clock.wall() / millisecond);
    target.last_id = argument == "*" ? target.next_id(now) : *id;
    auto& fields = target.entries[target.last_id];
    for (std::size_t i = first; i < call.arguments.size(); ++i) fields.emplace_back(call.argument(i));
    call.server.keys.touch(call.argument(1));
    return make_text(to_text(target.last_id));
}

wire::reply run_xrange(call& call) {
    const auto from = parse_end(call.argument(2), false);
    const auto to = parse_end(call.argument(3), true);
    if (!from || !to) return make_error(invalid_id);
    std::int64_t remaining = -1;  // negative: no limit
    if (call.arguments.size() > 4) {
        const auto argument = call.arguments.size() == 6 && is_keyword(call.argument(4), "COUNT")
                                  ? parse_number(call.argument(5))
                                  : std::nullopt;
        if (!argument) return make_error(call.arguments.size() == 6 ? not_an_integer : syntax_error);
        remaining = std::max<std::int64_t>(*argument, 0);
    }
    const auto found = find_value<stream>(call);
    if (!found) return make_error(wrong_type);
    auto reply = make_array();
    if (*found == nullptr) return reply;
    if (remaining == 0) return make_nil();  // as in Redis
    const auto& entries = (*found)->entries;
    auto position = entries.lower_bound(*from);
    for (; position != entries.end() && remaining != 0; ++position, --remaining) {
        if (position->first > *to) break;
        reply.items.push_back(entry_reply(position->first, position->second));
    }
    return reply;
}

}  // namespace redislock::memory
