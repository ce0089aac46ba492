"""Keys that contain values of the wrong type or format, and the largest numbers."""

import itertools
import math

import pytest
from account_model import EDGE_AMOUNTS, MAX_AMOUNT, MAX_BALANCE
from changes import CHANGES, WITHDRAWALS, change

import redislock
from redislock import CorruptBalanceError, WrongTypeError

NAIVE = "naive"


def store(raw, key, redis_type):
    """Store a value of the given Redis type."""
    {
        "string": lambda: raw.set(key, "something"),
        "list": lambda: raw.rpush(key, "a", "b"),
        "hash": lambda: raw.hset(key, "field", "1"),
        "set": lambda: raw.sadd(key, "member"),
        "zset": lambda: raw.zadd(key, {"member": 1}),
        "stream": lambda: raw.xadd(key, {"field": "1"}),
    }[redis_type]()


@pytest.fixture
def client(connect, server):
    return connect(server.url)


@pytest.mark.parametrize("redis_type", ["string", "hash", "set", "zset", "stream"])
def test_change_is_refused_if_the_history_is_not_a_list(redis_type, client, raw, user):
    client.init(user, 100)
    keys = client.keys(user)
    store(raw, keys["history"], redis_type)
    before = raw.dump(keys["history"])
    for operation, key in itertools.product(CHANGES, (None, "order")):
        with pytest.raises(WrongTypeError, match="history"):
            change(client, operation, user, key)
        assert raw.get(keys["balance"]) == "100"
        assert raw.dump(keys["history"]) == before
        assert not raw.exists(keys["once"] + "order", keys["lock"])


@pytest.mark.parametrize("redis_type", ["list", "hash", "set", "zset", "stream"])
def test_change_is_refused_if_the_idempotency_record_is_not_a_string(redis_type, client, raw, user):
    client.init(user, 100)
    keys = client.keys(user)
    store(raw, keys["once"] + "order", redis_type)
    before = raw.dump(keys["once"] + "order")
    for operation in CHANGES:
        with pytest.raises(WrongTypeError):
            change(client, operation, user, "order")
        assert raw.get(keys["balance"]) == "100"
        assert raw.dump(keys["once"] + "order") == before
        assert not raw.exists(keys["history"], keys["lock"])


@pytest.mark.parametrize("redis_type", ["list", "hash", "set", "zset", "stream"])
def test_withdrawal_is_refused_if_the_lock_is_not_a_string(redis_type, client, raw, user):
    client.init(user, 100)
    keys = client.keys(user)
    store(raw, keys["lock"], redis_type)
    with pytest.raises(WrongTypeError):
        client.withdraw_lock(user, 1)
    assert raw.get(keys["balance"]) == "100"
    assert raw.exists(keys["lock"])


CORRUPT = ["12.5", "abc", "", " 5", "5 ", "+5", "-05", "05", "00", "-0", "1e3", "0x10", "٣", "5\n"]
CORRUPT += [str(2**53), str(2**53 + 1), str(-(2**53)), str(2**63 - 1)]
CORRUPT += ["9223372036854775808", "18446744073709551616", "9" * 400]


@pytest.mark.parametrize("value", CORRUPT)
def test_corrupt_balance_is_reported_and_left_unchanged(value, client, raw, user):
    balance = client.keys(user)["balance"]
    raw.set(balance, value)
    for operation in [*CHANGES, NAIVE]:
        for key in (None, "order") if operation != NAIVE else (None,):
            with pytest.raises(CorruptBalanceError, match=balance.replace("{", r"\{")):
                change(client, operation, user, key)
    with pytest.raises(CorruptBalanceError):
        client.balance(user)
    with pytest.raises(CorruptBalanceError):
        client.init(user, 5, if_missing=True)
    assert raw.get(balance) == value
    assert not raw.exists(client.keys(user)["history"], client.keys(user)["lock"])
    assert client.outcome(user, "order") is None


@pytest.mark.parametrize("redis_type", ["list", "hash", "set", "zset", "stream"])
def test_balance_that_is_not_a_string_is_reported_and_left_unchanged(redis_type, client, raw, user):
    balance = client.keys(user)["balance"]
    store(raw, balance, redis_type)
    before = raw.dump(balance)
    for operation in [*CHANGES, NAIVE]:
        with pytest.raises(CorruptBalanceError):
            change(client, operation, user)
    with pytest.raises(CorruptBalanceError):
        client.balance(user)
    assert raw.dump(balance) == before
    assert not raw.exists(client.keys(user)["lock"])


INVALID_AMOUNTS = {
    TypeError: [math.nan, math.inf, 1.0, 5.5, True, False, "5", b"5", None, [1]],
    ValueError: [0, -1, -(2**53), -(2**63), -(2**64)],
    OverflowError: [10**15, 2**53, 2**63, 2**64, 10**400],
}


@pytest.mark.parametrize(
    ("error", "amount"),
    [(error, amount) for error, amounts in INVALID_AMOUNTS.items() for amount in amounts],
    ids=lambda value: repr(value)[:20],
)
def test_invalid_amounts_are_refused_before_any_request(error, amount, proxy, connect):
    client = connect(proxy.url)
    for strategy in [*WITHDRAWALS, NAIVE]:
        with pytest.raises(error, match="amount"):
            client.withdraw("alice", amount, strategy=strategy)
    with pytest.raises(error, match="amount"):
        client.deposit("alice", amount)
    with pytest.raises(error, match="amount"):
        client.deposit_naive("alice", amount)
    if isinstance(amount, bool) or not isinstance(amount, int) or abs(amount) > MAX_BALANCE:
        with pytest.raises(error, match="balance"):
            client.init("alice", amount)
    assert proxy.accepted == 0


@pytest.mark.parametrize("big", [2**31, 10**14, 10**14 + 1, MAX_AMOUNT])
@pytest.mark.parametrize("strategy", [*WITHDRAWALS, NAIVE])
@pytest.mark.parametrize("backend", ["server", "memory"])
def test_big_numbers_are_exact(backend, strategy, big, server, connect, user):
    client = connect(server.url if backend == "server" else "memory://")
    assert client.init(user, big).balance == big
    assert client.balance(user) == big
    result = client.withdraw(user, 1, strategy=strategy)
    assert (result.status, result.balance) == ("ok", big - 1)
    assert client.deposit(user, 1).balance == big
    assert client.withdraw(user, big - 1, strategy=strategy).balance == 1
    assert client.deposit(user, big - 1).balance == big
    if big < MAX_AMOUNT:
        assert client.withdraw(user, big + 1, strategy=strategy).status == "insufficient"
    assert client.withdraw(user, big, strategy=strategy).balance == 0
    assert client.withdraw(user, 1, strategy=strategy).status == "insufficient"
    entries = [(each.amount, each.balance) for each in client.history(user)]
    assert entries == [(-big, 0), (big - 1, big), (1 - big, 1), (1, big), (-1, big - 1)]


@pytest.mark.parametrize("backend", ["server", "memory"])
@pytest.mark.parametrize("strategy", WITHDRAWALS)
def test_big_numbers_are_recorded_exactly(backend, strategy, server, connect, user):
    client = connect(server.url if backend == "server" else "memory://")
    for big in EDGE_AMOUNTS:
        client.init(user, MAX_BALANCE)
        first = client.withdraw(user, big, strategy=strategy, idempotency_key=f"{big}")
        again = client.withdraw(user, big, strategy=strategy, idempotency_key=f"{big}")
        assert first.balance == again.balance == MAX_BALANCE - big
        assert again.replayed
        if big > 1:
            with pytest.raises(redislock.IdempotencyMismatchError):
                client.withdraw(user, big - 1, strategy=strategy, idempotency_key=f"{big}")


@pytest.mark.parametrize("backend", ["server", "memory"])
def test_deposit_that_would_overflow_is_refused(backend, server, connect, user):
    client = connect(server.url if backend == "server" else "memory://")
    client.init(user, MAX_BALANCE - 1)
    assert client.deposit(user, 2).status == "overflow"
    assert client.deposit_naive(user, 2).status == "overflow"
    assert client.deposit(user, 1).balance == MAX_BALANCE
    assert client.deposit(user, MAX_AMOUNT).status == "overflow"
    assert client.balance(user) == MAX_BALANCE
