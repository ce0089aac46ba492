// The result of `health`. The public header of the C++ client includes this file, so it must not include the
// engine.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "types/clock.hpp"

namespace redislock::server_checks {

/// State of a server, and warnings about its settings.
struct health_report {
    bool reachable = false;
    nanos latency = 0;  ///< of one PING
    std::string server;
    std::string version;
    std::string role;
    std::vector<std::string> warnings;
    std::string error;                           ///< the reason if it is not reachable
    std::map<std::string, std::string> details;  ///< some settings, `nodes` and `not_checked`
};

}  // namespace redislock::server_checks
