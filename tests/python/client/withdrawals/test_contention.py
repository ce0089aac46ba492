"""Concurrent withdrawals: no strategy but naive loses money, and conflicts really occur."""

import collections
import itertools

import pytest
from shared.clients.adapters import call

import redislock


@pytest.fixture
def client(make_client):
    """A client with a long timeout, for slow machines."""
    return make_client(timeout=30)


def count_statuses(results):
    errors = [each for each in results if not isinstance(each, redislock.Result)]
    assert errors == []
    return collections.Counter(str(each.status) for each in results)


def check_history(client, user, initial_balance, results):
    """Check that balance, history and results agree."""
    entries = client.history(user)
    assert client.balance(user) == initial_balance + sum(each.amount for each in entries)
    assert sorted(each.balance for each in entries) == sorted(each.balance for each in results if each)
    for newer, older in itertools.pairwise(entries):
        assert newer.balance == older.balance + newer.amount


def test_concurrent_withdrawals_from_one_account(make_client, strategy, user):
    client = make_client(history_limit=128)
    client.init(user, 1000)
    results = client.run_concurrently([[call(f"withdraw_{strategy}", user, 3)] * 2] * 64)
    statuses = count_statuses(results)
    allowed = {"lua": {"ok"}, "lock": {"ok", "lock_busy"}, "watch": {"ok", "conflict"}}[strategy]
    assert set(statuses) <= allowed
    assert statuses["ok"] > 0
    assert client.balance(user) == 1000 - 3 * statuses["ok"]
    check_history(client, user, 1000, results)


def test_concurrent_withdrawals_do_not_overdraw(client, strategy, user):
    client.init(user, 50)
    options = {"lock": {"wait": 10}, "watch": {"max_retries": 1000}}.get(strategy, {})
    results = client.run_concurrently([[call(f"withdraw_{strategy}", user, 4, **options)]] * 32)
    assert count_statuses(results) == {"ok": 12, "insufficient": 20}
    assert client.balance(user) == 2
    check_history(client, user, 50, results)


def test_strategies_and_deposits_can_be_mixed(client, user):
    client.init(user, 500)
    methods = ["withdraw_lua", "withdraw_lock", "withdraw_watch", "deposit"]
    results = client.run_concurrently([[call(methods[i % 4], user, 1 + i % 5)] * 3 for i in range(32)])
    assert set(count_statuses(results)) <= {"ok", "lock_busy", "conflict"}
    check_history(client, user, 500, results)


@pytest.mark.parametrize("max_connections", [32, 2])  # with 2, callers wait for a connection
def test_withdrawals_from_different_accounts_do_not_conflict(make_client, max_connections, user):
    client = make_client(max_connections=max_connections, timeout=30)
    users = [f"{user}-{i}" for i in range(32)]
    for each in users:
        client.init(each, 10)
    results = client.run_concurrently([[call("withdraw_watch", each, 1)] * 4 for each in users])
    assert count_statuses(results) == {"ok": 128}
    assert all(each.attempts == 1 for each in results)
    assert [client.balance(each) for each in users] == [6] * 32


# A client that ran its callers one after the other would never see a conflict.
@pytest.mark.timing
@pytest.mark.parametrize("retries", [0, 1])
def test_watch_reports_conflicts(client, retries, user):
    for _ in range(100):
        client.init(user, 1000)
        results = client.run_concurrently([[call("withdraw_watch", user, 1, max_retries=retries)] * 2] * 64)
        statuses = count_statuses(results)
        assert client.balance(user) == 1000 - statuses["ok"]
        assert max(each.attempts for each in results) <= retries + 1
        if statuses["conflict"]:
            break
    assert set(statuses) == {"ok", "conflict"}
    assert {(each.attempts, each.balance) for each in results if not each} == {(retries + 1, None)}


@pytest.mark.timing
def test_naive_strategy_loses_updates(client, user):
    for _ in range(100):
        client.init(user, 1000)
        statuses = count_statuses(client.run_concurrently([[call("withdraw_naive", user, 1)] * 2] * 32))
        assert set(statuses) == {"ok"}
        if client.balance(user) > 1000 - statuses["ok"]:
            return
    pytest.fail("the naive strategy lost nothing in 100 rounds")


# Some commits arrive after the lease has expired. They must not change the balance.
def test_too_short_lease_loses_no_money(client, user):
    client.init(user, 1000)
    results = client.run_concurrently([[call("withdraw_lock", user, 1, lease=0.001)] * 2] * 32)
    assert set(count_statuses(results)) <= {"ok", "lock_busy", "lock_lost"}
    check_history(client, user, 1000, results)
