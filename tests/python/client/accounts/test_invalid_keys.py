"""Keys that another program has overwritten: they are reported and left unchanged."""

import pytest
from shared.clients.adapters import on_server
from shared.timing.waiting import wait_until

import redislock

pytestmark = on_server

STRATEGIES = ["lua", "lock", "watch", "naive"]
with_keyed_changes = pytest.mark.parametrize(
    "change", ["withdraw_lua", "withdraw_lock", "withdraw_watch", "deposit"]
)

MALFORMED = ["12.5", "abc", "", " 5", "5 ", "+5", "-05", "007", "00", "-0", "1e3", "0x10", "٣", "5\n"]
OUT_OF_RANGE = [2**53, 2**53 + 1, -(2**53), 2**63 - 1, 2**63, 2**64, 10**400 - 1]
INVALID_BALANCES = [*MALFORMED, *map(str, OUT_OF_RANGE)]

# Returns a digest of each key's value. One script is quicker than a command for each key.
DIGESTS = """
local digests = {}
for index, key in ipairs(KEYS) do digests[index] = redis.sha1hex(redis.call('DUMP', key) or '') end
return digests
"""


def overwrite(raw, key, key_type):
    raw.delete(key)
    {
        "string": lambda: raw.set(key, "x"),
        "list": lambda: raw.rpush(key, "x"),
        "hash": lambda: raw.hset(key, "x", "1"),
        "set": lambda: raw.sadd(key, "x"),
        "zset": lambda: raw.zadd(key, {"x": 1}),
        "stream": lambda: raw.xadd(key, {"x": "1"}),
    }[key_type]()


@pytest.fixture
def client(make_client):
    """A client whose locks do not expire during a test."""
    return make_client(lock_lease=600)


@pytest.fixture
def check_error(client, raw, user):
    """Check that a method raises the error for the account and changes no key; return the message."""
    keys = client.client.keys(user)

    def snapshot():
        return raw.eval(DIGESTS, 4, keys["balance"], keys["history"], keys["once"] + "k", keys["lock"])

    def check(error, method, *arguments, **options):
        before = snapshot()
        with pytest.raises(error) as caught:
            getattr(client, method)(user, *arguments, **options)
        wait_until(lambda: snapshot() == before)  # a lock can be released after the call has returned
        return str(caught.value)

    return check


@pytest.mark.parametrize("change", [*(f"withdraw_{each}" for each in STRATEGIES), "deposit", "deposit_naive"])
def test_invalid_balance_is_reported_and_left_unchanged(client, raw, user, check_error, change):
    key = client.client.keys(user)["balance"]
    for text in INVALID_BALANCES:
        raw.set(key, text)
        assert key in check_error(redislock.CorruptBalanceError, change, 1)
        if "naive" not in change:
            assert key in check_error(redislock.CorruptBalanceError, change, 1, idempotency_key="k")
        assert key in check_error(redislock.CorruptBalanceError, "balance")
        check_error(redislock.CorruptBalanceError, "create", 5)
    for key_type in ["list", "hash", "set", "zset", "stream"]:
        overwrite(raw, key, key_type)
        check_error(redislock.CorruptBalanceError, change, 1)
        check_error(redislock.CorruptBalanceError, "balance")


KINDS_OF_VALUES = {
    "a decimal number": ["12.75", "-0.75", "1e+17", "12,75"],
    "leading zeros": ["0075", "-075"],
    "sign": ["+75", "-0"],
    "outside the range": [str(2**53), str(-(2**64))],
    "white space": ["75 ", "75\n", "75 %75"],
    "no number": ["hunter2", "%75"],
    "more than 64 bytes": ["7" * 65],
}


@pytest.mark.parametrize("change", ["withdraw_lua", "withdraw_watch", "withdraw_naive"])
def test_error_names_the_kind_of_value_but_not_the_value(client, raw, user, check_error, change):
    key = client.client.keys(user)["balance"]

    def message():
        return check_error(redislock.CorruptBalanceError, change, 1).replace(key, "")

    for kind, values in KINDS_OF_VALUES.items():
        for value in values:
            raw.set(key, value)
            assert kind in (text := message())
            assert value not in text
    for value, kind in [("", "empty"), (b"\x80\x00\xff", "no number")]:
        raw.set(key, value)
        assert kind in message()
    overwrite(raw, key, "hash")
    assert "hash" in message()


def test_init_replaces_and_delete_removes_an_invalid_balance(client, raw, user, check_error):
    key = client.client.keys(user)["balance"]
    for key_type in ["string", "list", "hash"]:
        overwrite(raw, key, key_type)
        check_error(redislock.CorruptBalanceError, "create", 5)
        assert client.init(user, 5).balance == 5
        overwrite(raw, key, key_type)
        assert client.delete(user).status == "ok"
        assert client.balance(user) is None


@with_keyed_changes
@pytest.mark.parametrize("key_type", ["string", "hash", "set", "zset", "stream"])
def test_history_of_another_type_prevents_changes(client, raw, user, check_error, change, key_type):
    client.init(user, 10)
    overwrite(raw, client.client.keys(user)["history"], key_type)
    for key in (None, "k"):
        message = check_error(redislock.WrongTypeError, change, 1, idempotency_key=key)
        assert client.client.keys(user)["history"] in message
    assert client.balance(user) == 10
    check_error(redislock.WrongTypeError, "history")


@with_keyed_changes
@pytest.mark.parametrize("key_type", ["list", "hash", "set", "zset", "stream"])
def test_idempotency_record_of_another_type_prevents_changes(
    client, raw, user, check_error, change, key_type
):
    client.init(user, 10)
    overwrite(raw, client.client.keys(user)["once"] + "k", key_type)
    check_error(redislock.WrongTypeError, change, 1, idempotency_key="k")
    assert client.balance(user) == 10
    check_error(redislock.WrongTypeError, "outcome", "k")


def test_lock_of_another_type_prevents_withdrawals_with_the_lock(client, raw, user, check_error, user_has_10):
    for key_type in ["list", "hash", "set", "zset", "stream"]:
        overwrite(raw, client.client.keys(user)["lock"], key_type)
        assert "type" in check_error(redislock.WrongTypeError, "withdraw_lock", 1)


@with_keyed_changes
def test_invalid_idempotency_record_prevents_changes(client, raw, user, check_error, change, user_has_10):
    for text in ["", "x", "withdraw 1 ok 9", "status=ok balances=9", "operation"]:
        raw.set(client.client.keys(user)["once"] + "k", text)
        assert ":once:k" in check_error(redislock.WrongTypeError, change, 1, idempotency_key="k")
    assert client.balance(user) == 10


def test_large_invalid_values_do_not_block_the_server(client, raw, user, check_error, user_has_10):
    keys = client.client.keys(user)
    value = "1" * 200_000 + "."  # a pattern that takes quadratic time needs minutes for it
    raw.set(keys["once"] + "k", value)
    check_error(redislock.WrongTypeError, "withdraw_lua", 1, idempotency_key="k")
    raw.set(keys["balance"], value)
    check_error(redislock.CorruptBalanceError, "withdraw_lua", 1)


def test_invalid_history_entry_is_reported(client, raw, user, check_error, user_has_10):
    raw.rpush(client.client.keys(user)["history"], "no entry")
    check_error(redislock.WrongTypeError, "history")


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_balance_keeps_its_expiry(client, raw, user, strategy):
    key = client.client.keys(user)["balance"]
    client.init(user, 10)
    raw.pexpire(key, 60_000)
    client.withdraw_by(strategy, user, 1)
    assert raw.get(key) == "9"
    if strategy != "naive":  # it uses SET, which removes the expiry
        assert raw.pttl(key) > 50_000
