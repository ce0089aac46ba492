"""The money of expired reservations is available again, and every result shows this.

The models check the same after random calls. These tests show it call by call, and
with more reservations than one script call returns.
"""

import time

import pytest
from shared.clients.adapters import call, on_server

MANY = 3_000  # a call of a script returns 1,000 reservations

# What is called after a reservation of 60 has expired, and the balance in the result. "open" reserves 20.
ACCOUNT_CALLS = {
    **{f"withdraw_{each}": (10, 70) for each in ("lua", "lock", "watch", "naive")},
    "deposit": (10, 90),
    "deposit_naive": (10, 90),
    "cancel": ("open", 100),
    "confirm": ("open", 80),
}


def reserve_briefly(reserve, *arguments):
    assert reserve(*arguments, hold=0.001)
    time.sleep(0.003)  # the server counts in whole milliseconds


@pytest.mark.parametrize("method", ACCOUNT_CALLS)
def test_balance_in_a_result_contains_the_money(client, user, method):
    argument, balance = ACCOUNT_CALLS[method]
    client.init(user, 100)
    client.reserve(user, 20, "open")
    reserve_briefly(client.reserve, user, 60, "expired")
    assert client.run(call(method, user, argument)).balance == balance
    if method != "cancel":
        assert client.history(user)[0].balance == balance


def test_balances_in_other_results_contain_the_money(client, user, user_has_100):
    client.init(f"{user}-2", 0)
    for number, (expected, get_balance) in enumerate(
        (
            (100, lambda: client.create(user, 5).balance),
            (90, lambda: client.reserve(user, 10, "open").result.balance),
            (80, lambda: client.move({user: -10, f"{user}-2": 10}).balances[user]),
            (90, lambda: client.transfer(f"{user}-2", user, 10).balances[user]),
            (85, lambda: client.withdraw(user, 5, idempotency_key="charge").balance),
            (90, lambda: client.refund(user, "charge", idempotency_key="undo").balance),
        )
    ):
        reserve_briefly(client.reserve, user, 60, f"expired {number}")
        assert get_balance() == expected


@on_server
def test_change_stream_contains_the_money(make_client, user, raw):
    client = make_client(prefix=user, change_stream=True)
    client.init("ann", 100)
    reserve_briefly(client.reserve, "ann", 60, "expired")
    client.withdraw_lua("ann", 10)
    assert raw.xrevrange(f"{user}:changes")[0][1]["balance"] == "90"


# ---- Many expired reservations


def expire_many(raw, key, format_member):
    """Add reservations that have expired long ago."""
    raw.zadd(key, {format_member(f"id-{number}"): 1 for number in range(MANY)})


def count_script_calls(raw):
    stats = raw.info("commandstats")
    return sum(stats.get(f"cmdstat_{name}", {"calls": 0})["calls"] for name in ("eval", "evalsha"))


@pytest.mark.ci
@on_server
def test_script_calls_on_accounts_are_short(client, user, raw):
    keys = client.client.keys(user)
    other = f"{user}-2"
    client.init(other, 10)
    client.init(user, 1)
    client.withdraw(user, 1, idempotency_key="charge")
    for get_balance in (
        lambda: client.balance(user),
        lambda: client.withdraw_lua(user, MANY).balance + MANY,  # without an idempotency key
        lambda: client.withdraw_lua(user, MANY + 1, idempotency_key="refused").balance,
        lambda: client.withdraw_lock(user, 1).balance + 1,
        lambda: client.withdraw_watch(user, 1).balance + 1,
        lambda: client.deposit(user, 1).balance - 1,
        lambda: client.move({user: 1, other: -1}).balances[user] - 1,
        lambda: client.change(user, lambda found: -found.balance, strategy="lock").balance + MANY,
        lambda: client.reserve(user, 1, "r").result.balance + 1,
        lambda: client.create(user, 1).balance,
        lambda: client.refund(user, "charge", idempotency_key="undo").balance - 1,
        lambda: client.expire(user, None).balance,
    ):
        client.init(user, 0)
        expire_many(raw, keys["reservations"], "1 {}".format)
        before = count_script_calls(raw)
        assert get_balance() == MANY
        assert count_script_calls(raw) - before >= MANY / 1000


@on_server
def test_concurrent_calls_return_each_reservation_once(client, user, raw):
    client.init(user, 0)
    expire_many(raw, client.client.keys(user)["reservations"], "1 {}".format)
    results = client.run_concurrently([[call("withdraw_lua", user, 1)]] * 20)
    assert sorted(each.balance for each in results) == list(range(MANY - 20, MANY))


# ---- The state of one reservation


def test_expired_reservation_cannot_be_confirmed_after_it_was_cancelled(client, user):
    for deletes_first in (False, True):
        client.init(user, 100)
        reserve_briefly(client.reserve, user, 60, "r")
        if deletes_first:
            client.delete(user)
        for _ in range(3):
            result = client.cancel(user, "r")
            assert (result.status, result.state, result.replayed) == ("missing", "expired", False)
        if not deletes_first:
            client.delete(user)
        client.init(user, 100)
        assert client.confirm(user, "r").status == "missing"
        assert (
            client.outcome(user, "r").state
            == client.refund(user, "r", idempotency_key="undo").state
            == "cancelled"
        )
        assert client.balance(user) == 100
