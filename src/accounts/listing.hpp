// Finds the keys of accounts with SCAN, in small steps that do not block the server.
#pragma once

#include <string>
#include <vector>

#include "engine/context.hpp"
#include "engine/task.hpp"
#include "types/keys.hpp"

namespace redislock::accounts {

struct key_page {
    std::vector<std::string> users;
    std::string cursor;  ///< for the next page; empty after the last one
};

/// Reads the next accounts whose name may begin with `start`, on all masters of a cluster one after the
/// other. `cursor` is empty for the first page. As with SCAN, a key can appear twice.
engine::task<result<key_page>> scan(engine::context& ctx, const key_scheme& scheme, const std::string& start,
                                    const std::string& cursor);

}  // namespace redislock::accounts
