// The load generator. It runs many virtual users in one reactor, without Python or other threads. In a closed
// loop, each user starts its next withdrawal when the last one has ended. In an open loop (`rate`),
// withdrawals are due at constant intervals, and latency counts from the time at which they are due
// (https://github.com/giltene/wrk2#readme). The accounts must exist.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "accounts/account.hpp"
#include "engine/drivers/reactor.hpp"
#include "load/draw.hpp"
#include "load/tally.hpp"
#include "types/keys.hpp"
#include "types/status.hpp"

namespace redislock::load {

struct settings {
    redislock::strategy strategy = redislock::strategy::lua;
    std::uint32_t users = 64;  ///< maximum number of concurrent withdrawals
    std::vector<account_keys> accounts;
    distribution keys = distribution::hot;  ///< how withdrawals are distributed over the accounts
    redislock::amount amount = 3;
    redislock::amount jitter = 0;  ///< maximum random deviation from `amount`; the result is at least 1
    nanos warmup = 1 * second;     ///< not measured, but included in the consistency check
    nanos duration = 5 * second;   ///< measured time, unless `count` is set
    std::uint64_t count = 0;       ///< number of measured withdrawals; 0: limited by `duration`
    std::uint64_t seed = 0;        ///< seed of the random accounts and amounts
    nanos timeout = 5 * second;    ///< total, per withdrawal
    nanos rtt = 0;                 ///< latency added to each round trip
    double rate = 0;               ///< withdrawals per second (open loop); 0: closed loop
    accounts::settings rules;      ///< settings of the strategies
};

enum class phase : std::uint8_t {
    fresh,  ///< not started
    warming,
    measuring,
    draining,  ///< starts no new withdrawals and waits for those in flight
    over,
};

std::string_view to_string(phase value) noexcept;

class generator {
public:
    /// Fails if a setting is invalid. The message begins with its name. Does not connect.
    static result<std::unique_ptr<generator>> make(load::settings settings,
                                                   const engine::backend_factory& factory,
                                                   clock_source clock = monotonic_now);
    ~generator();

    /// Runs for about `budget`. The first call starts the users. Returns false when the run is over.
    bool step(nanos budget);
    /// Starts no more withdrawals. Call `step` until the run is over.
    void stop();
    /// Ends the run immediately. Withdrawals in flight have an unknown outcome.
    void abort();

    load::phase phase() const noexcept { return phase_; }
    /// Measured time so far.
    nanos elapsed() const noexcept;
    /// Progress from 0 to 1.
    double progress() const noexcept;
    const tally& counts() const noexcept { return counts_; }
    const load::settings& settings() const noexcept { return settings_; }
    /// Withdrawals in flight.
    std::uint32_t in_flight() const noexcept { return in_flight_; }
    /// The largest number of users that waited for an exclusive connection at the same time.
    std::size_t longest_queue() const noexcept { return reactor_->connections().longest_queue(); }
    /// In an open loop: measured withdrawals that never started because all users were busy. Late ones can
    /// still start after the measurement, for the same duration.
    std::uint64_t missed() const noexcept;
    /// The error that ended the run early, if any. All further withdrawals would have failed with it.
    const std::optional<error>& fatal() const noexcept { return fatal_; }
    std::vector<engine::log_record> take_log() noexcept { return reactor_->loop().take_log(); }

    /// For a forked child, which must leak this object afterwards: it shares descriptors with the parent.
    void abandon_after_fork() noexcept { reactor_->abandon_after_fork(); }

private:
    class virtual_user;

    generator(load::settings settings, std::unique_ptr<engine::reactor> reactor);

    static engine::task<result<done>> run_user(engine::context& ctx, generator& run, virtual_user& user);
    nanos take_due_time() noexcept;
    std::uint64_t backlog(nanos time) const noexcept;
    bool may_start(const virtual_user& user) const noexcept;
    bool begin_withdrawal(virtual_user& user);
    /// Counts the result. Returns how long the user should pause.
    nanos end_withdrawal(virtual_user& user, const result<accounts::receipt>& outcome);
    void count_fault(virtual_user& user, const error& error);
    void start();
    void advance(nanos now);
    void enter_draining(nanos now);

    load::settings settings_;
    account_picker accounts_;
    amount_picker amounts_;
    tally counts_;
    load::phase phase_ = phase::fresh;
    std::uint64_t started_ = 0;    // measured withdrawals that have started
    std::uint64_t scheduled_ = 0;  // open loop: withdrawals that users have taken from the schedule
    std::uint64_t missed_ = 0;     // open loop: taken from the schedule too late to start
    nanos started_at_ = 0;         // also the time at which the first withdrawal is due
    std::uint32_t in_flight_ = 0;
    nanos phase_started_at_ = 0;   // start of the current phase
    nanos phase_ends_at_ = never;  // end of the current phase, if it is limited by time
    nanos measured_from_ = 0;
    nanos measured_until_ = 0;
    nanos late_start_limit_ = 0;  // open loop: when late withdrawals may no longer start
    std::optional<error> fatal_;
    random_source seeds_;
    std::vector<std::shared_ptr<virtual_user>> users_;
    std::unique_ptr<engine::reactor> reactor_;  // last, because its coroutines refer to the members above
};

}  // namespace redislock::load
