#include "bindings/allowed_servers.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <atomic>
#include <cctype>
#include <cstddef>
#include <new>
#include <string_view>

#include "engine/connections/admission.hpp"

namespace redislock::bindings {
namespace {

// A list with a counter for each key. Entries are never removed, so that threads can read them without a
// lock.
template <class Key>
struct counter {
    Key key;
    std::atomic<std::int64_t> count = 0;
    counter* next = nullptr;
};

// `make` returns a new counter that is never freed. It is wasted only if two threads add the same key.
template <class Key, class Make>
counter<Key>& find_or_add(std::atomic<counter<Key>*>& list, const Key& key, Make make) {
    counter<Key>* first = list.load();
    for (counter<Key>* added = nullptr;;) {
        for (counter<Key>* known = first; known != nullptr; known = known->next) {
            if (known->key == key) return *known;  // NOLINT(clang-analyzer-cplusplus.NewDeleteLeaks)
        }
        if (added == nullptr) added = make();
        added->next = first;
        if (list.compare_exchange_strong(first, added)) return *added;
    }
}

counter<std::string>& find_or_add(std::atomic<counter<std::string>*>& list, const std::string& text) {
    // NOLINTNEXTLINE(cppcoreguidelines-owning-memory)
    return find_or_add(list, text, [&] { return new counter<std::string>{text}; });
}

struct database_key {
    std::string_view address;
    std::optional<std::int64_t> number;
    std::string_view service;

    bool operator==(const database_key&) const = default;
};

database_key key_of(const database_address& database) noexcept {
    return {database.address, database.number, database.service};
}

// The permissions are in memory that forked children share, so that a pool of workers can change a temporary
// server that starts later. Only the pages that are used take memory.
struct shared_permissions {
    static constexpr std::size_t capacity = std::size_t{64} << 20U;

    std::atomic<counter<database_key>*> list = nullptr;
    std::atomic<std::size_t> used = 0;  // of the bytes behind this object

    char* allocate(std::size_t size) {
        constexpr std::size_t unit = sizeof(shared_permissions);  // keeps all addresses aligned
        const std::size_t aligned = (size / unit + 1) * unit;
        const std::size_t end = unit + (used += aligned);
        if (end > capacity) throw std::bad_alloc();
        return reinterpret_cast<char*>(this) + end - aligned;
    }
    std::string_view copy(std::string_view text) {
        char* const copied = allocate(text.size());
        return {copied, text.copy(copied, text.size())};
    }
    counter<database_key>& counter_of(const database_address& database) {
        return find_or_add(list, key_of(database), [&] {
            const database_key key{copy(database.address), database.number, copy(database.service)};
            // NOLINTNEXTLINE(cppcoreguidelines-owning-memory)
            return new (allocate(sizeof(counter<database_key>))) counter<database_key>{key};
        });
    }
};

constinit std::atomic<shared_permissions*> mapped_permissions = nullptr;
constinit std::atomic<counter<std::string>*> refusals_by_url = nullptr;
constinit std::atomic<counter<std::string>*> advice_texts = nullptr;  // keeps `current_advice` alive
constinit std::atomic<const std::string*> current_advice = nullptr;   // null: no protection

// The first call maps the memory, so a program without tests has none.
shared_permissions& permissions() {
    shared_permissions* known = mapped_permissions.load();
    if (known != nullptr) return *known;
    void* const memory = mmap(nullptr, shared_permissions::capacity, PROT_READ | PROT_WRITE,
                              MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) throw std::bad_alloc();
    auto* const made = new (memory) shared_permissions;  // NOLINT(cppcoreguidelines-owning-memory)
    if (mapped_permissions.compare_exchange_strong(known, made)) return *made;
    munmap(memory, shared_permissions::capacity);
    return *known;
}

// Returns one spelling for the common names of the local host. Recognizing other names of the same host would
// need a lookup.
std::string usual_spelling(std::string host) {
    for (char& letter : host) letter = static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
    return host == "127.0.0.1" || host == "::1" || host == "0.0.0.0" ? "localhost" : host;
}

bool has_permissions(const database_address& database, std::int64_t at_least) {
    for (const auto* entry = permissions().list.load(); entry != nullptr; entry = entry->next) {
        const bool covers =
            entry->key.number ? entry->key == key_of(database) : entry->key.address == database.address;
        if (covers && entry->count >= at_least) return true;
    }
    return false;
}

bool is_or_was_allowed(const database_address& database) { return has_permissions(database, 0); }
bool is_allowed_now(const database_address& database) { return has_permissions(database, 1); }

// The URL of a temporary cluster stays allowed if a test stops some of its nodes.
bool may_change(const wire::options& client) {
    const auto databases = databases_of(client);
    return databases.empty() || (std::ranges::all_of(databases, is_or_was_allowed) &&
                                 std::ranges::any_of(databases, is_allowed_now));
}

}  // namespace

std::vector<database_address> databases_of(const wire::options& client) {
    if (client.scheme == wire::scheme::memory) return {};
    if (!client.path.empty()) return {{client.path, client.db, client.service}};
    std::vector<wire::server_address> servers = client.servers;
    if (servers.empty()) servers.push_back({client.host, client.port});
    std::vector<database_address> databases;
    databases.reserve(servers.size());
    for (auto& server : servers) {
        server.host = usual_spelling(server.host);
        databases.push_back({wire::to_text(server), client.db, client.service});
    }
    return databases;
}

void allow_database(const database_address& database) { ++permissions().counter_of(database).count; }

void revoke_database(const database_address& database) { --permissions().counter_of(database).count; }

std::vector<database_address> allowed_databases() {
    std::vector<database_address> databases;
    for (const auto* entry = permissions().list.load(); entry != nullptr; entry = entry->next) {
        const auto& [address, number, service] = entry->key;
        if (entry->count > 0) databases.push_back({std::string(address), number, std::string(service)});
    }
    return databases;
}

bool was_allowed(const wire::options& client) {
    const auto databases = databases_of(client);
    return std::ranges::all_of(databases, is_or_was_allowed);
}

void protect_other_servers(const std::optional<std::string>& advice) {
    permissions();  // before any child is forked
    engine::set_server_guard(refuse_unless_allowed);
    current_advice = advice ? &find_or_add(advice_texts, *advice).key : nullptr;
}

std::optional<error> refuse_unless_allowed(const wire::options& client) {
    const std::string* const advice = current_advice.load(std::memory_order_acquire);
    if (advice == nullptr || may_change(client)) return std::nullopt;
    const std::string url = client.redacted();
    ++find_or_add(refusals_by_url, url).count;
    return error{errc::configuration,
                 "a test must not change " + url + ", which is not one of the tests' servers. " + *advice};
}

std::map<std::string, std::int64_t> count_refusals() {
    std::map<std::string, std::int64_t> counts;
    for (const auto* entry = refusals_by_url.load(); entry != nullptr; entry = entry->next)
        counts[entry->key] = entry->count;
    return counts;
}

}  // namespace redislock::bindings
