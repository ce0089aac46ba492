#include "load/stepper.hpp"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "accounts/complete.hpp"
#include "accounts/withdraw.hpp"

namespace redislock::load {
namespace {

constexpr std::uint32_t max_buyers = 1'000;

// Has no timeout, because the caller may hold its requests for any time.
class withdrawal final : public engine::operation_of<accounts::receipt> {
public:
    explicit withdrawal(const race_settings& settings) : operation_of(never), settings_(settings) {
        change_.keys = settings.account;
        change_.amount = settings.amount;
    }

private:
    engine::task<result<accounts::receipt>> body(engine::context& ctx) override {
        return accounts::complete<accounts::receipt>(ctx, settings_.rules, [this, &ctx] {
            return accounts::function_of(settings_.strategy)(ctx, settings_.rules, change_);
        });
    }

    const race_settings& settings_;
    accounts::change change_;
};

std::optional<error> find_invalid_setting(const race_settings& settings) {
    const auto invalid = [](const char* text) { return error{errc::invalid_argument, text}; };
    if (settings.buyers < 1 || settings.buyers > max_buyers) return invalid("buyers must be from 1 to 1000");
    if (settings.amount < 1) return invalid("amount must be at least 1");
    return std::nullopt;
}

}  // namespace

/// A buyer: its withdrawal, its reactor, and the gate that holds its requests.
class stepper::racer {
public:
    static result<std::unique_ptr<racer>> make(const race_settings& settings,
                                               const engine::backend_factory& factory, clock_source clock) {
        std::unique_ptr<racer> self(new racer(settings));
        auto created = engine::reactor::make(
            [&](engine::loop& loop) -> result<std::unique_ptr<engine::backend>> {
                auto backend = factory(loop);
                if (!backend) return std::move(backend.error());
                auto gate_backend = std::make_unique<load::gate>(std::move(*backend));
                self->gate = gate_backend.get();
                return std::unique_ptr<engine::backend>(std::move(gate_backend));
            },
            clock);
        if (!created) return std::move(created.error());
        self->reactor = std::move(*created);
        self->reactor->submit(self->operation);
        return self;
    }

    bool is_settled() const noexcept { return gate->holding() || operation->finished(); }

    load::gate* gate = nullptr;
    std::shared_ptr<withdrawal> operation;
    bool paused = false;
    std::unique_ptr<engine::reactor> reactor;  // last, because its coroutine refers to the members above

private:
    explicit racer(const race_settings& settings) : operation(std::make_shared<withdrawal>(settings)) {}
};

result<std::unique_ptr<stepper>> stepper::make(race_settings settings, const engine::backend_factory& factory,
                                               clock_source clock) {
    if (auto invalid_setting = find_invalid_setting(settings)) return std::move(*invalid_setting);
    std::unique_ptr<stepper> self(new stepper(std::move(settings)));
    for (std::uint32_t i = 0; i < self->settings_.buyers; ++i) {
        auto created = racer::make(self->settings_, factory, clock);
        if (!created) return std::move(created.error());
        self->buyers_.push_back(std::move(*created));
    }
    return self;
}

stepper::stepper(race_settings settings) : settings_(std::move(settings)) {}

stepper::~stepper() = default;

void stepper::release(std::size_t buyer) {
    auto& state = *buyers_[buyer];
    if (!state.gate->holding()) return;
    state.paused = false;
    state.gate->open();
}

bool stepper::settle(std::size_t buyer, nanos timeout) {
    auto& state = *buyers_[buyer];
    const nanos until = state.reactor->loop().now() + timeout;
    for (;;) {
        state.reactor->pump(0);
        state.reactor->take_finished();
        if (state.is_settled()) return true;
        if (state.reactor->has_work()) continue;
        if (!state.gate->awaiting()) state.paused = true;
        const nanos left = until - state.reactor->loop().now();
        if (left <= 0) return false;
        state.reactor->wait(left);
    }
}

const gate& stepper::gate_of(std::size_t buyer) const noexcept { return *buyers_[buyer]->gate; }

bool stepper::paused(std::size_t buyer) const noexcept { return buyers_[buyer]->paused; }

const result<accounts::receipt>* stepper::outcome(std::size_t buyer) const noexcept {
    auto& operation = *buyers_[buyer]->operation;
    return operation.finished() ? &operation.outcome() : nullptr;
}

void stepper::cancel(nanos timeout) {
    for (const auto& each : buyers_) each->reactor->cancel_all(errc::cancelled);
    for (const auto& each : buyers_) {
        auto& reactor = *each->reactor;
        const nanos until = reactor.loop().now() + timeout;
        reactor.drain();
        while (reactor.loop().requests().cleanups() > 0 && reactor.loop().now() < until)
            reactor.pump(until - reactor.loop().now());
        reactor.take_finished();
    }
}

std::vector<engine::log_record> stepper::take_log() {
    std::vector<engine::log_record> all;
    for (const auto& each : buyers_) {
        auto log = each->reactor->loop().take_log();
        std::move(log.begin(), log.end(), std::back_inserter(all));
    }
    return all;
}

void stepper::abandon_after_fork() noexcept {
    for (const auto& each : buyers_) each->reactor->abandon_after_fork();
}

}  // namespace redislock::load
