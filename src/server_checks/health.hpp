// Reads the state of a server and warns about settings that can lose money.
#pragma once

#include "accounts/account.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"
#include "server_checks/health_report.hpp"

namespace redislock::server_checks {

/// Never fails: the report also describes a server that is not reachable. `settings` must outlive the task.
engine::reads<health_report> health(engine::context& ctx, const accounts::settings& settings);

}  // namespace redislock::server_checks
