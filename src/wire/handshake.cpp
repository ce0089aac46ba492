#include "wire/handshake.hpp"

#include <algorithm>
#include <array>
#include <cctype>
#include <format>

#include "wire/server_error.hpp"

namespace redislock::wire {
namespace {

// The commands of a handshake, in this order.
enum class step : std::uint8_t {
    hello,
    auth,
    client_id,
    client_info,
    library,
    version,
    set_name,
    select,
    memory,
    node_id,
    kill,
    wait,
    multi,
    exec
};
constexpr std::array<std::string_view, 14> command_names{
    "HELLO",  "AUTH", "CLIENT ID",    "CLIENT INFO", "CLIENT SETINFO", "CLIENT SETINFO", "CLIENT SETNAME",
    "SELECT", "INFO", "CLUSTER MYID", "CLIENT KILL", "WAIT",           "MULTI",          "EXEC"};

// A user name without a password is sent, too: the server may not require one, and without AUTH the
// connection would belong to the default user.
bool authenticates(const login& login) noexcept { return !login.username.empty() || !login.password.empty(); }

login login_of(const options& settings, const handshake_request& request) {
    return request.login ? *request.login : login{settings.username, settings.password};
}

std::vector<step> make_steps(const options& settings, const handshake_request& request) {
    std::vector<step> steps;
    if (request.resp3) {
        steps.push_back(step::hello);
    } else {
        if (authenticates(login_of(settings, request))) steps.push_back(step::auth);
        steps.push_back(step::client_id);
    }
    steps.push_back(step::client_info);
    if (!settings.library_version.empty()) steps.insert(steps.end(), {step::library, step::version});
    if (!settings.client_name.empty()) steps.push_back(step::set_name);
    if (settings.db != 0) steps.push_back(step::select);
    if (request.checks_eviction) steps.push_back(step::memory);
    if (request.asks_node_id) steps.push_back(step::node_id);
    steps.insert(steps.end(), request.lost.size(), step::kill);
    if (request.replicated) steps.push_back(step::wait);
    if (request.exclusive) {
        steps.push_back(step::multi);
        steps.push_back(step::exec);
    }
    return steps;
}

void add_hello(commands& out, const login& login) {
    if (!authenticates(login)) {
        out.add("HELLO", "3");
    } else {
        const std::string_view user = login.username.empty() ? "default" : std::string_view(login.username);
        out.add("HELLO", "3", "AUTH", user, login.password);
    }
}

void add_auth(commands& out, const login& login) {
    if (login.username.empty()) out.add("AUTH", login.password);
    else out.add("AUTH", login.username, login.password);
}

// Servers before 6.0 do not know HELLO; some proxies support only protocol 2.
bool refuses_hello(const reply& reply) {
    return reply.failed_with("NOPROTO") ||
           (reply.failed_with("ERR") && reply.text.contains("unknown command"));
}

// HELLO replies with a map: key, value, key, value ...
void parse_hello(handshake_result& handshake, const reply& reply) {
    for (std::size_t i = 0; i + 1 < reply.items.size(); i += 2) {
        const std::string& name = reply.items[i].text;
        const auto& value = reply.items[i + 1];
        if (name == "id") handshake.client_id = value.integer;
        else if (name == "mode") handshake.mode = value.text;
        else if (name == "role") handshake.role = value.text;
    }
}

constexpr std::size_t max_address_length = 256;  // more than an IPv6 address or the path of a socket needs

// CLIENT INFO replies "id=3 addr=10.0.0.7:5000 laddr=...". The address may be a path that contains spaces.
std::string parse_client_address(std::string_view text) {
    constexpr std::string_view before = " addr=";
    const auto begin = text.find(before);
    if (begin == std::string_view::npos) return {};
    const auto rest = text.substr(begin + before.size());
    const auto address = rest.substr(0, rest.find(" laddr="));
    return address.size() > max_address_length ? std::string{} : std::string(address);
}

// An ACL may forbid CLUSTER MYID, and some servers do not know it.
std::optional<std::string> parse_node_id(const reply& reply) {
    if (reply.is_failure() && reply.text.ends_with("cluster support disabled")) return "";
    if (reply.type != reply::kind::text || reply.text.empty()) return std::nullopt;
    return reply.text;
}

// Servers may shorten a password or change its line breaks, so its beginning counts. A short password counts
// only as a whole word, because "x" is a part of many replies.
bool repeats_password(std::string_view text, std::string_view password) {
    constexpr std::size_t long_enough = 8;
    std::string start(password.substr(0, long_enough));
    std::ranges::replace_if(start, [](char c) { return c == '\r' || c == '\n'; }, ' ');
    if (start.empty()) return false;
    const auto is_in_word = [&](std::size_t at) {
        return at < text.size() && std::isalnum(static_cast<unsigned char>(text[at])) != 0;
    };
    for (auto at = text.find(start); at != std::string_view::npos; at = text.find(start, at + 1)) {
        const bool is_word = (at == 0 || !is_in_word(at - 1)) && !is_in_word(at + start.size());
        if (is_word || start.size() == long_enough) return true;
    }
    return false;
}

error to_handshake_error(std::string_view command, const reply& reply, const options& settings,
                         const handshake_request& request) {
    auto shown = reply;
    shown.text = without_password(reply.text, login_of(settings, request));
    if (reply.failed_with("NOAUTH") || reply.failed_with("WRONGPASS") ||
        reply.text.contains("invalid password") || reply.text.contains("without any password configured")) {
        std::string advice = "set them in the URL or with username= and password=";
        if (settings.credentials) advice = "credentials= has returned them";
        else if (settings.is_sentinel) advice = "set sentinel_username= and sentinel_password=";
        return {errc::authentication,
                std::format("the server at {} refused the user name or password ({}); {}",
                            settings.redacted(), shown.text, advice)};
    }
    if (command == "SELECT" && reply.failed_with("ERR")) {  // other errors, like BUSY, are temporary
        return {errc::configuration, std::format("the server refused db={}: {}", settings.db, shown.text)};
    }
    auto failure = to_error(shown);
    failure.message = std::format("{} refused {}: {}", settings.redacted(), command, failure.message);
    return failure;
}

}  // namespace

std::string without_password(std::string_view text, const login& login) {
    text = text.substr(0, text.find(", with args beginning with"));  // Redis, for an unknown command
    if (!repeats_password(text, login.password)) return std::string(text);
    // Hides the whole text. In a well-known text, a gap would show which word the password is.
    const auto code = text.substr(0, text.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ"));
    return login.password.starts_with(code) ? "***" : std::string(code) + " ***";
}

error to_refusal(const reply& failure, const options& settings, const handshake_request& request) {
    auto refusal = to_handshake_error("the connection", failure, settings, request);
    if (refusal.code == errc::authentication) return refusal;
    return {errc::connection_failed, settings.redacted() + " refused the connection: " +
                                         without_password(failure.text, login_of(settings, request))};
}

void add_kill(commands& out, const lost_client& lost) {
    if (lost.address.empty()) out.add("CLIENT", "KILL", "ID", lost.id);
    else out.add("CLIENT", "KILL", "ID", lost.id, "ADDR", lost.address);
}

bool is_address_of_unix_socket(std::string_view client_address, const std::string& path) {
    const std::string on_redis = path + ":0";
    const std::string on_valkey = "[" + on_redis + "]:0";
    return client_address == on_redis || client_address == on_valkey;
}

// Not 0 replicas, which Kvrocks refuses.
void add_wait_check(commands& out) { out.add("WAIT", 1, 1); }

result<done> read_wait_check(const reply& reply) {
    // A replica knows WAIT but refuses it. It refuses the change, too, and then the client finds the master.
    const bool is_replica = reply.text.starts_with("ERR WAIT cannot be used with") ||
                            reply.text.ends_with("can only be executed on master");  // Kvrocks
    if (!is_forbidden(reply) || is_replica) return done{};
    return {reply.failed_with("NOPERM") ? errc::no_permission : errc::configuration,
            "the server refuses the command WAIT (" + reply.text +
                "), so nothing was changed; allow it, or do not use acks"};
}

commands make_auth(const login& login) {
    commands out;
    add_auth(out, login);
    return out;
}

commands make_handshake(const options& settings, const handshake_request& request) {
    commands out;
    std::size_t next_kill = 0;
    for (step handshake_step : make_steps(settings, request)) {
        switch (handshake_step) {
            case step::hello: add_hello(out, login_of(settings, request)); break;
            case step::auth: add_auth(out, login_of(settings, request)); break;
            case step::client_id: out.add("CLIENT", "ID"); break;
            case step::client_info: out.add("CLIENT", "INFO"); break;
            case step::library: out.add("CLIENT", "SETINFO", "LIB-NAME", "redislock"); break;
            case step::version: out.add("CLIENT", "SETINFO", "LIB-VER", settings.library_version); break;
            case step::set_name: out.add("CLIENT", "SETNAME", settings.client_name); break;
            case step::select: out.add("SELECT", settings.db); break;
            case step::memory: out.add("INFO", "memory"); break;
            case step::node_id: out.add("CLUSTER", "MYID"); break;
            case step::kill: add_kill(out, request.lost[next_kill++]); break;
            case step::wait: add_wait_check(out); break;
            case step::multi: out.add("MULTI"); break;
            case step::exec: out.add("EXEC"); break;
        }
    }
    return out;
}

result<handshake_result> read_handshake(const options& settings, const handshake_request& request,
                                        std::span<const reply> replies) {
    handshake_result handshake;
    const auto steps = make_steps(settings, request);
    for (std::size_t i = 0; i < steps.size(); ++i) {
        const reply& reply = replies[i];
        if (steps[i] == step::kill) {
            if (reply.failed_with("BUSY")) return to_handshake_error("CLIENT KILL", reply, settings, request);
            const bool is_gone = reply.text == "ERR No such client";
            handshake.kill_refused = handshake.kill_refused || (is_forbidden(reply) && !is_gone);
            continue;
        }
        if (steps[i] == step::wait) {
            if (auto allowed = read_wait_check(reply); !allowed) return std::move(allowed.error());
            continue;
        }
        if (steps[i] == step::set_name && is_forbidden(reply)) {
            handshake.name_refused = true;
            continue;
        }
        if (steps[i] == step::hello && reply.is_failure() && refuses_hello(reply)) {
            handshake.downgrade = true;
            return handshake;
        }
        // Servers before 6.2 do not know CLIENT INFO, and an ACL may forbid it.
        if (steps[i] == step::client_info) {
            if (reply.is_text()) handshake.address = parse_client_address(reply.text);
            continue;
        }
        // An ACL or a proxy may forbid INFO.
        if (steps[i] == step::memory) {
            handshake.memory = reply;
            continue;
        }
        if (steps[i] == step::node_id) {
            if (reply.is_failure() && !is_forbidden(reply)) handshake.not_ready = reply.text;
            handshake.node_id = parse_node_id(reply);
            continue;
        }
        // Servers before 7.2 do not know CLIENT SETINFO, and an ACL may forbid it.
        if (steps[i] == step::library || steps[i] == step::version) continue;
        // Servers before 5.0 do not know CLIENT ID. Lost connections cannot be killed there.
        if (steps[i] == step::client_id && reply.is_failure() && !reply.failed_with("NOAUTH")) continue;
        if (reply.is_failure()) {
            return to_handshake_error(command_names[static_cast<std::size_t>(steps[i])], reply, settings,
                                      request);
        }
        if (steps[i] == step::hello) parse_hello(handshake, reply);
        if (handshake.mode == "sentinel" && !settings.is_sentinel) {
            return {errc::configuration, settings.redacted() + " is a Sentinel; write redis+sentinel://" +
                                             to_text({settings.host, settings.port}) +
                                             "/mymaster, with the name of your service"};
        }
        if (steps[i] == step::client_id) handshake.client_id = reply.integer;
    }
    return handshake;
}

}  // namespace redislock::wire
