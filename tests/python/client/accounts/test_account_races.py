"""Concurrent reservations, moves and rules: no unit is lost or created, and no floor is broken."""

import itertools

import pytest
from shared.clients.adapters import call


@pytest.fixture
def client(make_client):
    """A client with a long timeout, for slow machines."""
    return make_client(timeout=30)


def run_all(client, sequences):
    """Run sequences of calls concurrently. Return each call with its result."""
    results = client.run_concurrently(sequences)
    assert [each for each in results if isinstance(each, Exception)] == []
    return list(zip(itertools.chain.from_iterable(sequences), results, strict=True))


# ---- Reservations

FLOOR = -20


def test_concurrent_reservations_never_overspend(client, user, user_has_100):
    sequences = []
    for number in range(30):
        name = f"r{number}"
        amount = [3, 7, 12][number % 3]  # less than is reserved, as much, and more
        hold = 0.001 if number % 5 == 0 else 60
        reserve = call("reserve", user, 7, name, hold=hold, floor=FLOOR)
        sequences.append([reserve, call("confirm", user, name, amount)])
    for strategy, options in [("lua", {}), ("lock", {"wait": 20}), ("watch", {"max_retries": 1000})]:
        sequences += [[call(f"withdraw_{strategy}", user, 4, floor=FLOOR, **options)]] * 4
    charged = 0
    for (method, arguments, _), result in run_all(client, sequences):
        if method != "reserve" and result.status in ("ok", "partial"):
            charged += arguments[-1] - (result.shortfall if method == "confirm" else 0)
    assert client.balance(user) == 100 - charged
    assert client.reservations(user).reserved == 0
    history = client.history(user)
    assert sum(each.amount for each in history) == -charged
    assert min(each.balance for each in history) >= FLOOR


def test_concurrent_deliveries_of_one_payment_charge_once(client, user, user_has_100):
    results = run_all(client, [[call("reserve", user, 7, "r"), call("confirm", user, "r", 5)]] * 20)
    assert all(result.status == "ok" for _, result in results)
    for expected in ("reserve", "confirm"):
        assert sum(not result.replayed for (method, *_), result in results if method == expected) == 1
    assert (client.balance(user), client.reservations(user).reserved) == (95, 0)
    assert [each.amount for each in client.history(user)] == [-5]


# ---- Moves


def test_concurrent_moves_keep_the_sum_of_the_balances(client, user):
    a, b, c = (f"{user}-{each}" for each in "abc")
    for each in (a, b, c):
        client.init(each, 50)
    moves = [{a: -30, b: 30}, {b: -30, a: 30}, {a: -20, b: 10, c: 10}, {c: -40, a: 20, b: 20}]
    results = run_all(client, [[call("move", each)] * 4 for each in moves * 5])
    assert {str(result.status) for _, result in results} <= {"ok", "insufficient"}
    balances = {each: client.balance(each) for each in (a, b, c)}
    assert sum(balances.values()) == 150
    for name, balance in balances.items():
        applied = [changes.get(name, 0) for (_, (changes,), _), result in results if result]
        assert balance == 50 + sum(applied) >= 0
        assert min((each.balance for each in client.history(name)), default=0) >= 0


def test_concurrent_moves_with_one_key_are_applied_once(client, user):
    a, b = f"{user}-a", f"{user}-b"
    for each in (a, b):
        client.init(each, 50)
    orders = [{a: -3, b: 3}, {b: 3, a: -3}]  # the same request
    results = run_all(client, [[call("move", orders[i % 2], idempotency_key="k")] for i in range(30)])
    for _, result in results:
        assert (result.status, result.balances) == ("ok", {a: 47, b: 53})
    assert sum(not result.replayed for _, result in results) == 1
    assert (client.balance(a), client.balance(b)) == (47, 53)


# ---- Rules


@pytest.mark.parametrize("strategy", ["watch", "lock"])
def test_rules_are_applied_to_the_balance_that_they_have_read(client, strategy, user):
    client.init(user, 10_000)

    def fee(balance):
        return -max(5, balance // 100)

    change = call(
        "change", user, lambda account: fee(account.balance), strategy=strategy, max_retries=1000, wait=20
    )
    results = run_all(client, [*[[change] * 3] * 8, *[[call("deposit", user, 400)] * 5] * 4])
    assert {str(result.status) for _, result in results} == {"ok"}
    history = client.history(user)
    assert len(history) == len(results)
    assert client.balance(user) == 10_000 + sum(each.amount for each in history)
    for each in history:
        if each.action == strategy:
            assert each.amount == fee(each.balance - each.amount)
        else:
            assert each.action == "deposit"


@pytest.mark.parametrize("strategy", ["watch", "lock"])
def test_concurrent_rules_with_one_key_are_applied_once(client, strategy, user, user_has_100):
    change = call(
        "change",
        user,
        lambda account: -account.balance // 2,
        strategy=strategy,
        idempotency_key="k",
        max_retries=1000,
        wait=20,
    )
    results = [result for _, result in run_all(client, [[change]] * 16)]
    assert {(str(each.status), each.balance) for each in results} == {("ok", 50)}
    assert sum(not each.replayed for each in results) == 1
    assert client.balance(user) == 50
