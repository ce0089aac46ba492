// Finds keys with SCAN, in small steps that do not block the server. `cursor` is empty for the first step. On
// a cluster, the steps go through all masters, one after the other. If the masters change, the steps begin
// again.
#pragma once

#include <string>
#include <vector>

#include "accounts/account.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::accounts {

struct key_page {
    std::vector<std::string> names;
    std::string cursor;  ///< for the next page; empty after the last one
};

/// Reads the next keys that match a pattern, on all masters.
engine::task<result<key_page>> scan_keys(engine::context& ctx, std::string pattern,
                                         const std::string& cursor);

/// Reads the next accounts whose name may begin with `start`. As with SCAN, a name can appear twice.
engine::task<result<key_page>> scan(engine::context& ctx, const key_scheme& scheme, const std::string& start,
                                    const std::string& cursor);

struct removal_step : receipt {
    std::string cursor;
};

/// Removes the next limits of the buyers of a stock.
engine::task<result<removal_step>> remove_limits(engine::context& ctx, const settings& settings,
                                                 const account_keys& stock, const std::string& cursor);

}  // namespace redislock::accounts
