#include "locks/target.hpp"

#include <algorithm>

namespace redislock::locks {

std::string_view letter_of(kind kind) noexcept {
    static constexpr std::string_view letters = "mprw";
    return letters.substr(letters.find(static_cast<char>(kind)), 1);
}

lock_keys::lock_keys(std::string_view lock_name, const key_space& space)
    : name(lock_name), start(space.start()), key(space.key_of(name)) {
    const std::string prefix = side_key_prefix(key);
    queue = prefix + "queue";
    waiters = prefix + "waiters";
    alive = prefix + "alive";
    fence = prefix + "fence";
    holders = prefix + "holders";
    absent = prefix + "absent";
}

result<target> target::make(const std::vector<std::string>& names, locks::kind kind, std::uint32_t limit,
                            const key_space& space) {
    target made;
    made.kind = kind;
    made.limit = limit;
    auto sorted = names;  // the same order for all callers, also in messages
    std::ranges::sort(sorted);
    if (sorted.empty()) return {errc::invalid_argument, "names must contain at least one name"};
    if (std::ranges::adjacent_find(sorted) != sorted.end()) {
        return {errc::invalid_argument, "names must not contain a name twice"};
    }
    if (sorted.size() > 1 && kind != kind::mutex) {
        return {errc::invalid_argument, "several locks can be acquired together only if they are mutexes"};
    }
    made.locks.reserve(sorted.size());
    for (const auto& name : sorted) {
        if (name.empty()) return {errc::invalid_argument, "name must not be empty"};
        const std::string& key = made.locks.emplace_back(name, space).key;
        if (sorted.size() > 1) made.packed_keys += std::to_string(key.size()) + ":" + key;
    }
    return made;
}

std::string target::words() const {
    std::string text = "'" + locks.front().name + "'";
    for (std::size_t i = 1; i < locks.size(); ++i) {
        text += i + 1 < locks.size() ? ", '" : " and '";
        text += locks[i].name + "'";
    }
    return text;
}

}  // namespace redislock::locks
