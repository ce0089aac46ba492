"""Orders: requests that take from a stock. All their budgets pay completely, or none pays anything."""

import enum
import time

import pytest
from shared.clients.adapters import call

from redislock import IdempotencyMismatchError, ReservationError


@pytest.fixture
def limit(mugs):
    return mugs.limit("ann", 4)


@pytest.fixture
def order(mugs, limit):
    return {mugs: 2, limit: 2, "ann": 40}


@pytest.fixture
def left(shop, mugs, limit):
    """Return what the three budgets can still pay."""
    return lambda: (mugs.level(), limit.peek().remaining, shop.balance("ann"))


def reserve_and_expire(shop, order):
    assert shop.reserve(order, "o1", hold=0.001)
    time.sleep(0.003)


def test_goods_and_money_are_taken_in_one_step(shop, mugs, order, left):
    with shop.reserve(order, "o1"):  # ends without `confirm`
        assert left() == (8, 2, 60)
        assert [(each.request_id, each.amount) for each in shop.reservations(mugs).open] == [("o1", 2)]
    assert left() == (10, 4, 100)
    with shop.reserve(order, "o1") as reservation:
        assert reservation.confirm().amounts == order
    for budget in order:
        again = shop.confirm(budget, "o1")
        assert (again.status, again.replayed, again.amounts) == ("ok", True, order)
    assert left() == (8, 2, 60)


def test_refusal_by_any_budget_changes_nothing_and_is_not_stored(shop, mugs, limit, order, left):
    for budget, too_much in {mugs: 11, limit: 5, "ann": 101}.items():
        wanted = {**order, budget: too_much}
        moved = shop.move({each: -amount for each, amount in wanted.items()}, idempotency_key="o1")
        for refused in (moved, shop.reserve(wanted, "o1").result):
            assert (refused.status, refused.refused_by) == ("insufficient", budget)
        assert (left(), shop.outcome(budget, "o1")) == ((10, 4, 100), None)
    assert shop.move({mugs: -10, limit: -4, "ann": -100}, idempotency_key="o1")


def test_move_never_adds_to_a_stock(shop, mugs):
    for mistake in (lambda: shop.move({mugs: 1, "ann": 40}), lambda: shop.transfer("ann", mugs, 1)):
        with pytest.raises(ValueError, match="never adds to a stock"):
            mistake()
    assert (mugs.level(), shop.balance("ann")) == (10, 100)


def test_deposit_to_a_stock_is_no_order(shop, mugs):
    mugs.set(2**53 - 1)
    refusals = [shop.deposit(mugs, 1, idempotency_key="buy in") for _ in range(2)]
    assert [(each.status, each.replayed) for each in refusals][1:] == [("overflow", True)]


@pytest.mark.parametrize("lost", ["stock", "limit", "account"])
def test_order_that_has_lost_a_part_is_expired(shop, mugs, limit, order, left, lost):
    assert shop.reserve(order, "o1", hold=600)
    {"stock": lambda: mugs.set(10), "limit": limit.reset, "account": lambda: shop.init("ann", 100)}[lost]()
    for result in (shop.outcome("ann", "o1"), shop.extend(mugs, "o1", 600)):
        assert (result.status, result.state) == ("missing", "expired")
    again = shop.reserve(order, "o1", hold=600)
    assert (again.status, again.replayed, left()) == ("ok", False, (8, 2, 60))
    assert (bool(again.confirm()), left(), shop.reservations("ann").reserved) == (True, (8, 2, 60), 0)


@pytest.mark.parametrize("payer", ["ann", ("coupon", "ann")])
def test_refused_repetition_returns_the_other_parts(shop, mugs, payer):
    assert shop.reserve({mugs: 2, "ann": 40}, "o1", hold=600)
    mugs.set(1)
    assert shop.reserve({mugs: 2, payer: 40}, "o1").result.refused_by == mugs
    assert (shop.balance("ann"), shop.reservations("ann").reserved) == (100, 0)


@pytest.mark.parametrize(("level", "status", "balance"), [(2, "ok", 60), (1, "insufficient", 100)])
def test_order_that_has_lost_a_part_is_sold_completely_or_not_at_all(
    shop, mugs, order, level, status, balance
):
    assert shop.reserve(order, "o1", hold=600)
    mugs.set(level)
    assert (shop.confirm("ann", "o1").status, shop.balance("ann"), mugs.level()) == (
        status,
        balance,
        level % 2,
    )


@pytest.mark.parametrize("has_expired", [False, True])
@pytest.mark.parametrize(
    ("ends_block", "method"), [(False, "cancel"), (True, "cancel"), (True, "confirm")], ids=str
)
def test_cancelled_order_is_not_opened_again(shop, order, left, has_expired, ends_block, method):
    for _ in range(2 if ends_block else 0):  # this leaves the id usable
        with shop.reserve(order, "o1", hold=0.001 if has_expired else 600):
            time.sleep(0.003)
    assert ends_block or shop.reserve(order, "o1", hold=0.001 if has_expired else 600)
    time.sleep(0.003)
    getattr(shop, method)("ann", "o1")
    for result in (shop.reserve(order, "o1").result, shop.outcome("ann", "o1"), shop.confirm("ann", "o1")):
        assert (result.status, result.state) == ("missing", "cancelled")
    assert left() == (10, 4, 100)


def test_confirm_of_an_order_has_no_floor(shop, mugs, order, left):
    assert shop.reserve(order, "o1")
    for budget in (mugs, "ann", order):
        with pytest.raises(ValueError, match="floor"):
            shop.confirm(budget, "o1", floor=0)
    assert (shop.outcome(mugs, "o1").state, left()) == ("reserved", (8, 2, 60))


def test_confirm_can_charge_less_but_not_more(shop, mugs, limit, order, left):
    assert shop.reserve(order, "o1")
    for more in ({mugs: 3}, {limit: 3}, {"ann": 41}, {mugs: 0, "ann": 41}):
        with pytest.raises(ValueError, match="more than"):
            shop.confirm(mugs, "o1", more)
    assert shop.confirm(mugs, "o1", {mugs: 1, "ann": 40}).amounts == {mugs: 1, limit: 1, "ann": 40}
    with pytest.raises(IdempotencyMismatchError):
        shop.confirm(mugs, "o1")
    assert left() == (9, 3, 60)


def test_late_confirmation_is_paid_in_full(shop, mugs, limit, order, left):
    reserve_and_expire(shop, order)
    assert shop.move({mugs: -8, limit: -2, "ann": -60})  # exactly enough is left
    assert shop.confirm("ann", "o1").amounts == order
    assert left() == (0, 0, 0)


@pytest.mark.parametrize("short", ["stock", "limit", "account"])
def test_late_confirmation_that_cannot_be_paid_cancels_for_good(shop, mugs, limit, order, left, short):
    budget, spent = {"stock": (mugs, 9), "limit": (limit, 3), "account": ("ann", 61)}[short]
    reserve_and_expire(shop, order)
    assert shop.move({budget: -spent}, idempotency_key="other")
    before = left()
    refused = shop.confirm(mugs, "o1")
    assert (refused.status, refused.state, refused.refused_by) == ("insufficient", "cancelled", budget)
    assert (left(), tuple(refused.balances[each] for each in order)) == (before, before)
    assert shop.refund(budget, "other", idempotency_key="undo")  # now it could be paid
    for again in (shop.confirm("ann", "o1"), shop.confirm(mugs, "o1", {mugs: 1}), shop.outcome(mugs, "o1")):
        assert (again.status, again.refused_by, again.replayed) == ("insufficient", budget, True)
    assert (
        shop.cancel(mugs, "o1").status == shop.refund(mugs, "o1", idempotency_key="undo").status == "missing"
    )
    with pytest.raises(ReservationError) as caught, shop.reserve(order, "o1"):
        pytest.fail("the block must not run")
    assert (caught.value.result.status, caught.value.result.replayed) == ("insufficient", True)
    assert left() == (10, 4, 100)
    assert all(each.idempotency_key == "other" for each in shop.history(mugs) + shop.history("ann"))


def test_late_confirmation_of_a_deleted_stock_cancels_for_good(shop, mugs):
    assert mugs.reserve(1, "o1")
    mugs.delete()
    assert shop.confirm(mugs, "o1").status == "insufficient"
    mugs.set(5)
    assert (shop.confirm(mugs, "o1").status, mugs.level()) == ("insufficient", 5)


@pytest.mark.parametrize("end", ["confirm", "cancel"])
def test_other_budgets_get_their_reservations_back_if_a_stock_was_deleted(shop, mugs, order, end):
    assert shop.reserve(order, "o1")
    mugs.delete()
    assert getattr(shop, end)("ann", "o1").status == {"confirm": "insufficient", "cancel": "ok"}[end]
    assert (mugs.level(), shop.balance("ann"), shop.reservations("ann").reserved) == (None, 100, 0)


def test_order_of_a_hundred_items(shop):
    order = {shop.stock(number): number + 1 for number in range(100)}
    for stock in order:
        stock.set(100)
    assert shop.reserve(order, "o1").confirm().balances == {stock: 100 - qty for stock, qty in order.items()}
    assert shop.refund(shop.stock(50), "o1", idempotency_key="undo").amounts == order


def test_buyers_who_name_items_in_opposite_order_never_both_fail(client, user):
    stocks = [client.client.stock(f"{user}-{each}") for each in "ab"]
    for _ in range(10):
        for each in stocks:
            client.init(each, 1)
        orders = [[call("move", dict.fromkeys(each, -1))] for each in (stocks, stocks[::-1])]
        assert sorted(bool(each) for each in client.run_concurrently(orders)) == [False, True]


@pytest.mark.parametrize("backend_url", ["server"], indirect=True)
def test_nothing_is_taken_twice_if_a_reservation_outlives_its_record(shop, order, left, raw, user):
    assert shop.reserve(order, "o1", hold=600)
    assert raw.delete(*raw.keys(f"{user}:*:once:o1")) == len(order)  # as if they were evicted
    again = shop.reserve(order, "o1", hold=600)
    assert tuple(again.result.balances[each] for each in order) == left() == (8, 2, 60)
    assert again.cancel()
    assert left() == (10, 4, 100)


def test_buyer_has_one_limit_even_if_the_name_is_an_enum(mugs):
    ann = enum.Enum("Buyers", {"first": "ann"}, type=str).first
    assert mugs.order(2, "o1", user="ann", limit=2)
    assert mugs.order(2, "o2", user=ann, limit=2).status == "insufficient"
