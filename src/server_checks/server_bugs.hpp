// The bugs of servers about which `health` warns. docs/reference/guarantees-servers.md describes them.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "accounts/call.hpp"
#include "server_checks/health.hpp"
#include "wire/info.hpp"

namespace redislock::server_checks {

enum class server_bug : std::uint8_t {
    /// https://github.com/redis/redis/issues/14541, https://github.com/valkey-io/valkey/pull/3984
    replay_as_default_user,
    drop_imported_keys,         ///< https://github.com/redis/redis/issues/16176
    migrate_to_wrong_database,  ///< https://github.com/valkey-io/valkey/issues/4952
    /// https://github.com/valkey-io/valkey/issues/4342. Only Valkey has fixed it, so only its releases are
    /// listed.
    keep_truncated_change,
};

using version_number = std::array<std::int64_t, 3>;

/// False if `version` is not like "6.2.4".
bool is_before(std::string_view version, const version_number& other);

/// Whether the release of the server in this report has the bug.
bool has_bug(const health_report& report, server_bug bug);

/// For `replay_as_default_user`. Returns a warning, or "" if the default user may write, or nothing if the
/// server does not tell. The arguments must outlive the task.
engine::task<std::optional<std::string>> check_default_user(engine::context& ctx, engine::backend& server,
                                                            const accounts::client_state& client,
                                                            std::string_view version,
                                                            const wire::info_fields& info);

}  // namespace redislock::server_checks
