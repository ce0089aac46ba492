"""Credit limits and negative balances: a withdrawal never leaves less than its `floor`."""

from collections import Counter

import pytest
from shared.clients.adapters import call
from shared.models.account_model import MAX_AMOUNT


def test_withdrawals_stop_at_the_floor(client, strategies, user):
    for strategy in [*strategies, "naive"]:
        client.init(user, 5)
        result = client.withdraw(user, 10, strategy=strategy, floor=-4)
        assert (result.status, result.balance) == ("insufficient", 5)
        result = client.withdraw_by(strategy, user, 9, floor=-4)
        assert (result.status, result.balance) == ("ok", -4)
        for amount, options in [(1, {"floor": -4}), (1, {}), (MAX_AMOUNT, {"floor": -4}), (MAX_AMOUNT, {})]:
            result = client.withdraw(user, amount, strategy=strategy, **options)
            assert (result.status, result.balance) == ("insufficient", -4)
        assert client.deposit(user, 1).balance == -3
        changes = [(each.amount, each.balance) for each in client.history(user)]
        assert changes == [(1, -3), (-9, -4)]


def test_the_floor_of_a_call_replaces_that_of_the_client(make_client, strategies, user):
    client = make_client(floor=-10)
    for strategy in [*strategies, "naive"]:
        client.init(user, 0)
        assert client.withdraw(user, 1, strategy=strategy, floor=0).status == "insufficient"
        assert client.withdraw(user, 11, strategy=strategy).status == "insufficient"
        assert client.withdraw(user, 10, strategy=strategy).balance == -10
        assert client.withdraw(user, 5, strategy=strategy, floor=-15).balance == -15


def test_accounts_can_have_a_negative_balance(client, user):
    result = client.init(user, -5)
    assert (result.status, result.balance, client.balance(user)) == ("ok", -5, -5)
    assert client.create(user, 9).balance == -5
    assert client.deposit(user, 2, idempotency_key="k").balance == -3
    assert client.deposit_naive(user, 4).balance == 1
    assert client.outcome(user, "k").balance == -3
    client.reset({user: -7, user + "-2": 7})
    assert client.balance(user) == -7


def test_concurrent_withdrawals_stop_at_the_floor(client, strategies, user):
    for strategy in strategies:
        client.init(user, 20)
        withdrawals = [call("withdraw", user, 3, strategy=strategy, floor=-10, max_retries=1000)] * 5
        results = client.run_concurrently([withdrawals] * 8)
        assert Counter(str(each.status) for each in results) == {"ok": 10, "insufficient": 30}
        assert client.balance(user) == -10


@pytest.mark.parametrize("floor", [1, -(10**15), True, 1.5, "0"])
def test_an_invalid_floor_is_refused(client, make_client, user, floor):
    with pytest.raises((ValueError, TypeError), match="floor"):
        make_client(floor=floor)
    with pytest.raises((ValueError, TypeError), match="floor"):
        client.withdraw_atomic(user, 1, floor=floor)
