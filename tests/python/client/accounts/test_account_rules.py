"""`Client.change` with rules that raise, are asynchronous, or run while others change the balance."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.clients.adapters import APIS_AND_BACKENDS

import redislock

with_strategies = pytest.mark.parametrize("strategy", ["watch", "lock"])


def deposit(url, user, amount):
    """Deposit as another program would, while a rule runs."""

    def run():
        with redislock.Client(url) as other:
            return other.deposit(user, amount)

    with ThreadPoolExecutor(1) as threads:
        assert threads.submit(run).result()


@with_strategies
def test_rule_runs_again_if_the_balance_has_changed(client, url, strategy, user, user_has_100):
    seen = []

    def rule(account):
        seen.append((account.user, account.balance))
        if len(seen) == 1:
            deposit(url, user, 50)
        return -account.balance // 10

    result = client.change(user, rule, strategy=strategy)
    assert (result.status, result.balance) == ("ok", 135)
    assert seen == [(user, 100), (user, 150)]
    assert [each.amount for each in client.history(user)] == [-15, 50]


@with_strategies
def test_rule_conflicts_if_the_balance_changes_during_every_attempt(client, url, strategy, user):
    client.init(user, 100)
    seen = []

    def rule(account):
        seen.append(account.balance)
        deposit(url, user, 1)
        return -1

    assert client.change(user, rule, strategy=strategy, max_retries=2).status == "conflict"
    assert (seen, client.balance(user)) == ([100, 101, 102], 103)


def test_rule_does_not_run_while_another_call_has_the_lock(shop):
    def rule(_):
        second = threads.submit(shop.change, "ann", lambda _: 1 // 0, strategy="lock", wait=0)
        assert second.result().status == "lock_busy"
        return -30

    with ThreadPoolExecutor(1) as threads:
        assert shop.change("ann", rule, strategy="lock").balance == 70


def test_lock_is_free_when_the_call_has_ended(client, user, user_has_100):
    for _ in range(50):
        assert client.change(user, lambda _: -1, strategy="lock", wait=0).status == "ok"
        with pytest.raises(ZeroDivisionError):
            client.change(user, lambda _: 1 // 0, strategy="lock", wait=0)


@with_strategies
def test_rule_that_raises_changes_nothing(make_client, strategy, user):
    client = make_client(max_connections=1)  # the connection has to be free after each call
    client.init(user, 100)

    def refuse(account):
        raise LookupError(account.user)

    for _ in range(2):
        with pytest.raises(LookupError, match=user):
            client.change(user, refuse, strategy=strategy, idempotency_key="k")
    assert (client.balance(user), client.history(user), client.outcome(user, "k")) == (100, [], None)
    result = client.change(user, lambda account: -1, strategy=strategy, idempotency_key="k")
    assert (result.status, result.balance, result.replayed) == ("ok", 99, False)


@pytest.mark.parametrize(
    "api_and_backend",
    [each for each in APIS_AND_BACKENDS if each.values[0][0] in ("asyncio", "uvloop")],
    indirect=True,
)
def test_asynchronous_rule_runs_under_the_lock(client, user, user_has_100):
    seen = []

    async def rule(account):
        seen.append(account.balance)
        if len(seen) == 1:
            await client.client.deposit(user, 50)  # does not need the lock
        await asyncio.sleep(0.001)
        assert (await client.client.withdraw_lock(user, 1, wait=0)).status == "lock_busy"
        return -account.balance // 10

    result = client.change(user, rule, strategy="lock")
    assert (result.status, result.balance, seen) == ("ok", 135, [100, 150])


@with_strategies
def test_rule_that_takes_longer_than_the_timeout_changes_nothing(client, strategy, user, user_has_100):

    def rule(_):
        time.sleep(1)
        return -1

    with pytest.raises(redislock.TimeoutError, match="nothing was changed"):
        client.change(user, rule, strategy=strategy, timeout=1)
    assert client.balance(user) == 100
