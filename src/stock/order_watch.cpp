// The watch strategy for orders. protocols/optimistic.hpp runs it.
#include "protocols/optimistic.hpp"
#include "stock/codec.hpp"
#include "stock/decision.hpp"
#include "stock/order.hpp"

namespace redislock::stock {
namespace {

class optimistic_order {
public:
    optimistic_order(const settings& settings, const order& order) noexcept
        : order_(order), decision_(settings, order) {}

    // Watching the level is enough: every change of the reservations, the buyers or the outbox that matters
    // here also changes the level.
    void read(wire::commands& out) const {
        out.add("WATCH", order_.items.front().keys.level, order_.items.front().record);
        decision_.read(out);
    }
    result<std::optional<draft_receipt>> on_read(const engine::batch_replies& replies, std::size_t first) {
        return decision_.on_read(replies, first + 1);
    }
    void commit(engine::batch& out) const {
        out.policy = engine::resend::recorded;  // the server recognizes the order id
        decision_.commit(out.commands, false);
    }
    static bool is_final(const draft_receipt& draft) noexcept {
        return draft.next == draft_receipt::step::none;
    }
    draft_receipt on_commit(const wire::reply& /*first*/) const {
        return {decision_.on_commit(), draft_receipt::step::none};
    }
    static draft_receipt conflict() {
        draft_receipt receipt;
        receipt.status = status::retry_later;
        receipt.reason = "conflict";
        return receipt;
    }

private:
    const order& order_;
    decision decision_;
};

}  // namespace

outcome order_watch(engine::context& ctx, const settings& settings, const order& order) {
    for (;;) {
        auto draft = co_await protocols::optimistic<draft_receipt>(
            ctx, order.items.front().keys.level, settings.max_retries, optimistic_order(settings, order));
        if (!draft) {
            undo_reservation(ctx, settings, order, draft.error());
            co_return std::move(draft.error());
        }
        auto completed = co_await complete(ctx, settings, order, *draft);
        if (!completed) co_return std::move(completed.error());
        if (*completed) co_return std::move(**completed);
    }
}

}  // namespace redislock::stock
