"""Idempotency keys and request ids are the same names of a budget, and `outcome` finds each request."""

import time

import pytest

import redislock
from redislock import IdempotencyMismatchError


def make_reservations(shop):
    """Make a reservation of 10 in each state. The state is its id."""
    shop.reserve("ann", 10, "reserved", hold=60)
    shop.reserve("ann", 10, "confirmed").confirm(7)
    shop.reserve("ann", 10, "cancelled").cancel()
    shop.reserve("ann", 10, "expired", hold=0.001)
    time.sleep(0.003)
    return ["reserved", "confirmed", "cancelled", "expired"]


def test_id_of_a_reservation_is_no_idempotency_key(shop, strategy):
    for key in make_reservations(shop):
        for change, argument in (
            (lambda *args, **key: shop.withdraw(*args, strategy=strategy, **key), 10),
            (shop.deposit, 10),
            (shop.change, lambda _: -10),
            (lambda user, amount, **key: shop.move({user: amount}, **key), -10),
        ):
            with pytest.raises(IdempotencyMismatchError, match=key):
                change("ann", argument, idempotency_key=key)
    assert shop.balance("ann") == 83


def test_idempotency_key_is_no_id_of_a_reservation(shop):
    assert shop.withdraw("ann", 10, idempotency_key=7)
    assert shop.withdraw("ann", 10, idempotency_key="7").replayed
    for method, *arguments in [
        (shop.reserve, 10, "7"),
        (shop.confirm, 7),
        (shop.cancel, 7),
        (shop.extend, 7, 1),
    ]:
        with pytest.raises(IdempotencyMismatchError, match="'7'"):
            method("ann", *arguments)
    assert shop.balance("ann") == 90


@pytest.mark.parametrize("ended", ["cancelled", "expired"])
def test_only_the_same_budgets_can_use_an_id_again(shop, mugs, ended):
    make_reservations(shop)
    with pytest.raises(IdempotencyMismatchError):
        shop.reserve({"ann": 10, mugs: 1}, ended)
    again = shop.reserve("ann", 20, ended)
    assert (again.replayed, again.confirm().balance, mugs.level()) == (False, 63, 10)


def test_outcome_of_reservations(shop):
    found = {each: shop.outcome("ann", each) for each in make_reservations(shop)}
    assert {state: (each.state, each.status, each.amount, each.paid) for state, each in found.items()} == {
        "reserved": ("reserved", "ok", 10, {}),
        "confirmed": ("confirmed", "ok", 7, {"ann": 7}),
        "cancelled": ("cancelled", "missing", 10, {}),
        "expired": ("expired", "missing", 10, {}),
    }
    assert 30 < found.pop("reserved").expires_in <= 60
    assert {each.expires_in for each in found.values()} == {0}
    assert shop.outcome("ann", "unknown") is None
    shop.reserve("ann", 10, "partial").confirm(90)
    partial = shop.outcome("ann", "partial")
    assert (partial.status, partial.paid, partial.shortfalls) == ("partial", {"ann": 83}, {"ann": 7})


def test_outcome_of_changes(shop, mugs):
    assert shop.move({"ann": -30, mugs: -2}, idempotency_key="order")
    assert shop.refund("ann", "order", {"ann": 5}, idempotency_key="part")
    for budget in ("ann", mugs):
        found = shop.outcome(budget, "order")
        assert (found.status, found.state, found.balances) == ("ok", "confirmed", {"ann": 70, mugs: 8})
        assert (found.paid, found.refunded) == ({"ann": 30, mugs: 2}, {"ann": 5, mugs: 0})
    assert shop.refund("ann", "order", idempotency_key="undo")
    found = shop.outcome("ann", "order")
    assert (found.status, found.state, found.refunded) == ("refunded", "refunded", found.paid)
    assert shop.deposit("ann", 1, idempotency_key="deposit")
    found = shop.outcome("ann", "deposit")
    assert (found.state, found.amount, found.paid) == ("confirmed", 1, {"ann": 0})
    assert not shop.withdraw("ann", 102, idempotency_key="refused")
    found = shop.outcome("ann", "refused")
    assert (found.status, found.state, found.refused_by, found.paid) == ("insufficient", None, "ann", {})


def test_all_changes_return_a_result(shop, mugs):
    results = [
        *(
            shop.init("bob", 1),
            shop.deposit("bob", 1),
            shop.transfer("ann", "bob", 1),
            shop.expire("bob", None),
        ),
        *(
            mugs.set(5),
            mugs.add(1, "d"),
            mugs.order(1, "o"),
            shop.refund(mugs, "o", idempotency_key="undo"),
            shop.outcome(mugs, "o"),
        ),
        *(mugs.reserve(1, "r").result, shop.extend(mugs, "r", 1), shop.cancel(mugs, "r"), mugs.delete()),
    ]
    assert {(type(each), type(each.status)) for each in results} == {(redislock.Result, redislock.Status)}
