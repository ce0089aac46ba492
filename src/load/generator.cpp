#include "load/generator.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <string>
#include <utility>

#include "accounts/settle.hpp"
#include "accounts/strategies/strategies.hpp"

namespace redislock::load {
namespace {

constexpr std::uint32_t max_users = 100'000;
constexpr nanos drain_grace = 500 * millisecond;  // added to the timeout of the withdrawals
constexpr nanos min_pause = 1 * millisecond;      // after the first error
constexpr nanos max_pause = 100 * millisecond;    // after many errors in a row
constexpr nanos max_rtt = 10 * second;
constexpr double min_rate = 0.001;
constexpr double max_rate = 10e6;

// These errors would affect all further withdrawals, too.
bool is_permanent(errc code) noexcept {
    return code == errc::authentication || code == errc::no_permission || code == errc::configuration ||
           code == errc::redirected || code == errc::closed;
}

// After an invalid reply, the outcome is unknown, too.
bool may_have_been_applied(errc code) noexcept { return is_unknown_outcome(code) || code == errc::protocol; }

std::optional<error> find_invalid_setting(const settings& settings) {
    const auto invalid = [](const char* text) { return error{errc::invalid_argument, text}; };
    if (settings.users < 1 || settings.users > max_users) return invalid("users must be from 1 to 100000");
    if (settings.accounts.empty()) return invalid("accounts must be at least 1");
    if (settings.accounts.size() > 0xFFFFFFFFU) return invalid("accounts must be fewer than 2^32");
    if (settings.amount < 1) return invalid("amount must be at least 1");
    if (settings.jitter < 0) return invalid("jitter must not be negative");
    if (settings.amount > max_exact_amount - settings.jitter)
        return invalid("amount plus jitter must not exceed 10^15-1");
    if (settings.warmup < 0) return invalid("warmup must not be negative");
    if (settings.count == 0 && settings.duration <= 0) return invalid("duration must be more than 0 seconds");
    if (settings.timeout <= 0) return invalid("timeout must be more than 0 seconds");
    if (settings.rtt < 0 || settings.rtt > max_rtt) return invalid("rtt must be from 0 to 10 seconds");
    if (settings.rate != 0 && (settings.rate < min_rate || settings.rate > max_rate))
        return invalid("rate must be from 0.001 to 10 million a second");
    return std::nullopt;
}

}  // namespace

std::string_view to_string(phase value) noexcept {
    static constexpr std::array<std::string_view, 5> names{"fresh", "warming", "measuring", "draining",
                                                           "over"};
    return names[static_cast<std::size_t>(value)];
}

/// A virtual user with its random numbers and its current withdrawal.
class generator::virtual_user final : public engine::operation_of<done> {
public:
    virtual_user(generator& run, std::uint64_t seed)
        : operation_of(never, engine::intent::begin),
          random(seed),
          withdrawal_ctx(run.reactor_->loop(), run.reactor_->server(), run.reactor_->connections(),
                         run.reactor_->lines()),
          run_(run) {}

    random_source random;
    engine::context withdrawal_ctx;  // of the current withdrawal
    accounts::change change;
    std::optional<std::size_t> account;
    nanos due = 0;          // open loop: when the withdrawal should start
    bool idle = false;      // open loop: waiting for `due`
    bool measured = false;  // whether the current withdrawal is counted
    bool busy = false;      // whether a withdrawal is in flight
    std::uint32_t consecutive_faults = 0;

private:
    engine::task<result<done>> body(engine::context& ctx) override { return run_user(ctx, run_, *this); }

    generator& run_;
};

result<std::unique_ptr<generator>> generator::make(load::settings settings,
                                                   const engine::backend_factory& factory,
                                                   clock_source clock) {
    if (auto invalid_setting = find_invalid_setting(settings)) return std::move(*invalid_setting);
    auto reactor = engine::reactor::make(factory, clock);
    if (!reactor) return std::move(reactor.error());
    return std::unique_ptr<generator>(new generator(std::move(settings), std::move(*reactor)));
}

generator::generator(load::settings settings, std::unique_ptr<engine::reactor> reactor)
    : settings_(std::move(settings)),
      accounts_(settings_.keys, settings_.accounts.size()),
      amounts_(settings_.amount, settings_.jitter),
      seeds_(settings_.seed),
      reactor_(std::move(reactor)) {
    reactor_->loop().disable_descriptor_timer();
    reactor_->on_restart = [this](const error& reason) {  // all users have ended
        fatal_ = reason;
        abort();
    };
    counts_.money.resize(settings_.accounts.size());
}

generator::~generator() = default;

// ---- a user

engine::task<result<done>> generator::run_user(engine::context& ctx, generator& run, virtual_user& user) {
    user.withdrawal_ctx.add_latency(run.settings_.rtt);
    while (true) {
        if (run.settings_.rate > 0) {
            user.due = run.take_due_time();
            const nanos early = user.due - ctx.loop().now();
            if (early > 0) {
                if (run.phase_ == phase::draining) break;
                user.idle = true;
                auto slept = co_await ctx.sleep(early);
                user.idle = false;
                if (!slept) break;
            }
        }
        if (!run.begin_withdrawal(user)) break;
        user.withdrawal_ctx.begin(run.settings_.timeout, engine::intent::begin,
                                  run.reactor_->server().default_acks().value_or(0));
        const auto withdraw = accounts::function_of(run.settings_.strategy);
        auto outcome = co_await withdraw(user.withdrawal_ctx, run.settings_.rules, user.change);
        const auto settled_outcome = accounts::settle(user.withdrawal_ctx, std::move(outcome));
        user.withdrawal_ctx.end();
        const nanos pause = run.end_withdrawal(user, settled_outcome);
        if (pause > 0) {
            auto slept = co_await ctx.sleep(pause);
            if (!slept) break;
        }
    }
    co_return done{};
}

nanos generator::take_due_time() noexcept {
    const double after = static_cast<double>(scheduled_++) / settings_.rate * static_cast<double>(second);
    return started_at_ + static_cast<nanos>(after);
}

// Number of withdrawals that are due at this time but have not been taken by a user.
std::uint64_t generator::backlog(nanos time) const noexcept {
    if (settings_.rate == 0) return 0;
    const double passed = static_cast<double>(time - started_at_) / static_cast<double>(second);
    const double due = std::ceil(passed * settings_.rate);
    return due > static_cast<double>(scheduled_) ? static_cast<std::uint64_t>(due) - scheduled_ : 0;
}

std::uint64_t generator::missed() const noexcept {
    if (settings_.count > 0) return 0;
    const bool is_measuring = phase_ == phase::measuring;
    return missed_ + backlog(is_measuring ? reactor_->loop().now() : measured_until_);
}

bool generator::may_start(const virtual_user& user) const noexcept {
    if (phase_ == phase::warming || phase_ == phase::measuring) return true;
    return phase_ == phase::draining && user.due < measured_until_ &&
           reactor_->loop().now() < late_start_limit_;
}

bool generator::begin_withdrawal(virtual_user& user) {
    if (!may_start(user)) {
        if (settings_.rate > 0 && user.due < measured_until_) ++missed_;
        return false;
    }
    user.measured = phase_ != phase::warming && (settings_.rate == 0 || user.due >= measured_from_);
    if (user.measured) {
        if (settings_.count > 0 && started_ == settings_.count) return false;
        ++started_;
    }
    const std::size_t account = accounts_.pick(user.random);
    if (user.account != account) user.change.keys = settings_.accounts[account];
    user.account = account;
    user.change.amount = amounts_.pick(user.random);
    user.busy = true;
    ++in_flight_;
    return true;
}

nanos generator::end_withdrawal(virtual_user& user, const result<accounts::receipt>& outcome) {
    user.busy = false;
    --in_flight_;
    nanos latency = outcome ? outcome->elapsed : user.withdrawal_ctx.elapsed();
    const bool ok = outcome && outcome->status == status::ok;
    if (settings_.rate > 0) {
        if (user.measured && ok) counts_.service.record(latency);
        latency = reactor_->loop().now() - user.due;
    }
    if (user.measured) {
        ++counts_.operations;
        counts_.all.record(latency);
        if (ok) counts_.ok.record(latency);
    }
    if (!outcome) {
        count_fault(user, outcome.error());
        return reactor_->loop().backoff(std::min(user.consecutive_faults++, 10U), min_pause, max_pause);
    }
    user.consecutive_faults = 0;
    if (user.measured) {
        ++counts_.statuses[static_cast<std::size_t>(outcome->status)];
        counts_.attempts += outcome->attempts;
        counts_.round_trips += user.withdrawal_ctx.stats().round_trips;
        counts_.statements += user.withdrawal_ctx.stats().statements;
    }
    if (ok) {
        account_money& money = counts_.money[*user.account];
        money.taken.add(user.change.amount);
        ++money.taken_count;
        if (phase_ == phase::measuring) ++counts_.ok_in_window;
    }
    return 0;
}

void generator::count_fault(virtual_user& user, const error& error) {
    fault_count& fault = counts_.faults[error.code];
    if (fault.count++ == 0) fault.first = error.message;
    if (may_have_been_applied(error.code)) {
        account_money& money = counts_.money[*user.account];
        money.unknown.add(user.change.amount);
        ++money.unknown_count;
    }
    if (is_permanent(error.code) && !fatal_) {
        fatal_ = error;
        stop();
    }
}

// ---- the run

void generator::start() {
    phase_ = phase::warming;
    phase_started_at_ = started_at_ = reactor_->loop().now();
    phase_ends_at_ = phase_started_at_ + settings_.warmup;
    advance(phase_started_at_);
    users_.reserve(settings_.users);
    for (std::uint32_t i = 0; i < settings_.users; ++i) {
        users_.push_back(std::make_shared<virtual_user>(*this, seeds_.next()));
        reactor_->submit(users_.back());
    }
}

bool generator::step(nanos budget) {
    if (phase_ == phase::fresh) start();
    nanos now = reactor_->loop().now();
    const nanos until = now + budget;
    do {
        advance(now);
        if (phase_ == phase::over) break;
        const nanos timeout = std::min(until, phase_ends_at_) - now;
        reactor_->pump(std::max<nanos>(timeout, 0));
        now = reactor_->loop().now();
    } while (now < until);
    advance(now);
    return phase_ != phase::over;
}

void generator::advance(nanos now) {
    if (phase_ == phase::warming && now >= phase_ends_at_) {
        phase_ = phase::measuring;
        phase_started_at_ = measured_from_ = measured_until_ = now;
        phase_ends_at_ = settings_.count > 0 ? never : now + settings_.duration;
        scheduled_ += backlog(now);  // skip the backlog of the warm-up
        return;
    }
    if (phase_ == phase::measuring) {
        const bool all_ended = settings_.count > 0 && counts_.operations == settings_.count;
        if (all_ended || now >= phase_ends_at_) {
            enter_draining(now);
            // Start withdrawals that are already due. Skipping them would hide a server that stalls at the
            // end.
            if (settings_.rate > 0 && !all_ended) {
                late_start_limit_ = now + elapsed();
                phase_ends_at_ += elapsed();
            }
        }
    }
    if (phase_ == phase::draining) {
        if (reactor_->in_flight() == 0) {
            reactor_->take_finished();
            phase_ = phase::over;
        } else if (now >= phase_ends_at_) {
            abort();
        }
    }
}

void generator::enter_draining(nanos now) {
    if (phase_ == phase::measuring) measured_until_ = now;
    phase_ = phase::draining;
    phase_started_at_ = now;
    phase_ends_at_ = now + settings_.timeout + drain_grace;
    for (const auto& user : users_) {
        if (user->idle && user->due >= now) reactor_->cancel(*user);  // not due before the end
    }
}

void generator::stop() {
    if (phase_ == phase::fresh) phase_ = phase::over;
    const nanos now = reactor_->loop().now();
    if (phase_ == phase::warming || phase_ == phase::measuring) enter_draining(now);
    late_start_limit_ = 0;
    phase_ends_at_ = std::min(phase_ends_at_, now + settings_.timeout + drain_grace);
}

void generator::abort() {
    stop();
    phase_ = phase::over;
    for (const auto& user : users_) {
        if (!user->busy) continue;
        user->busy = false;
        count_fault(*user, {errc::outcome_unknown, "the run ended before the reply arrived"});
    }
    in_flight_ = 0;
}

nanos generator::elapsed() const noexcept {
    if (phase_ == phase::measuring) return reactor_->loop().now() - measured_from_;
    return measured_until_ - measured_from_;
}

double generator::progress() const noexcept {
    if (phase_ == phase::over || phase_ == phase::draining) return 1;
    if (phase_ == phase::fresh) return 0;
    const auto warm = static_cast<double>(settings_.warmup);
    const auto passed = static_cast<double>(reactor_->loop().now() - phase_started_at_);
    if (settings_.count > 0) {
        if (phase_ == phase::warming) return 0;
        return static_cast<double>(counts_.operations) / static_cast<double>(settings_.count);
    }
    const double all = warm + static_cast<double>(settings_.duration);
    return std::min(1.0, (phase_ == phase::warming ? passed : warm + passed) / all);
}

}  // namespace redislock::load
