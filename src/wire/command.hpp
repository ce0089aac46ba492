// Encodes commands as RESP: arrays of bulk strings.
// https://redis.io/docs/latest/develop/reference/protocol-spec/#sending-commands-to-a-redis-server
#pragma once

#include <charconv>
#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>

#include "types/amount.hpp"

namespace redislock::wire {

/// Several texts, e.g. a std::vector<std::string>.
template <class T>
concept text_list = !std::convertible_to<const T&, std::string_view> && requires(const T& list) {
    list.begin();
    list.size();
};

/// The encoded bytes of one or more commands, and their number.
class commands {
public:
    /// Appends one command. An argument is a text, an integer (true: 1, false: 0) or a list of texts.
    template <class... Arguments>
    commands& add(const Arguments&... arguments) {
        begin((count_of(arguments) + ...));
        (argument(arguments), ...);
        return *this;
    }

    /// For a number of arguments that is known only at run time: call `begin(n)`, then `argument` n times.
    void begin(std::size_t arguments) {
        header('*', arguments);
        ++count_;
    }
    void argument(std::string_view text) {
        header('$', text.size());
        bytes_.append(text).append("\r\n");
    }
    template <std::integral Integer>
    void argument(Integer value) {
        argument(digits(static_cast<std::int64_t>(value)).view());
    }
    void argument(const text_list auto& texts) {
        for (const auto& text : texts) argument(std::string_view(text));
    }

    void clear() noexcept {
        bytes_.clear();
        count_ = 0;
    }

    const std::string& bytes() const noexcept { return bytes_; }
    std::string& bytes() noexcept { return bytes_; }
    std::uint32_t count() const noexcept { return count_; }
    /// Call this after commands were added to `bytes`, or removed.
    void set_count(std::uint32_t count) noexcept { count_ = count; }

private:
    template <class Argument>
    static std::size_t count_of([[maybe_unused]] const Argument& argument) noexcept {
        if constexpr (text_list<Argument>) return argument.size();
        else return 1;
    }
    void header(char kind, std::size_t value) {
        char text[24];
        text[0] = kind;
        char* end = std::to_chars(text + 1, text + sizeof text - 2, value).ptr;
        *end++ = '\r';
        *end++ = '\n';
        bytes_.append(text, end);
    }

    std::string bytes_;
    std::uint32_t count_ = 0;
};

}  // namespace redislock::wire
