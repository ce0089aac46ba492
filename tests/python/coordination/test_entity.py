"""Entities in every API and on every backend: etags, conditions, updates and errors."""

import pickle
import time

import pytest
from shared.clients.adapters import call, on_server
from shared.processes.programs import finish, start_python
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio
from redislock import ANYTHING, ConcurrencyError, Versioned, WrongTypeError

VALUES = [{"a": 1}, [], "", "naïve", 0, -1.5, True, None, {"nested": [1, {"x": None}]}, 2**70]
BYTES = [b"", b"\x00\xff\r\n", b"$5\r\n" * 1000, bytes(range(256))]


@pytest.fixture
def entity(client, user):
    return client.make("entity", user)


def get_conflict(function):
    """Call a function whose condition does not match; return the latest value and etag from its error."""
    with pytest.raises(ConcurrencyError) as caught:
        function()
    return caught.value.value, caught.value.etag


# ---- Reading and writing


def test_missing_entity(entity):
    assert entity.get() == (None, None)
    assert entity.delete() is False


@pytest.mark.parametrize("value", VALUES, ids=repr)
def test_put_and_get(entity, value):
    etag = entity.put(value)
    result = entity.get()
    assert isinstance(result, Versioned)
    assert result == (value, etag)
    assert type(result.value) is type(value)


@pytest.mark.parametrize("value", BYTES, ids=len)
def test_bytes_values(client, user, value):
    entity = client.make("entity", user.encode(), codec="bytes")
    etag = entity.put(value)
    assert entity.get() == (value, etag)
    assert client.make("entity", user, codec="bytes").get() == (value, etag), "the same key as a str"


def test_bytearray_and_memoryview_values(client, user):
    entity = client.make("entity", user, codec="bytes")
    for data in (bytearray(b"abc"), memoryview(b"abc")):
        entity.put(data)
        assert entity.get().value == b"abc"


def test_each_write_has_a_new_etag(entity):
    etags = []
    for _ in range(5):
        etags += [entity.put("same") for _ in range(3)]
        entity.delete()
        etags.append(entity.create("same"))
    assert len(set(etags)) == 20
    assert {len(each) for each in etags} == {32}


def test_entities_with_different_keys_are_independent(client, user):
    client.make("entity", user).put(1)
    other = client.make("entity", user + "x")
    assert other.get() == (None, None)
    other.create(2)
    assert client.make("entity", user).get().value == 1


# ---- Conditions


def test_put_with_the_latest_etag(entity):
    first = entity.create(1)
    second = entity.put(2, if_match=first)
    assert entity.get() == (2, second)
    assert entity.put(3, if_match=second) != second


def test_put_with_an_old_etag_returns_the_latest_value(entity):
    first = entity.create(1)
    second = entity.put({"new": "value"}, if_match=first)
    assert get_conflict(lambda: entity.put(3, if_match=first)) == ({"new": "value"}, second)
    assert entity.get() == ({"new": "value"}, second)


def test_etag_of_a_deleted_entity_does_not_match(entity):
    etag = entity.create(1)
    entity.delete()
    assert get_conflict(lambda: entity.put(2, if_match=etag)) == (None, None)
    assert get_conflict(lambda: entity.delete(if_match=etag)) == (None, None)
    assert entity.get() == (None, None)
    again = entity.create(1)
    assert get_conflict(lambda: entity.put(2, if_match=etag)) == (1, again)


def test_if_match_none_requires_that_no_entity_exists(entity):
    value, etag = entity.get()
    new_etag = entity.put("first", if_match=etag)
    assert get_conflict(lambda: entity.put("second", if_match=etag)) == ("first", new_etag)
    assert get_conflict(lambda: entity.create("second")) == ("first", new_etag)
    assert get_conflict(lambda: entity.delete(if_match=None)) == ("first", new_etag)
    assert value is None


def test_put_without_a_condition_replaces_any_value(entity):
    entity.put(1, if_match=ANYTHING)
    entity.put(2)
    assert entity.get().value == 2
    assert entity.delete(if_match=ANYTHING) is True


def test_delete_with_a_condition(entity):
    first = entity.create(1)
    second = entity.put(2)
    assert get_conflict(lambda: entity.delete(if_match=first)) == (2, second)
    assert entity.delete(if_match=second) is True
    assert entity.get() == (None, None)
    assert entity.delete(if_match=None) is False


@pytest.mark.parametrize("etag", ["*", "=", "nonsense", "ü" * 40, "%s", "[a", " "])
def test_invalid_etag_does_not_match(entity, etag):
    latest = entity.create(1)
    assert get_conflict(lambda: entity.put(2, if_match=etag)) == (1, latest)
    assert entity.get() == (1, latest)


def test_only_one_of_several_concurrent_creates_succeeds(client, user):
    entity = client.client.entity(user)
    results = client.run_concurrently([[call(entity.create, i)] for i in range(16)])
    [etag] = [each for each in results if isinstance(each, str)]
    conflicts = [each for each in results if isinstance(each, ConcurrencyError)]
    assert len(conflicts) == 15
    assert {each.etag for each in conflicts} == {etag}


# ---- Time to live


def test_entity_expires_after_its_ttl(client, user):
    etag = client.make("entity", user, ttl=60).create(1)
    assert get_conflict(lambda: client.make("entity", user).create(2)) == (1, etag)
    entity = client.make("entity", user, ttl=0.05)
    etag = entity.put(1)
    wait_until(lambda: entity.get() == (None, None))
    assert entity.create(1) != etag


def test_write_without_a_ttl_removes_the_expiry(client, user):
    client.make("entity", user, ttl=0.05).create(1)
    client.make("entity", user).put(2)
    time.sleep(0.1)
    assert client.make("entity", user).get().value == 2


# ---- Updates


def test_update(entity):
    first = entity.update(lambda value: (value or 0) + 1)
    assert first.value == 1
    assert entity.update(lambda value: value + 1).value == 2
    assert entity.get().value == 2


def test_concurrent_updates_are_not_lost(client, user):
    entity = client.client.entity(user)
    add = lambda value: (value or 0) + 1  # noqa: E731
    results = client.run_concurrently([[call(entity.update, add, retries=1000)] * 5 for _ in range(8)])
    assert sorted(each.value for each in results) == list(range(1, 41))
    assert client.make("entity", user).get().value == 40


def test_update_gives_up_after_its_retries(client, user):
    entity, other = client.make("entity", user), client.client.entity(user)
    values = []

    def conflict(value):
        """Write another value before the update does."""
        values.append(value)
        other.put(len(values))
        return "never written"

    async def conflict_async(value):
        values.append(value)
        await other.put(len(values))
        return "never written"

    asynchronous = isinstance(client.client, redislock.asyncio.Client)

    value, etag = get_conflict(lambda: entity.update(conflict_async if asynchronous else conflict, retries=3))
    assert values == [None, 1, 2, 3], "each attempt gets the latest value"
    assert value == 4
    assert entity.get() == (4, etag)


@pytest.mark.parametrize("in_call", [True, False], ids=["of the call", "of the client"])
def test_timeout_of_an_update_includes_its_function(make_client, user, in_call):
    entity = make_client(timeout=60 if in_call else 0.1).make("entity", user)

    def slow(_):
        time.sleep(0.11)
        return "never written"

    with pytest.raises(redislock.TimeoutError):
        entity.update(slow, timeout=0.1 if in_call else None)
    assert entity.get(timeout=60) == (None, None)


def test_update_under_contention_ends_with_its_timeout(blocking_client, user):
    entity = blocking_client.entity(user)

    def conflict(_):
        entity.put("of another client")
        return "never written"

    with pytest.raises((redislock.TimeoutError, redislock.OutcomeUnknownError)):
        entity.update(conflict, retries=100, timeout=0.1)  # the pauses alone would take 1.5 s


def test_invalid_updates(entity):
    entity.create([1])
    with pytest.raises(TypeError, match="fn must return"):
        entity.update(lambda value: value.append(2))
    with pytest.raises(ZeroDivisionError):
        entity.update(lambda _: 1 // 0)
    with pytest.raises(TypeError, match="fn must be callable"):
        entity.update(5)
    for retries, error in ((-1, ValueError), (1.5, TypeError), (True, TypeError)):
        with pytest.raises(error, match="retries"):
            entity.update(lambda value: value, retries=retries)
    assert entity.get().value == [1]


# ---- Invalid keys and arguments


def all_operations(entity):
    yield entity.get
    yield lambda: entity.put(1)
    yield lambda: entity.put(1, if_match="x")
    yield lambda: entity.create(1)
    yield entity.delete
    yield lambda: entity.update(lambda _: 1)


def test_key_with_a_balance_is_reported_and_left_unchanged(make_client, user):
    client = make_client(balance_key="credit:{user}")
    client.init(user, 100)
    for operation in all_operations(client.make("entity", client.client.keys(user)["balance"])):
        with pytest.raises(WrongTypeError, match="nothing was changed"):
            operation()
    assert client.balance(user) == 100


@on_server
@pytest.mark.parametrize("content", ["hash", "list", "only an etag"])
def test_invalid_key_is_reported_and_left_unchanged(client, user, raw, content):
    if content == "list":
        raw.rpush(user, "x")
    else:
        raw.hset(user, "etag" if content == "only an etag" else "f", "v")
    before = raw.type(user)
    for operation in all_operations(client.make("entity", user)):
        with pytest.raises(WrongTypeError, match=user):
            operation()
    assert raw.type(user) == before
    assert not raw.exists(f"{{{user}}}:redislock:writes")


@on_server
def test_invalid_key_of_the_previous_etags_is_reported(client, user, raw):
    raw.rpush(f"{{{user}}}:redislock:writes", "x")
    with pytest.raises(WrongTypeError):
        client.make("entity", user).put(1)
    assert not raw.exists(user)


@on_server
def test_stored_keys(client, user, raw):
    etag = client.make("entity", user, ttl=100).put({"b": 1, "a": "ü"})
    assert raw.hgetall(user) == {"etag": etag, "value": '{"b":1,"a":"ü"}'}
    assert 90_000 < raw.pttl(user) <= 100_000
    assert 50_000 < raw.pttl(f"{{{user}}}:redislock:writes") <= 60_000
    client.make("entity", f"a{{{user}}}").put(1)
    assert raw.exists(f"a{{{user}}}:redislock:t:writes"), "the hash tag of the name is used"
    for _ in range(100):
        client.make("entity", user).put(1)
    assert raw.strlen(f"{{{user}}}:redislock:writes") == 32 * 33  # the last 32 etags, with separators
    assert raw.pttl(user) == -1


def test_bytes_that_are_not_json_are_reported(client, user):
    client.make("entity", user, codec="bytes").put(b"\xff")
    with pytest.raises(WrongTypeError, match="codec='bytes'"):
        client.make("entity", user).get()


def invalid_calls(client):
    """Yield a word of the expected message, the type of the error and a function that raises it."""
    make = client.client.entity
    for key, error in (("", ValueError), (b"", ValueError), (5, TypeError), (None, TypeError)):
        yield "key", error, lambda key=key: make(key)
    for ttl, error in ((0, ValueError), (-1, ValueError), (1e-6, ValueError), ("5", TypeError)):
        yield "ttl", error, lambda ttl=ttl: make("k", ttl=ttl)
    yield "codec", ValueError, lambda: make("k", codec="pickle")
    entity = client.make("entity", "k")
    yield "if_match", TypeError, lambda: entity.put(1, if_match=b"x")
    yield "if_match", ValueError, lambda: entity.put(1, if_match="")
    yield "if_match", TypeError, lambda: entity.delete(if_match=5)
    yield "JSON", TypeError, lambda: entity.put(b"bytes")
    yield "JSON", ValueError, lambda: entity.put(float("nan"))
    yield "value", TypeError, lambda: client.make("entity", "k", codec="bytes").put("text")
    yield "timeout", ValueError, lambda: entity.get(timeout=0)


def test_invalid_arguments(make_client):
    client = make_client(timeout=0.001)  # nothing has to be sent
    for name, error, function in invalid_calls(client):
        with pytest.raises(error, match=name):
            function()


def test_concurrency_error_can_be_pickled(entity):
    etag = entity.create([1])
    with pytest.raises(ConcurrencyError) as caught:
        entity.create(2)
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (copy.etag, copy.value, copy.key, str(copy)) == (etag, [1], entity.key, str(caught.value))
    assert isinstance(copy, redislock.Error)


def test_key_and_repr(entity, user):
    assert entity.key == user
    assert repr(entity.wrapped).endswith(f"Entity {user!r}>")


# ---- Processes

PROGRAM = """
import sys, redislock
with redislock.Client(sys.argv[1]) as client:
    for _ in range(25):
        client.entity(sys.argv[2]).update(lambda value: (value or 0) + 1, retries=10_000)
"""


@pytest.mark.parametrize("api_and_backend", [("threads", "server")], indirect=True)
def test_concurrent_updates_of_several_processes_are_not_lost(client, url, user):
    for each in [start_python(PROGRAM, url, user) for _ in range(4)]:
        finish(each)
    assert client.make("entity", user).get().value == 100
