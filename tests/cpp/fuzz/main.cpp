// The function that libFuzzer calls with each input.
#include <cstdint>

#include "fuzz/targets.hpp"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
    redislock::fuzz::REDISLOCK_FUZZ_TARGET({reinterpret_cast<const char*>(data), size});
    return 0;
}
