"""Requests or replies are cut at each byte. The client repeats them, and the call has its usual effect."""

import functools
import itertools
from datetime import UTC, datetime, timedelta

import pytest
from shared.clients.balance_changes import HOLD, wait_for_six_digits
from shared.timing.waiting import wait_until

from redislock import OutcomeUnknownError, ReservationError

pytestmark = pytest.mark.gate

# If a repeated attempt fails, the client cannot know what the first one has done. Both name the mistake.
REFUSED = (ValueError, OutcomeUnknownError)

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
        assert [(direct.balance(each), direct.reservations(each).reserved) for each in order] == [
            (3, 2),
            (1, 9),
        ]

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

    return functools.partial(client.refund, quota, "m", idempotency_key="undo"), check


def reserve_two_items(direct, name):
    caps, tees = direct.stock(f"{name}-cap"), direct.stock(f"{name}-tee")
    for each in (caps, tees):
        each.set(5)
    assert direct.reserve({caps: 1, tees: 1}, "r", hold=HOLD)
    return caps, tees


def cancel_one_item(client, direct, name):
    caps, tees = reserve_two_items(direct, name)

    def call():
        with pytest.raises(REFUSED, match="not that of the request"):
            client.cancel({caps: 1}, "r")

    def check(_):
        assert (direct.outcome(caps, "r").state, caps.level(), tees.level()) == ("reserved", 4, 4)

    return call, check


def refund_number_for_two_items(client, direct, name):
    caps, tees = reserve_two_items(direct, name)
    assert direct.confirm(caps, "r")

    def call():
        with pytest.raises(REFUSED, match="several stocks"):
            client.refund(caps, "r", 1, idempotency_key="return")

    def check(_):
        assert direct.refund(caps, "r", {caps: 1}, idempotency_key="return").balances == {caps: 5, tees: 4}

    return call, check


def reserve_for_block(client, direct, name):
    """If the client itself sends `reserve` again, this is no repetition, so the block runs."""
    direct.init(name, 10)

    def check(reservation):
        with reservation:
            assert direct.balance(name) == 3
        assert direct.balance(name) == 10

    return functools.partial(client.reserve, name, 7, "r", hold=HOLD), check


def repeat_for_block(client, direct, name):
    direct.init(name, 10)
    first = direct.reserve(name, 7, "r", hold=HOLD)

    def check(reservation):
        with pytest.raises(ReservationError, match="another call"), reservation:
            pytest.fail("the block must not run")
        assert (direct.balance(name), first.confirm(2).balance) == (3, 8)

    return functools.partial(client.reserve, name, 7, "r", hold=HOLD), check


def end_block(client, direct, name):
    direct.init(name, 10)
    reservation = client.reserve(name, 7, "r", hold=HOLD)

    def call():
        with reservation:
            pass

    def check(_):
        with pytest.raises(ReservationError, match="must enclose"):
            reservation.confirm()
        assert (direct.confirm(name, "r").status, direct.balance(name)) == ("missing", 10)

    return call, check


CASES = [
    load,
    confirm_with_floor,
    refund_deposit,
    reserve_after_set,
    cancel_after_block,
    cancel_after_hold,
    refund_into_debt,
    refund_after_reset,
    cancel_one_item,
    refund_number_for_two_items,
    reserve_for_block,
    repeat_for_block,
    end_block,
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
    for position in proxy.cut_positions(direction, length, sampled=True):
        call, check = case(client, direct, next(names))
        client.balance("nobody")
        proxy.cut(direction, position, "rst" if position % 2 else "fin")
        check(call())
        assert not proxy.cut_pending, position
