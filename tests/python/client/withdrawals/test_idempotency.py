"""Idempotency keys: repeated calls charge once and return the recorded result."""

import pytest
from shared.clients.adapters import call, on_server
from shared.models.account_model import EDGE_AMOUNTS, MAX_BALANCE

import redislock

SAFE_STRATEGIES = ["lua", "lock", "watch"]
with_keyed_methods = pytest.mark.parametrize(
    "method", ["withdraw_lua", "withdraw_lock", "withdraw_watch", "deposit"]
)
RETRY_OPTIONS = {"lua": {}, "lock": {"wait": 30}, "watch": {"max_retries": 1000}}


def change(client, method, user, amount, key):
    return client.run(call(method, user, amount, idempotency_key=key))


@with_keyed_methods
def test_key_charges_once(client, method, user, user_has_100):
    first = change(client, method, user, 3, "k")
    assert (abs(first.amount), first.replayed) == (3, False)
    for _ in range(3):
        again = change(client, method, user, 3, "k")
        assert again.replayed
        assert (again.status, again.balance) == (first.status, first.balance)
    assert client.balance(user) == first.balance
    assert len(client.history(user)) == 1


@with_keyed_methods
def test_different_keys_charge_separately(client, method, user, user_has_100):
    balances = {
        change(client, method, user, 3, key).balance for key in ["a", "b", "a:b", "A", "ä", "{a}", "a\r\nb"]
    }
    assert len(balances) == 7
    assert len(client.history(user)) == 7


@pytest.mark.parametrize("second_strategy", SAFE_STRATEGIES)
def test_key_is_shared_by_all_strategies(client, strategy, second_strategy, user, user_has_100):
    first = client.withdraw_by(strategy, user, 3, idempotency_key="k")
    replay = client.withdraw_by(second_strategy, user, 3, idempotency_key="k")
    assert replay.replayed
    with pytest.raises(redislock.IdempotencyMismatchError, match="'k'"):
        client.withdraw_by(second_strategy, user, 4, idempotency_key="k")
    assert replay.balance == first.balance == client.balance(user) == 97


@with_keyed_methods
def test_key_with_another_amount_is_an_error(client, method, user, user_has_100):
    first = change(client, method, user, 3, "k")
    for amount in [2, 4, 30]:
        with pytest.raises(redislock.IdempotencyMismatchError, match="'k'"):
            change(client, method, user, amount, "k")
    assert client.balance(user) == first.balance
    assert change(client, method, user, 3, "k").replayed


def test_key_with_another_operation_is_an_error(client, strategy, user, user_has_100):
    client.withdraw_by(strategy, user, 3, idempotency_key="withdrawal")
    client.deposit(user, 3, idempotency_key="deposit")
    with pytest.raises(redislock.IdempotencyMismatchError):
        client.deposit(user, 3, idempotency_key="withdrawal")
    with pytest.raises(redislock.IdempotencyMismatchError):
        client.withdraw_by(strategy, user, 3, idempotency_key="deposit")
    assert client.balance(user) == 100


def test_keys_of_different_accounts_are_independent(client, strategy, user):
    other = f"{user}-other"
    client.init(user, 10)
    client.init(other, 10)
    assert not client.withdraw_by(strategy, user, 3, idempotency_key="k").replayed
    assert not client.withdraw_by(strategy, other, 4, idempotency_key="k").replayed
    assert (client.balance(user), client.balance(other)) == (7, 6)


def test_insufficient_is_replayed(client, strategy, user):
    client.init(user, 2)
    assert client.withdraw_by(strategy, user, 3, idempotency_key="k").status == "insufficient"
    client.deposit(user, 100)
    repetitions = [client.withdraw_by(each, user, 3, idempotency_key="k") for each in SAFE_STRATEGIES]
    for again in (*repetitions, client.outcome(user, "k")):
        assert (again.status, again.balance, again.replayed) == ("insufficient", 2, True)
    assert client.withdraw_by(strategy, user, 3).balance == 99


def test_large_amounts_are_recorded_exactly(shop, strategy):
    for amount in EDGE_AMOUNTS:
        shop.init("ann", MAX_BALANCE)
        for replayed in (False, True):
            result = shop.withdraw("ann", amount, strategy=strategy, idempotency_key=amount)
            assert (result.balance, result.replayed) == (MAX_BALANCE - amount, replayed)
        with pytest.raises(redislock.IdempotencyMismatchError):
            shop.withdraw("ann", amount - 1, strategy=strategy, idempotency_key=amount)


def test_overflow_is_replayed(client, user):
    client.init(user, MAX_BALANCE)
    assert client.deposit(user, 1, idempotency_key="k").status == "overflow"
    client.withdraw_lua(user, 100)
    again = client.deposit(user, 1, idempotency_key="k")
    assert (again.status, again.balance, again.replayed) == ("overflow", MAX_BALANCE, True)


@with_keyed_methods
def test_missing_is_not_recorded(client, method, user):
    assert change(client, method, user, 3, "k").status == "missing"
    client.init(user, 10)
    result = change(client, method, user, 3, "k")
    assert (result.status, result.replayed) == ("ok", False)


@with_keyed_methods
def test_outcome_returns_the_record_without_charging(client, method, user, user_has_100):
    assert client.outcome(user, "k") is None
    first = change(client, method, user, 3, "k")
    recorded = client.outcome(user, "k")
    assert (recorded.status, recorded.balance, recorded.replayed) == ("ok", first.balance, True)
    assert client.outcome(user, "other") is None
    assert client.outcome(f"{user}-other", "k") is None
    assert client.balance(user) == first.balance


def test_records_survive_init_and_delete(client, strategy, user, user_has_10):
    client.withdraw_by(strategy, user, 3, idempotency_key="k")
    client.init(user, 50)
    assert client.withdraw_by(strategy, user, 3, idempotency_key="k").replayed
    client.delete(user)
    again = client.withdraw_by(strategy, user, 3, idempotency_key="k")
    assert (again.status, again.balance, again.replayed) == ("ok", 7, True)
    assert client.balance(user) is None


@with_keyed_methods
@on_server
def test_records_expire_after_idempotency_ttl(make_client, method, user, raw):
    client = make_client(idempotency_ttl=100)
    client.init(user, 10)
    change(client, method, user, 3, "k")
    key = client.client.keys(user)["once"] + "k"
    assert 90_000 < raw.pttl(key) <= 100_000
    raw.delete(key)  # as if it had expired
    assert not change(client, method, user, 3, "k").replayed


@with_keyed_methods
def test_key_of_maximum_length(client, method, user, user_has_10):
    key = "ü" * 512
    change(client, method, user, 1, key)
    assert change(client, method, user, 1, key).replayed
    assert client.history(user)[0].idempotency_key == key


@with_keyed_methods
def test_concurrent_calls_with_one_key_charge_once(make_client, method, user):
    client = make_client(timeout=30)
    client.init(user, 1000)
    results = client.run_concurrently([[call(method, user, 3, idempotency_key="k")]] * 50)
    successful = [each for each in results if isinstance(each, redislock.Result) and each.status == "ok"]
    balance = client.balance(user)
    assert abs(balance - 1000) == 3
    assert {each.balance for each in successful} == {balance}
    assert sum(not each.replayed for each in successful) == 1
    assert len(client.history(user)) == 1
    # Callers that gave up can repeat their call.
    assert {str(each.status) for each in results} <= {"ok", "conflict", "lock_busy"}
    assert change(client, method, user, 3, "k").replayed


def test_concurrent_calls_with_several_keys_charge_once_per_key(make_client, strategy, user):
    client = make_client(timeout=30)
    client.init(user, 1000)
    sequences = [
        [call(f"withdraw_{strategy}", user, 1, idempotency_key=f"k{i % 8}", **RETRY_OPTIONS[strategy])]
        for i in range(32)
    ]
    results = client.run_concurrently(sequences)
    assert {str(each.status) for each in results} == {"ok"}
    assert client.balance(user) == 992
    assert sum(not each.replayed for each in results) == 8
    assert len({each.idempotency_key for each in client.history(user)}) == 8
