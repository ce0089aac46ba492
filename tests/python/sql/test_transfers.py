"""Transfers change both balances or none, and the total of all balances never changes."""

import itertools
import uuid

import psycopg
import pytest
from shared.clients.adapters import call
from shared.clients.sql_adapters import on_postgres
from shared.models.account_model import MAX_BALANCE

import redislock


@pytest.fixture
def accounts(client, user):
    """Three accounts with a balance of 100."""
    names = [f"{user}-{each}" for each in "abc"]
    client.reset(dict.fromkeys(names, 100))
    return names


def test_a_transfer_changes_both_balances(client, accounts):
    a, b, _ = accounts
    result = client.transfer(a, b, 30)
    assert result
    assert result == redislock.Result("ok", balances={a: 70, b: 130}, amounts={a: -30, b: 30})
    assert result.elapsed > 0
    assert (client.balance(a), client.balance(b)) == (70, 130)
    for account, amount in [(a, -30), (b, 30)]:
        [entry] = client.history(account)
        assert (entry.amount, entry.balance, entry.action) == (amount, 100 + amount, "transfer")


def test_a_refused_transfer_changes_nothing_and_names_the_account_that_refused(client, accounts):
    a, b, _ = accounts
    nobody = a + "-nobody"
    client.init(b, MAX_BALANCE - 5)
    for arguments, status, balances, refused_by in [
        ((a, b, 101), "insufficient", {a: 100, b: MAX_BALANCE - 5}, a),
        ((a, b, 6), "overflow", {a: 100, b: MAX_BALANCE - 5}, b),
        ((a, nobody, 1), "missing", {a: 100}, nobody),
        ((nobody, a, 1), "missing", {a: 100}, nobody),
    ]:
        result = client.transfer(*arguments)
        assert not result
        assert (result.status, result.balances, result.refused_by) == (status, balances, refused_by)
    assert (client.balance(a), client.balance(b), client.history(a)) == (100, MAX_BALANCE - 5, [])


def test_the_floor_of_the_client_limits_the_source(make_client, accounts):
    a, b, _ = accounts
    client = make_client(floor=-20)
    assert client.transfer(a, b, 120).balances == {a: -20, b: 220}
    assert client.transfer(a, b, 1).refused_by == a
    assert client.transfer(b, a, 10).balances == {a: -10, b: 210}


def test_invalid_transfers_are_refused(client, accounts):
    a, b, _ = accounts
    for source, target, amount in [(a, a, 1), (1, "1", 1), (a, b, 0), (a, b, -1), (a, b, 1.5), (None, b, 1)]:
        with pytest.raises((ValueError, TypeError)):
            client.transfer(source, target, amount)
    assert (client.balance(a), client.balance(b)) == (100, 100)


def test_a_repeated_transfer_returns_the_first_result(client, accounts):
    a, b, _ = accounts
    first = client.transfer(a, b, 30, idempotency_key="k")
    client.withdraw(a, 70, strategy="atomic")  # now the balance would be too low
    for _ in range(2):
        again = client.transfer(a, b, 30, idempotency_key="k")
        assert (again.status, again.balances, again.replayed) == ("ok", first.balances, True)
        for account, balance in first.balances.items():
            outcome = client.outcome(account, "k")
            assert (outcome.status, outcome.balance, outcome.replayed) == ("ok", balance, True)
        assert (first.replayed, client.balance(a), client.balance(b)) == (False, 0, 130)
    client.delete(a)
    assert client.transfer(a, b, 30, idempotency_key="k").replayed


def test_a_repeated_transfer_returns_the_first_refusal(client, accounts):
    a, b, c = accounts
    client.init(c, MAX_BALANCE)
    refusals = [(a, b, 101, "insufficient", a), (a, c, 1, "overflow", c)]
    known = {a: 100, b: 100, c: MAX_BALANCE}
    for replayed in (False, True):
        for source, target, amount, status, refused_by in refusals:
            result = client.transfer(source, target, amount, idempotency_key=status)
            assert (result.status, result.balances) == (
                status,
                {each: known[each] for each in (source, target)},
            )
            assert (result.refused_by, result.replayed) == (refused_by, replayed)
            assert {str(client.outcome(each, status).status) for each in (source, target)} == {status}
        client.init(a, 1000)
        client.init(c, 0)
    assert client.outcome(b, "insufficient").balance == 100


def test_a_transfer_without_an_account_can_be_repeated_with_the_same_key(client, accounts):
    a, new = accounts[0], accounts[0] + "-new"
    assert client.transfer(a, new, 1, idempotency_key="k").status == "missing"
    client.init(new, 0)
    assert client.transfer(a, new, 1, idempotency_key="k").balances == {a: 99, new: 1}


def test_another_request_with_the_same_key_is_an_error(client, strategies, accounts):
    a, b, c = accounts
    client.transfer(a, b, 30, idempotency_key="k")
    client.withdraw(c, 30, strategy="atomic", idempotency_key="w")
    for key, source, target, amount in [
        *(("k", a, b, 31), ("k", a, b, 1000), ("k", b, a, 30), ("k", a, c, 30), ("k", c, b, 30)),
        *(("w", a, c, 30), ("w", c, a, 30)),
    ]:
        with pytest.raises(redislock.IdempotencyMismatchError, match=f"'{key}'"):
            client.transfer(source, target, amount, idempotency_key=key)
    for account, strategy in itertools.product((a, b), strategies):
        with pytest.raises(redislock.IdempotencyMismatchError, match="'k'"):
            client.withdraw(account, 30, strategy=strategy, idempotency_key="k")
    assert [client.balance(each) for each in accounts] == [70, 130, 70]


def test_records_of_transfers_expire(make_client, accounts, age_records):
    a, b, _ = accounts
    client = make_client(idempotency_ttl=1000)
    transfers = [(1, "ok"), (1000, "insufficient")]
    for amount, status in transfers:
        assert client.transfer(a, b, amount, idempotency_key=status).status == status
    age_records(1001)
    for account, (_, status) in itertools.product((a, b), transfers):
        assert client.outcome(account, status) is None
    for amount, status in transfers:
        result = client.transfer(a, b, amount, idempotency_key=status)
        assert (result.status, result.replayed) == (status, False)
    assert (client.balance(a), client.balance(b)) == (98, 102)


@pytest.mark.parametrize("keyed", [False, True], ids=["once", "keyed"])
def test_transfers_in_opposite_directions_do_not_deadlock(client, accounts, keyed):
    a, b, _ = accounts
    numbers = itertools.count()

    def transfers(source, target):
        keys = [f"k{next(numbers)}" if keyed else None for _ in range(10)]
        return [call("transfer", source, target, 1, idempotency_key=each) for each in keys]

    results = client.run_concurrently([transfers(*each) for each in [(a, b), (b, a)] * 3])
    assert [str(each.status) for each in results] == ["ok"] * 60
    assert {each.attempts for each in results} == {1}
    assert {sum(each.balances.values()) for each in results} == {200}
    assert (client.balance(a), client.balance(b)) == (100, 100)


def test_concurrent_transfers_with_one_key_move_money_once(client, accounts):
    a, b, _ = accounts
    results = client.run_concurrently([[call("transfer", a, b, 30, idempotency_key="k")]] * 8)
    assert [(str(each.status), each.balances) for each in results] == [("ok", {a: 70, b: 130})] * 8
    assert sum(not each.replayed for each in results) == 1
    assert (client.balance(a), client.balance(b)) == (70, 130)


def test_concurrent_transfers_keep_the_total_and_the_floor(make_client, accounts):
    client = make_client(floor=-50, lock_wait=20, timeout=30)
    directions = itertools.permutations(accounts, 2)
    results = client.run_concurrently([[call("transfer", *each, 70)] * 10 for each in directions])
    assert {str(each.status) for each in results} <= {"ok", "insufficient"}
    assert sum(client.balance(each) for each in accounts) == 300
    for account in accounts:
        entries = client.history(account)
        assert client.balance(account) == 100 + sum(each.amount for each in entries)
        assert all(each.balance >= -50 for each in entries)


def test_transfers_trim_the_history_of_both_accounts(make_client, accounts):
    a, b, _ = accounts
    client = make_client(history_limit=5)
    for _ in range(70):
        client.transfer(a, b, 1)
    for account in (a, b):
        assert len(make_client().history(account)) < 20


@on_postgres
def test_a_transfer_from_or_to_a_locked_account_gives_lock_busy(make_client, postgres, accounts):
    a, b, _ = accounts
    client = make_client(lock_wait=0.05)
    with psycopg.connect(postgres.url) as other:
        other.execute("SELECT 1 FROM redislock_accounts WHERE user_id = %s FOR UPDATE", [b])
        for source, target in [(a, b), (b, a)]:
            result = client.transfer(source, target, 1)
            assert (result.status, result.balances, result.refused_by) == ("lock_busy", {}, None)
    assert client.transfer(a, b, 1).balances == {a: 99, b: 101}


def test_unhashable_name_is_refused_before_anything_is_changed(client, accounts):
    a, b, _ = accounts
    unhashable = type("Unhashable", (str,), {"__hash__": None})
    with pytest.raises(TypeError, match=r"source .* str or int"):
        client.transfer(unhashable(a), b, 30)
    assert client.balance(a) == 100


def test_uuids_stand_for_their_text(client):
    a, b, key = (uuid.uuid4() for _ in range(3))
    client.reset({a: 100, b: 0})
    assert client.transfer(a, b, 30, idempotency_key=key).balances == {a: 70, b: 30}
    assert client.transfer(str(a), str(b), 30, idempotency_key=str(key)).replayed
    assert client.outcome(a, key)
    assert client.withdraw(a, 1).balances == {a: 69}
