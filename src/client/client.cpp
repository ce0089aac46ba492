// Converts arguments and drives operations, as the bindings do for Python. accounts/checks.hpp has the rules.
#include "client/client.hpp"

#include "accounts/call_operation.hpp"
#include "accounts/checks.hpp"
#include "accounts/make_settings.hpp"
#include "accounts/operations.hpp"
#include "client/backend_factory.hpp"
#include "engine/drivers/thread_driver.hpp"
#include "server_checks/health.hpp"
#include "wire/url.hpp"

namespace redislock {
namespace {

// Names and ids in a message can contain control characters. They become escapes like \x1b.
error escape_message(const error& failure) {
    constexpr std::string_view digits = "0123456789abcdef";
    std::string text;
    for (const char character : failure.message) {
        const auto byte = static_cast<unsigned char>(character);
        const bool is_c1 = text.ends_with('\xC2') && byte >= 0x80 && byte <= 0x9F;  // U+0080 to U+009F
        if (is_c1) text.pop_back();
        if (is_c1 || byte < ' ' || byte == 0x7F) text += {'\\', 'x', digits[byte >> 4U], digits[byte & 15U]};
        else text += character;
    }
    return {failure.code, std::move(text)};
}

}  // namespace

struct client::state {
    accounts::settings settings;
    nanos timeout;
    std::shared_ptr<engine::thread_driver> driver;

    template <engine::intent Intent, class T, class... Parameters, class... Arguments>
    result<T> run(engine::task_with_intent<Intent, T> (*function)(engine::context&, Parameters...),
                  Arguments... values) {
        using type = accounts::call_operation<Intent, T, engine::operation, Parameters...>;
        const auto operation = std::make_shared<type>(timeout, function, std::move(values)...);
        driver->start(operation);  // fails only after `close`, which nobody calls
        driver->wait(*operation, never);
        driver->resumed();
        if (!operation->outcome()) return escape_message(operation->outcome().error());
        return std::move(operation->outcome());
    }

    // The checked arguments of a call.
    struct call {
        accounts::settings settings;
        accounts::change change;
    };

    result<call> to_call(std::string_view user, whole_number value = 0, const change_options& options = {},
                         std::string_view name = "amount", range range = allowed::balance) const {
        auto keys = settings.client->scheme.keys_of(user);
        if (!keys) return keys.error();
        call made{settings, {std::move(*keys), value.number, options.idempotency_key.value_or("")}};
        made.settings.floor = options.floor.number;
        made.settings.memo = options.memo;
        if (!is_utf8(user) || !is_utf8(made.change.idempotency_key) || !is_utf8(options.memo))
            return {errc::invalid_argument, "user, idempotency_key and memo must be valid UTF-8"};
        result<done> checked = done{};
        if (options.idempotency_key) checked = accounts::check_idempotency_key(*options.idempotency_key);
        if (checked) checked = accounts::prepare_change(made.settings, made.change, name, range);
        if (!checked) return checked.error();
        return made;
    }
};

result<client> client::open(std::string_view url, const client_settings& settings) {
    if (!is_utf8(url) || !is_utf8(settings.prefix.value_or("")))
        return {errc::invalid_argument, "the URL and prefix must be valid UTF-8"};
    auto parsed = wire::parse_url(url);
    if (!parsed) return parsed.error();
    auto& [server, chosen] = *parsed;
    if (settings.prefix) chosen.prefix = settings.prefix;
    if (settings.history_limit) chosen.history_limit = settings.history_limit;
    if (settings.change_stream) chosen.change_stream = *settings.change_stream;
    const auto rules = accounts::make_settings(server, chosen);
    if (!rules) return rules.error();
    server.library_version = REDISLOCK_VERSION;
    server.checks_eviction = true;
    const bool is_in_memory = server.scheme == wire::scheme::memory;
    auto reactor = engine::reactor::make(
        make_backend_factory(server, is_in_memory ? memory::server::named(server.path) : nullptr,
                             std::make_shared<engine::outage>()));
    if (!reactor) return reactor.error();
    auto driver = std::make_shared<engine::thread_driver>(std::move(*reactor));
    return client(std::make_shared<state>(state{*rules, server.timeout, std::move(driver)}));
}

change_result client::create(text user, whole_number balance) const {
    const auto call = state_->to_call(user, balance, {}, "balance");
    if (!call) return call.error();
    return state_->run(&accounts::init, call->settings, call->change, /*if_missing=*/true, 0);
}

change_result client::init(text user, whole_number balance) const {
    const auto call = state_->to_call(user, balance, {}, "balance");
    if (!call) return call.error();
    return state_->run(&accounts::init, call->settings, call->change, /*if_missing=*/false, 0);
}

change_result client::withdraw(strategy chosen, text user, whole_number value,
                               const change_options& options) const {
    auto call = state_->to_call(user, value, options, "amount", allowed::payment);
    if (!call) return call.error();
    const auto function = accounts::prepare_withdrawal(call->settings, call->change, chosen);
    return function ? state_->run(*function, call->settings, call->change) : function.error();
}

change_result client::deposit(text user, whole_number value, const change_options& options) const {
    const auto call = state_->to_call(user, value, options, "amount", allowed::payment);
    return call ? state_->run(&accounts::deposit, call->settings, call->change) : call.error();
}

change_result client::transfer(text source, text target, whole_number value,
                               const change_options& options) const {
    const auto from = state_->to_call(source, value, options, "amount", allowed::payment);
    const auto to = state_->to_call(target);
    if (!from || !to) return from ? to.error() : from.error();
    const auto& [keys, sent, key] = from->change;
    auto request = accounts::request_of(keys, -sent, key, from->settings.floor);
    request.budgets.push_back(accounts::request_of(to->change.keys, sent).budgets.front());
    if (auto sorted = accounts::sort_budgets(request.budgets); !sorted) return escape_message(sorted.error());
    const auto moved = state_->run(&accounts::move, from->settings, request);
    if (!moved) return moved.error();
    return result<receipt>(static_cast<const receipt&>(*moved));
}

result<std::optional<amount>> client::balance(text user) const {
    const auto call = state_->to_call(user);
    return call ? state_->run(&accounts::balance, call->settings, call->change.keys) : call.error();
}

result<std::vector<history_entry>> client::history(text user, whole_number limit) const {
    auto call = state_->to_call(user, limit, {}, "limit", allowed::history_limit);
    if (!call) return call.error();
    call->settings.history_limit = static_cast<std::uint32_t>(limit.number);
    return state_->run(&accounts::history, call->settings, call->change.keys);
}

result<health_report> client::health() const { return state_->run(&server_checks::health, state_->settings); }

}  // namespace redislock
