// Tells whether an object was inherited from a parent process, also after a fork by C code.
#pragma once

#include <atomic>
#include <cstdint>

#include "locks/identity.hpp"

namespace redislock::bindings {

/// `_core.ForkDetector`. Thread-safe, and makes no system call.
class fork_detector {
public:
    /// Whether this is a child of the process that has created or last reset this object.
    bool has_forked() const noexcept {
        return generation_.load(std::memory_order_acquire) != locks::generation();
    }
    void reset() noexcept { generation_.store(locks::generation(), std::memory_order_release); }

private:
    std::atomic<std::uint32_t> generation_ = locks::generation();
};

}  // namespace redislock::bindings
