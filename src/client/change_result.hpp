// What the public client returns for a change. Unlike a result<receipt>, it is false after a refusal.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "accounts/account.hpp"
#include "types/result.hpp"

namespace redislock {

/// A success, a refusal such as status::insufficient, or an error. Each method works for all three.
class [[nodiscard]] change_result {
public:
    explicit(false) change_result(result<accounts::receipt> outcome) : outcome_(std::move(outcome)) {}
    explicit(false) change_result(error failure) : outcome_(std::move(failure)) {}

    /// True only for status::ok: this call has applied the change, or an earlier one with its key.
    explicit operator bool() const { return status() == redislock::status::ok; }

    /// The name of the status, such as "insufficient", or the message of the error.
    std::string reason() const {
        return outcome_ ? std::string(to_string(outcome_->status)) : outcome_.error().message;
    }

    /// Empty after an error.
    std::optional<redislock::status> status() const {
        if (!outcome_) return std::nullopt;
        return outcome_->status;
    }

    /// The balance and other details. Empty after an error.
    std::optional<accounts::receipt> receipt() const {
        if (!outcome_) return std::nullopt;
        return *outcome_;
    }

    /// Empty after a success or a refusal.
    std::optional<errc> error_code() const {
        if (outcome_) return std::nullopt;
        return outcome_.error().code;
    }

    /// Whether the change may have been applied, although this result is false. Then repeat the call only
    /// with the same idempotency key, and never after errc::partly_applied.
    bool outcome_unknown() const {
        const auto code = error_code();
        return code && (is_unknown_outcome(*code) || *code == errc::protocol);
    }

private:
    result<accounts::receipt> outcome_;
};

}  // namespace redislock
