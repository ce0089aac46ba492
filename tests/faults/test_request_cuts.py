"""Requests or replies are cut at each byte. The client repeats them, and the call has its usual effect."""

import functools
import itertools
from datetime import UTC, datetime, timedelta

import pytest
from changes import HOLD, wait_for_six_digits
from waiting import wait_until

# Each function prepares a new name with `direct`. It returns the call of `client`, and its check.


def load(client, direct, name):
    quota, same = (each.quota(name, 10, timedelta(days=3000), create=False) for each in (client, direct))

    def check(created):
        assert (created, same.peek().used) == (True, 7)

    return functools.partial(quota.load, 7, at=datetime.now(UTC)), check


def confirm_with_floor(client, direct, name):
    direct.init(name, 10)
    assert direct.reserve(name, 10, "r", hold=HOLD)

    def check(result):
        assert (result.status, result.shortfall, direct.balance(name)) == ("partial", 5, -15)

    return functools.partial(client.confirm, name, "r", 30, floor=-15), check


def refund_deposit(client, direct, name):
    direct.init(name, 0)
    assert direct.deposit(name, 30, idempotency_key="d")

    def check(result):
        assert (result.status, result.amount, direct.balance(name)) == ("ok", -10, 20)

    return functools.partial(client.refund, name, "d", 10, idempotency_key="part"), check


def reserve_after_set(client, direct, name):
    order = {direct.stock(name): 2, name: 9}
    for each in order:
        direct.init(each, 10)
    assert direct.reserve(order, "r", hold=HOLD)
    direct.stock(name).set(5)

    def check(reservation):
        assert (reservation.status, reservation.replayed) == ("ok", False)
        assert [(direct.balance(each), direct.reservations(each).total) for each in order] == [(3, 2), (1, 9)]

    return functools.partial(client.reserve, order, "r", hold=HOLD), check


def cancel_after_block(client, direct, name):
    stock = direct.stock(name)
    stock.set(5)
    with stock.reserve(2, "r", hold=HOLD):
        pass

    def check(result):
        assert (result.status, stock.reserve(2, "r").result.state, stock.level()) == ("ok", "cancelled", 5)

    return functools.partial(client.cancel, stock, "r"), check


def cancel_after_hold(client, direct, name):
    stock = direct.stock(name)
    stock.set(5)
    assert stock.reserve(2, "r", hold=0.001, user="ann")
    wait_until(lambda: direct.outcome(stock, "r").state == "expired")

    def check(result):
        assert (result.state, direct.outcome(stock, "r").state, stock.level()) == ("expired", "cancelled", 5)

    return functools.partial(client.cancel, stock, "r"), check


def refund_into_debt(client, direct, name):
    direct.init(name, 0)
    assert direct.deposit(name, 30, idempotency_key="d")
    assert direct.withdraw(name, 20)

    def check(result):
        second = direct.refund(name, "d", idempotency_key="second", floor=-99)
        assert (result.status, second.status, direct.balance(name)) == ("ok", "insufficient", -20)

    return functools.partial(client.refund, name, "d", idempotency_key="first", floor=-99), check


def refund_after_reset(client, direct, name):
    quota = direct.quota(name, 10, None, create=False)
    quota.reset()
    assert direct.move({quota: -2}, idempotency_key="m")
    quota.reset()
    assert direct.reserve(quota, 5, "r", hold=HOLD)

    def check(result):
        assert (result.status, quota.peek().used) == ("ok", 3)
        assert direct.cancel(quota, "r").balance == 10

    return functools.partial(client.refund, quota, "m"), check


CASES = [
    load,
    confirm_with_floor,
    refund_deposit,
    reserve_after_set,
    cancel_after_block,
    cancel_after_hold,
    refund_into_debt,
    refund_after_reset,
]


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize("case", CASES)
def test_call_has_its_effect_once_after_any_cut(case, direction, proxy, connect, server, user):
    client, direct = connect(proxy.url), connect(server.url)
    names = (f"{user}-{number:05}" for number in itertools.count())
    for _ in range(2):  # the first call loads the script
        call, check = case(client, direct, next(names))
        wait_for_six_digits()
        length = proxy.count_bytes(call)[direction]
    for position in proxy.cut_positions(direction, length):
        call, check = case(client, direct, next(names))
        client.balance("nobody")
        proxy.cut(direction, position, "rst" if position % 2 else "fin")
        check(call())
        assert not proxy.cut_pending, position
