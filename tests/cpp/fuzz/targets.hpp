// Each fuzz target passes arbitrary bytes to parsers. It aborts if a result breaks a rule, and returns
// whether a parser has accepted the input.
#pragma once

#include <string_view>

namespace redislock::fuzz {

bool urls(std::string_view input);
/// The input is what a server sends.
bool replies(std::string_view input);
/// The input is what a node of a cluster or a Sentinel sends.
bool topologies(std::string_view input);
/// The input is the value of a key. The ledger's scripts read it on memory://.
bool records(std::string_view input);

}  // namespace redislock::fuzz
