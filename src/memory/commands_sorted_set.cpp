// Commands on sorted sets.
// https://redis.io/docs/latest/commands/zadd/
// https://redis.io/docs/latest/commands/zrange/
#include <iterator>
#include <optional>
#include <span>
#include <vector>

#include "memory/decimals.hpp"
#include "memory/handlers.hpp"
#include "memory/replies.hpp"

namespace redislock::memory {
namespace {

constexpr std::string_view not_a_float = "ERR value is not a valid float";

struct zadd_options {
    bool only_new = false;
    bool only_existing = false;
};

// Returns the index of the first argument after the options.
std::size_t parse_options(const call& call, zadd_options& options) noexcept {
    std::size_t position = 2;
    for (; position < call.arguments.size(); ++position) {
        if (is_keyword(call.argument(position), "NX")) options.only_new = true;
        else if (is_keyword(call.argument(position), "XX")) options.only_existing = true;
        else break;
    }
    return position;
}

// Parses the scores of all (score, member) pairs. Nothing if one is invalid.
std::optional<std::vector<double>> parse_scores(std::span<const std::string_view> pairs) {
    std::vector<double> scores;
    for (std::size_t i = 0; i < pairs.size(); i += 2) {
        const auto score = parse_decimal(pairs[i]);
        if (!score) return std::nullopt;
        scores.push_back(*score);
    }
    return scores;
}

wire::reply add(call& call, const zadd_options& options, std::span<const std::string_view> pairs) {
    const auto scores = parse_scores(pairs);
    if (!scores) return make_error(not_a_float);
    const auto found = find_value<sorted_set>(call);
    if (!found) return make_error(wrong_type);
    sorted_set* set = *found;
    std::int64_t added = 0;
    for (std::size_t i = 0; i < scores->size(); ++i) {
        const auto member = pairs[2 * i + 1];
        const double score = (*scores)[i];
        const double* old_score = set != nullptr ? set->score_of(member) : nullptr;
        const bool is_new = old_score == nullptr;
        if (is_new ? options.only_existing : options.only_new) continue;
        if (is_new) ++added;
        else if (score == *old_score) continue;  // no change for watchers
        if (set == nullptr) set = &call.server.keys.make<sorted_set>(call.argument(1));
        set->set(member, score);
        call.server.keys.touch(call.argument(1));
    }
    return make_integer(added);
}

constexpr std::string_view invalid_bound = "ERR min or max is not a float";

struct range_options {
    bool with_scores = false;
    std::int64_t offset = 0;
    std::int64_t count = -1;
};

std::optional<std::string_view> parse_options(const call& call, bool by_score, range_options& options) {
    for (std::size_t i = 4; i < call.arguments.size(); ++i) {
        const auto option = call.argument(i);
        if (is_keyword(option, "WITHSCORES")) {
            options.with_scores = true;
        } else if (by_score && is_keyword(option, "LIMIT") && i + 2 < call.arguments.size()) {
            const auto offset = parse_number(call.argument(i + 1));
            const auto count = parse_number(call.argument(i + 2));
            if (!offset || !count) return not_an_integer;
            options.offset = *offset;
            options.count = *count;
            i += 2;
        } else {
            return syntax_error;
        }
    }
    return std::nullopt;
}

struct score_bound {
    double value = 0;
    bool exclusive = false;
};

// "5", "(5", "-inf", "+inf".
std::optional<score_bound> parse_bound(std::string_view text) {
    const bool exclusive = text.starts_with('(');
    if (exclusive) text.remove_prefix(1);
    if (text.empty()) return score_bound{0, exclusive};  // as in Redis
    const auto value = parse_decimal(text);
    if (!value) return std::nullopt;
    return score_bound{*value, exclusive};
}

struct member_range {
    sorted_set::iterator begin;
    sorted_set::iterator end;
};

member_range range_by_score(const sorted_set& set, const score_bound& min, const score_bound& max) {
    auto first = set.lower_bound(min.value);
    while (min.exclusive && first != set.end() && first->first == min.value) ++first;
    auto last = first;
    const auto fits = [&](double score) { return max.exclusive ? score < max.value : score <= max.value; };
    while (last != set.end() && fits(last->first)) ++last;
    return {first, last};
}

member_range range_by_index(const sorted_set& set, std::int64_t first, std::int64_t last) {
    const auto range = to_range(first, last, set.size());
    const auto begin = std::next(set.begin(), static_cast<std::ptrdiff_t>(range.first));
    return {begin, std::next(begin, static_cast<std::ptrdiff_t>(range.count))};
}

// Appends a member. Its score follows as the next item or, if `nested`, both form an array, as in RESP3.
void append_member(wire::reply& reply, const sorted_set::member& member, bool with_score, bool nested) {
    if (with_score && nested) {
        reply.items.push_back(make_pair(make_text(member.second), make_text(to_decimal(member.first))));
        return;
    }
    reply.items.push_back(make_text(member.second));
    if (with_score) reply.items.push_back(make_text(to_decimal(member.first)));
}

wire::reply make_range_reply(const call& call, const member_range& range, const range_options& options) {
    auto reply = make_array();
    if (options.offset < 0) return reply;
    std::int64_t skip = options.offset;
    std::int64_t remaining = options.count;  // negative: no limit
    for (auto member = range.begin; member != range.end && remaining != 0; ++member) {
        if (skip-- > 0) continue;
        --remaining;
        append_member(reply, *member, options.with_scores, !call.in_script);
    }
    return reply;
}

// Counts the members between two scores and, if `removes`, removes them.
wire::reply count_by_score(call& call, bool removes) {
    const auto min = parse_bound(call.argument(2));
    const auto max = parse_bound(call.argument(3));
    if (!min || !max) return make_error(invalid_bound);
    const auto set = find_value<sorted_set>(call);
    if (!set) return make_error(wrong_type);
    if (*set == nullptr) return make_integer(0);
    auto range = range_by_score(**set, *min, *max);
    const std::int64_t count = std::distance(range.begin, range.end);
    if (removes && count > 0) {
        while (range.begin != range.end) range.begin = (*set)->erase(range.begin);
        after_removal(call, **set);
    }
    return make_integer(count);
}

}  // namespace

wire::reply run_zadd(call& call) {
    zadd_options options;
    const auto pairs = std::span(call.arguments).subspan(parse_options(call, options));
    if (pairs.empty() || pairs.size() % 2 != 0) return make_error(syntax_error);
    if (options.only_new && options.only_existing) {
        return make_error("ERR XX and NX options at the same time are not compatible");
    }
    return add(call, options, pairs);
}

wire::reply run_zscore(call& call, sorted_set* set) {
    const double* score = set != nullptr ? set->score_of(call.argument(2)) : nullptr;
    return score != nullptr ? make_text(to_decimal(*score)) : make_nil();
}

wire::reply run_zrank(call& call, sorted_set* set) {
    if (set == nullptr) return make_nil();
    const auto member = set->find(call.argument(2));
    return member != set->end() ? make_integer(std::distance(set->begin(), member)) : make_nil();
}

// ---- Ranges, by score or by index

wire::reply run_zrange(call& call) {
    range_options options;
    if (const auto error = parse_options(call, false, options)) return make_error(*error);
    const auto first = parse_number(call.argument(2));
    const auto last = parse_number(call.argument(3));
    if (!first || !last) return make_error(not_an_integer);
    const auto set = find_value<sorted_set>(call);
    if (!set) return make_error(wrong_type);
    if (*set == nullptr) return make_array();
    return make_range_reply(call, range_by_index(**set, *first, *last), options);
}

wire::reply run_zrangebyscore(call& call) {
    range_options options;
    if (const auto error = parse_options(call, true, options)) return make_error(*error);
    const auto min = parse_bound(call.argument(2));
    const auto max = parse_bound(call.argument(3));
    if (!min || !max) return make_error(invalid_bound);
    const auto set = find_value<sorted_set>(call);
    if (!set) return make_error(wrong_type);
    if (*set == nullptr) return make_array();
    return make_range_reply(call, range_by_score(**set, *min, *max), options);
}

wire::reply run_zcount(call& call) { return count_by_score(call, false); }

wire::reply run_zremrangebyscore(call& call) { return count_by_score(call, true); }

}  // namespace redislock::memory
