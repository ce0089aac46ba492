// The commands on lists that a bounded history needs.
#include <algorithm>

#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {

index_range to_range(std::int64_t first, std::int64_t last, std::size_t size) noexcept {
    const auto length = static_cast<std::int64_t>(size);
    if (first < 0) first = std::max<std::int64_t>(first + length, 0);
    if (last < 0) last += length;
    last = std::min(last, length - 1);
    if (first > last) return {0, 0};
    return {static_cast<std::size_t>(first), static_cast<std::size_t>(last - first + 1)};
}

wire::reply run_lpush(call& call, string_ring* value) {
    const auto key = call.argument(1);
    string_ring& list = value != nullptr ? *value : call.server.keys.make<string_ring>(key);
    for (std::size_t i = 2; i < call.arguments.size(); ++i) list.push_front().assign(call.argument(i));
    call.server.keys.touch(key);
    return make_integer(static_cast<std::int64_t>(list.size()));
}

wire::reply run_ltrim(call& call) {
    const auto first = parse_number(call.argument(2));
    const auto last = parse_number(call.argument(3));
    if (!first || !last) return make_error(not_an_integer);
    const auto value = find_value<string_ring>(call);
    if (!value) return make_error(wrong_type);
    string_ring* list = *value;
    if (list == nullptr) return make_ok();
    const auto range = to_range(*first, *last, list->size());
    if (range.count == 0) {
        call.server.keys.erase(call.argument(1));
        return make_ok();
    }
    list->trim(range.first, range.count);
    call.server.keys.touch(call.argument(1));
    return make_ok();
}

wire::reply run_lrange(call& call) {
    const auto first = parse_number(call.argument(2));
    const auto last = parse_number(call.argument(3));
    if (!first || !last) return make_error(not_an_integer);
    const auto value = find_value<string_ring>(call);
    if (!value) return make_error(wrong_type);
    const string_ring* list = *value;
    const auto range = list != nullptr ? to_range(*first, *last, list->size()) : index_range{0, 0};
    auto reply = make_array(range.count);
    for (std::size_t i = 0; i < range.count; ++i) reply.items.push_back(make_text((*list)[range.first + i]));
    return reply;
}

}  // namespace redislock::memory
