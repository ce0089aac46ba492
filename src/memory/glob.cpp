#include "memory/glob.hpp"

namespace redislock::memory {

// After a mismatch, only the last '*' is extended by one character, so the run time is not exponential.
bool matches_glob(std::string_view pattern, std::string_view text) noexcept {
    bool has_star = false;
    std::string_view retry_pattern;
    std::string_view retry_text;
    while (!text.empty() || !pattern.empty()) {
        if (!pattern.empty() && pattern.front() == '*') {
            pattern.remove_prefix(1);
            has_star = true;
            retry_pattern = pattern;
            retry_text = text;
            continue;
        }
        bool matches = !pattern.empty() && !text.empty();
        if (matches) {
            const char token = pattern.front();
            pattern.remove_prefix(1);
            if (token == '\\' && !pattern.empty()) {
                matches = pattern.front() == text.front();
                pattern.remove_prefix(1);
            } else {
                matches = token == '?' || token == text.front();
            }
        }
        if (matches) {
            text.remove_prefix(1);
            continue;
        }
        if (!has_star || retry_text.empty()) return false;
        retry_text.remove_prefix(1);
        pattern = retry_pattern;
        text = retry_text;
    }
    return true;
}

}  // namespace redislock::memory
