#include "fuzz/targets.hpp"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <limits>

#include "accounts/budgets.hpp"
#include "accounts/codec.hpp"
#include "coordination/once.hpp"
#include "locks/identity.hpp"
#include "memory_driver.hpp"
#include "types/hash_slot.hpp"
#include "wire/cluster_nodes.hpp"
#include "wire/handshake.hpp"
#include "wire/hiredis.hpp"
#include "wire/reader.hpp"
#include "wire/sentinel.hpp"
#include "wire/url.hpp"

namespace redislock::fuzz {
namespace {

void require(bool condition, const char* rule) {
    if (condition) return;
    std::fprintf(stderr, "broken rule: %s\n", rule);
    std::abort();
}

// The replies before the first error, if the bytes arrive in packets of this size.
std::vector<wire::reply> receive(std::string_view bytes, std::size_t packet_size) {
    wire::reply_builder builder;
    const std::unique_ptr<redisReader, decltype(&redisReaderFree)> reader(redisReaderCreate(),
                                                                          redisReaderFree);
    builder.attach(*reader);
    std::vector<wire::reply> received;
    for (std::size_t begin = 0; begin < bytes.size(); begin += packet_size) {
        const auto packet = bytes.substr(begin, packet_size);
        redisReaderFeed(reader.get(), packet.data(), packet.size());
        for (;;) {
            auto next = builder.next(*reader);
            if (!next) return received;
            if (!*next) break;
            received.push_back(std::move(**next));
        }
    }
    return received;
}

bool are_equal(const wire::reply& a, const wire::reply& b) {
    return a.type == b.type && a.integer == b.integer && a.text == b.text &&
           std::ranges::equal(a.items, b.items, are_equal);
}

bool is_slot_table(const wire::reply& reply) {
    const auto ranges = wire::parse_slots(reply);
    if (!ranges) return false;
    for (const auto& each : *ranges)
        require(each.first <= each.last && each.last < slot_count, "a range contains only valid slots");
    return !ranges->empty();
}

bool is_list_of_nodes(std::string_view text) {
    const auto members = wire::parse_cluster_nodes(text);
    for (const auto& member : members) {
        require(!member.id.empty() && member.id.find_first_of(" \n") == std::string::npos,
                "an id is one word");
        require(member.epoch >= 0 && member.epoch < std::numeric_limits<std::int64_t>::max(),
                "an epoch can grow");
    }
    return !members.empty();
}

bool is_history_entry(std::string_view text) {
    const auto entry = accounts::decode_entry(text);
    if (!entry) return false;
    const auto again = accounts::decode_entry(accounts::encode_entry(*entry));
    require(again && again->amount == entry->amount && again->memo == entry->memo,
            "encoding does not change a history entry");
    return true;
}

void delete_all_keys(memory::driver& driver) {
    memory::test_client client(driver.server());
    wire::commands scan;
    scan.add("SCAN", 0, "MATCH", "*", "COUNT", 10'000);
    const auto page = client.send(scan.bytes()).at(0);
    for (const auto& key : page.items.at(1).items) client("DEL", key.text);
}

bool is_ledger_record(memory::driver& driver, std::string_view text) {
    const memory::test_account ann(driver);
    memory::test_client client(driver.server());
    client("SET", ann.keys().balance, 100);
    client("SET", ann.keys().record("id"), text);
    client("SET", ann.rules.client->scheme.keys_of("bob")->record("id"), text);  // for the seed `transfer`
    client("ZADD", ann.keys().reservations(), "9999999999999", "45 id");         // for the seed `reservation`
    auto request = accounts::request_of(ann.keys(), 0, "id");
    request.budgets[0].amount.reset();
    const accounts::charges everything{};
    const std::string key = "discount";
    using receipt = accounts::budget_receipt;
    const auto found =
        driver.run<receipt>([&](auto& ctx) { return accounts::find(ctx, ann.rules, request); });
    (void)driver.run<receipt>(
        [&](auto& ctx) { return accounts::confirm(ctx, ann.rules, request, everything); });
    (void)driver.run<receipt>(
        [&](auto& ctx) { return accounts::refund(ctx, ann.rules, request, everything, key); });
    return found && found->status == status::ok;
}

bool is_once_record(memory::driver& driver, std::string_view text) {
    const key_space space{};
    const std::string name = "job";
    memory::test_client(driver.server())("SET", space.key_of(side_key(name, "once")), text);
    const auto found = driver.run<std::optional<coordination::once_record>>(
        [&](auto& ctx) { return coordination::read_once(ctx, space, name, 0); });
    return found && found->has_value();
}

}  // namespace

bool urls(std::string_view input) {
    auto parsed = wire::parse_url(input);
    if (!parsed) return false;
    wire::options& options = parsed->server;
    wire::make_handshake(options, {});
    for (const auto& each : options.servers) options.for_sentinel(each);
    const std::string shown = options.redacted();
    options.password += options.password;
    require(options.redacted() == shown, "a redacted URL does not depend on the password");
    return true;
}

bool replies(std::string_view input) {
    auto whole = receive(input, input.size());
    const auto split = receive(input, 3);
    require(std::ranges::equal(whole, split, are_equal), "replies do not depend on the size of the packets");
    if (whole.empty()) return false;
    static const accounts::settings settings{};
    static const auto request = accounts::request_of(*settings.client->scheme.keys_of("ann"), -3, "id");
    (void)accounts::decode_outcome(whole[0]);
    (void)accounts::decode_budgets(whole[0], settings, request);
    whole.resize(wire::make_handshake({}, {}).count());
    (void)wire::read_handshake({}, {}, whole);
    return true;
}

bool topologies(std::string_view input) {
    auto received = receive(input, input.size());
    wire::commands query;
    wire::add_service_query(query, "mymaster");
    received.resize(query.count());
    const auto service = wire::parse_service(received);
    const auto failover = wire::parse_failover(received[0].text);
    const auto refusal = wire::read_refusal(received[0]);
    require(!refusal || refusal->slot < slot_count, "a redirection names a valid slot");
    const bool has_nodes = is_list_of_nodes(received[0].text);
    return is_slot_table(received[0]) || has_nodes || (service && *service) || failover || refusal;
}

bool records(std::string_view input) {
    static memory::driver driver;  // compiles the scripts only once
    delete_all_keys(driver);
    const std::array accepted{is_ledger_record(driver, input), is_once_record(driver, input),
                              is_history_entry(input), parse_balance(input).has_value(),
                              locks::owner_of(input) != locks::owner_of("")};
    return std::ranges::count(accepted, true) > 0;
}

}  // namespace redislock::fuzz
