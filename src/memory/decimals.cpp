#include "memory/decimals.hpp"

#include <algorithm>
#include <charconv>
#include <clocale>
#include <cmath>
#include <cstdint>
#include <cstdlib>
#ifdef __APPLE__
#include <xlocale.h>
#else
#include <locale.h>  // NOLINT(modernize-deprecated-headers): newlocale is POSIX's
#endif

#include "types/amount.hpp"

namespace redislock::memory {
namespace {

const locale_t c_locale = newlocale(LC_ALL_MASK, "C", nullptr);

// digits * 10^exponent
struct decimal {
    std::string digits;
    int exponent = 0;
};

// `value` is finite and positive.
decimal shortest_decimal(double value) {
    char text[32];  // such as "1.25e+02"
    char* const end = std::to_chars(text, std::end(text), value, std::chars_format::scientific).ptr;
    char* const exponent_mark = std::ranges::find(text, end, 'e');
    decimal number{.digits = std::string(text, exponent_mark)};
    std::erase(number.digits, '.');
    const int magnitude = std::stoi(std::string(exponent_mark + 1, end));
    number.exponent = magnitude - static_cast<int>(number.digits.size()) + 1;
    return number;
}

// Chooses between plain and exponential notation like the library fpconv, which Redis uses.
std::string format(const decimal& number) {
    const int count = static_cast<int>(number.digits.size());
    const int magnitude = number.exponent + count - 1;  // exponent of the first digit
    const int distance = std::abs(magnitude);
    if (number.exponent >= 0 && distance < count + 7) {
        return number.digits + std::string(static_cast<std::size_t>(number.exponent), '0');
    }
    if (number.exponent < 0 && (number.exponent > -7 || distance < 4)) {
        const int whole = count + number.exponent;
        if (whole <= 0) return "0." + std::string(static_cast<std::size_t>(-whole), '0') + number.digits;
        const auto point = static_cast<std::size_t>(whole);
        return number.digits.substr(0, point) + "." + number.digits.substr(point);
    }
    std::string text = number.digits.substr(0, 1);
    if (count > 1) text += "." + number.digits.substr(1);
    return text + "e" + (magnitude < 0 ? "-" : "+") + std::to_string(distance);
}

}  // namespace

c_locale_scope::c_locale_scope() noexcept : previous_(uselocale(c_locale)) {}

c_locale_scope::~c_locale_scope() { uselocale(static_cast<locale_t>(previous_)); }

std::string to_decimal(double value) {
    constexpr double limit = 4611686018427387904.0;  // 2^62; smaller whole numbers are written as integers
    if (std::isnan(value)) return "nan";
    if (std::isinf(value)) return value > 0 ? "inf" : "-inf";
    if (value > -limit && value < limit && value == std::trunc(value)) {
        return std::string(digits(static_cast<std::int64_t>(value)).view());
    }
    return (value < 0 ? "-" : "") + format(shortest_decimal(std::fabs(value)));
}

std::optional<double> parse_decimal(std::string_view text) {
    if (text.empty() || text.front() == ' ' || (text.front() >= '\t' && text.front() <= '\r')) {
        return std::nullopt;
    }
    const c_locale_scope scope;
    const std::string whole(text);
    char* end = nullptr;
    const double value = std::strtod(whole.c_str(), &end);
    if (end != whole.c_str() + whole.size() || std::isnan(value)) return std::nullopt;
    // Like Redis, reject numbers that overflow to infinity.
    if (std::isinf(value) && text.find_first_of("iI") == std::string_view::npos) return std::nullopt;
    return value;
}

}  // namespace redislock::memory
