// Text with named fields, the format of records, options and replies: "status=ok budgets=ann;team
// balances=4,4". ledger/fields.lua reads and writes the same format. Values contain no spaces.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "types/amount.hpp"

namespace redislock::accounts {

inline void add_field(std::string& text, std::string_view name, std::string_view value = "yes") {
    text.append(text.empty() ? "" : " ").append(name).append("=").append(value);
}

/// Appends to a list like "3,-,5", in which "-" stands for no number.
inline void add_item(std::string& list, std::optional<amount> number) {
    if (!list.empty()) list += ',';
    list.append(number ? digits(*number).view() : "-");
}

/// The value of a field; empty if there is none.
inline std::string_view field(std::string_view text, std::string_view name) noexcept {
    for (auto at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
        std::string_view rest = text.substr(at + name.size());
        if ((at > 0 && text[at - 1] != ' ') || !rest.starts_with('=')) continue;
        rest.remove_prefix(1);
        return take_until(' ', rest);
    }
    return {};
}

}  // namespace redislock::accounts
