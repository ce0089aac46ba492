// Finds accounts, and the limits of the buyers of stocks, in steps.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "accounts/account.hpp"
#include "engine/cluster/key_scan.hpp"
#include "engine/loop/task.hpp"
#include "engine/operations/context.hpp"

namespace redislock::accounts {

using scan_ptr = std::shared_ptr<engine::key_scan>;

struct key_page {
    std::vector<std::string> names;
    scan_ptr scan;  ///< for the next step; null after the last one
};

/// Reads the next accounts whose name may begin with `start`. `scan` is null for the first step.
engine::reads<key_page> scan_accounts(engine::context& ctx, const key_scheme& scheme,
                                      const std::string& start, const scan_ptr& scan);

/// One scan for the limits of several stocks.
struct limit_scan {
    std::map<std::string, account_keys, std::less<>> stocks;  ///< by their stems; at least one
    scan_ptr keys;                                            ///< null before the first step
};
using limit_scan_ptr = std::shared_ptr<limit_scan>;

struct removal_step : receipt {
    limit_scan_ptr scan;  ///< for the next step; null after the last one
};

/// Removes the next limits of the buyers of the scan's stocks.
engine::removes<removal_step> remove_limits(engine::context& ctx, const settings& settings,
                                            const limit_scan_ptr& scan);

}  // namespace redislock::accounts
