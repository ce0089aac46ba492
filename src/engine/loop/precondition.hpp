// What certain requests require of the server, such as an open guard of recovery. Each connection checks it
// with a script: at first, after an error, and twice per second.
//
// If the script replies with a text, the connection sends this text instead of the last argument of these
// requests. Without such a text, they keep their argument, and must make the check themselves. So no request
// runs unchecked, also if it is sent again on a new connection.
#pragma once

#include <string>

#include "engine/loop/script.hpp"

namespace redislock::engine {

struct precondition {
    const engine::script* script = nullptr;
    std::string key;
    std::string argument;
    /// The status reply of the script or of a request if the server is not ready. Such a request has applied
    /// nothing. It is sent again when the script has another reply.
    std::string refusal;
    std::string waits_for;  ///< for error messages
};

}  // namespace redislock::engine
