"""Idempotency keys on SQL databases: stored results, and their expiry."""

import pytest
from shared.clients.adapters import call
from shared.models.account_model import MAX_BALANCE
from shared.relay.relay_steps import execute
from shared.servers.sql_query import query

import redislock


def test_strategies_share_idempotency_keys(client, strategies, user):
    client.init(user, 100)
    for strategy in strategies:
        first = client.withdraw(user, 3, strategy=strategy, idempotency_key=strategy)
        assert not first.replayed
        for other_strategy in strategies:
            replay = client.withdraw(user, 3, strategy=other_strategy, idempotency_key=strategy)
            assert (replay.status, replay.balance, replay.replayed) == ("ok", first.balance, True)
            with pytest.raises(redislock.IdempotencyMismatchError, match=f"'{strategy}'"):
                client.withdraw(user, 4, strategy=other_strategy, idempotency_key=strategy)
        with pytest.raises(redislock.IdempotencyMismatchError):
            client.deposit(user, 3, idempotency_key=strategy)
        stored = replay._replace(state="confirmed", paid={user: 3}, refunded={user: 0})
        assert client.outcome(user, strategy) == stored
    assert client.balance(user) == 100 - 3 * len(strategies)
    client.delete(user)
    assert client.withdraw(user, 3, strategy=strategies[0], idempotency_key=strategies[0]).replayed


def test_repeated_request_gets_the_recorded_status(client, strategies, user):
    client.init(user, 2)
    for strategy in strategies:
        assert client.withdraw(user, 3, strategy=strategy, idempotency_key=strategy).status == "insufficient"
    client.deposit(user, 100)
    for strategy in strategies:
        replay = client.withdraw(user, 3, strategy=strategy, idempotency_key=strategy)
        assert (replay.status, replay.balance, replay.replayed) == ("insufficient", 2, True)
    assert client.outcome(user, "nothing") is None
    assert client.withdraw(user + "-new", 3, strategy=strategies[0], idempotency_key="m").status == "missing"
    client.init(user + "-new", 5)
    assert client.withdraw(user + "-new", 3, strategy=strategies[0], idempotency_key="m").status == "ok"
    client.init(user, MAX_BALANCE)
    assert client.deposit(user, 1, idempotency_key="over").status == "overflow"
    client.init(user, 0)
    assert client.deposit(user, 1, idempotency_key="over").status == "overflow"


def test_idempotency_records_expire(make_client, strategies, user, age_records):
    client = make_client(idempotency_ttl=1000)
    client.init(user, 100)
    for strategy in strategies:
        client.withdraw(user, 1, strategy=strategy, idempotency_key=strategy)
    age_records(900)
    assert client.withdraw(user, 1, strategy=strategies[0], idempotency_key=strategies[0]).replayed
    age_records(101)
    assert client.outcome(user, strategies[-1]) is None
    for strategy in strategies:
        assert not client.withdraw(user, 1, strategy=strategy, idempotency_key=strategy).replayed
    assert client.balance(user) == 100 - 2 * len(strategies)


def test_each_call_can_choose_how_long_its_result_is_stored(client, user, age_records):
    other = user + "-2"
    client.reset({user: 100, other: 0})
    calls = [call("withdraw", user, 1), call("deposit", user, 1), call("transfer", user, other, 1)]
    for ttl, replayed in [(1000, False), (2000, True)]:
        requests = [
            call(method, *args, idempotency_key=f"{method}-{ttl}", idempotency_ttl=ttl)
            for method, args, _ in calls
        ]
        assert all(map(client.run, requests))
        age_records(1500)
        assert [client.run(each).replayed for each in requests] == [replayed] * 3


def test_repeated_transfer_stores_nothing_for_an_account_whose_result_is_gone(client, url, user):
    other = user + "-2"
    client.reset({user: 100, other: 0})
    client.transfer(user, other, 30, idempotency_key="rent")
    execute(url, f"DELETE FROM redislock_requests WHERE user_id = '{user}'")
    for _ in range(2):
        replay = client.transfer(user, other, 30, idempotency_key="rent")
        assert (replay.status, replay.replayed, replay.balances) == ("ok", True, {other: 30})
    assert client.outcome(user, "rent") is None


def test_expired_results_are_deleted(client, url, user, age_records, monkeypatch):
    client.init(user, 100)
    client.withdraw(user, 1, idempotency_key="old", idempotency_ttl=1000)
    client.withdraw(user, 1, idempotency_key="valid")
    age_records(1001)
    monkeypatch.setattr("redislock.sql._idempotency._CLEANUP_INTERVAL", 1)
    for key in ("a", "b"):  # other tests have left expired results, too
        client.withdraw(user, 1, idempotency_key=key)
    keys = query(url, f"SELECT idempotency_key FROM redislock_requests WHERE user_id = '{user}' ORDER BY 1")
    assert keys == [("a",), ("b",), ("valid",)]


def test_concurrent_requests_with_one_key_charge_once(client, strategies, user):
    for strategy in strategies:
        client.init(user, 100)
        withdrawal = call(
            "withdraw", user, 3, strategy=strategy, idempotency_key=f"{strategy}-many", max_retries=1000
        )
        results = client.run_concurrently([[withdrawal]] * 8)
        assert [each.status for each in results] == ["ok"] * 8, results
        assert sum(not each.replayed for each in results) == 1
        assert client.balance(user) == 97


def test_message_escapes_control_characters_in_the_key(client, user):
    client.init(user, 100)
    client.withdraw(user, 1, idempotency_key="a\nb")
    with pytest.raises(redislock.IdempotencyMismatchError, match=r"'a\\nb'"):
        client.withdraw(user, 2, idempotency_key="a\nb")
