// Commands on single members of sorted sets; for ranges, see commands_score_range.cpp.
// https://redis.io/docs/latest/commands/zadd/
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

}  // namespace redislock::memory
