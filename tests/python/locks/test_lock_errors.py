"""Errors of locks: they are also errors of redis-py if that is imported, and survive pickling."""

import asyncio
import builtins
import copy
import os
import pickle

import pytest
import redis
import redis.asyncio
from redis.asyncio.retry import Retry as AsyncRetry
from redis.backoff import NoBackoff
from redis.retry import Retry
from shared.clients.adapters import on_server
from shared.locks.lock_types import EXCLUSIVE_LOCKS, with_all_locks
from shared.processes import programs
from shared.timing.waiting import at_most

import redislock
import redislock.asyncio
from redislock._base.errors import as_of_redis_py

LOCK_ERRORS = [
    redislock.LockError,
    redislock.LockNotOwnedError,
    redislock.LockLostError,
    redislock.DeadlockError,
]


@pytest.mark.parametrize("error_class", LOCK_ERRORS)
def test_lock_errors_are_also_lock_errors_of_redis_py(error_class):
    redis_py_class = redis.exceptions.LockError
    if issubclass(error_class, redislock.LockNotOwnedError):
        redis_py_class = redis.exceptions.LockNotOwnedError
    with pytest.raises(redis_py_class) as caught:
        raise error_class("no", lock_name="n")
    error = caught.value
    assert isinstance(error, error_class)
    assert isinstance(error, ValueError)
    assert isinstance(error, redislock.Error)

    assert (str(error), error.message, error.lock_name) == ("no", "no", "n")
    assert repr(error) == f"{error_class.__name__}('no')"
    for copied in [pickle.loads(pickle.dumps(error)), copy.copy(error)]:
        assert isinstance(copied, error_class)
        assert isinstance(copied, redis_py_class)
        assert (str(copied), copied.lock_name) == ("no", "n")


REDIS_PY_NAMES = [
    (redislock.ConnectionError, "ConnectionError"),
    (redislock.AuthenticationError, "AuthenticationError"),
    (redislock.TimeoutError, "TimeoutError"),
    (redislock.ServerError, "ResponseError"),
    (redislock.PermissionDeniedError, "NoPermissionError"),
    (redislock.WrongTypeError, "ResponseError"),
    (redislock.OutcomeUnknownError, "RedisError"),
    (redislock.ProtocolError, "InvalidResponse"),
]


@pytest.mark.parametrize(("error_class", "redis_py_name"), REDIS_PY_NAMES)
def test_other_errors_can_be_converted_to_errors_of_redis_py(error_class, redis_py_name):
    plain = error_class("no")
    assert type(plain) is error_class
    error = as_of_redis_py(plain)
    for copied in [error, pickle.loads(pickle.dumps(error)), copy.copy(error)]:
        assert isinstance(copied, error_class)
        assert (str(copied), copied.args, repr(copied)) == ("no", ("no",), f"{error_class.__name__}('no')")
    assert isinstance(error, getattr(redis.exceptions, redis_py_name))
    assert isinstance(error, builtins.ConnectionError) is issubclass(error_class, builtins.ConnectionError)


MISSING_SOCKET = "/missing/redis.sock"  # on macOS, tmp_path is too long for a socket


def test_connection_errors_can_be_caught_as_errors_of_redis_py():
    for lock_class in (redis.lock.Lock, redislock.Lock):
        with redis.Redis(unix_socket_path=MISSING_SOCKET, retry=Retry(NoBackoff(), 0)) as client:
            lock = client.lock("name", lock_class=lock_class)
            with pytest.raises(redis.exceptions.ConnectionError):
                lock.acquire(blocking=False)
            with pytest.raises(redis.exceptions.ConnectionError):
                lock.locked()
    with (
        redislock.Client(f"unix://{MISSING_SOCKET}") as client,
        pytest.raises(redislock.ConnectionError) as caught,
    ):
        client.lock("name").locked()
    assert caught.type is redislock.ConnectionError


def test_connection_errors_can_be_caught_as_errors_of_redis_py_for_asyncio():
    async def use(lock_class):
        client = redis.asyncio.Redis(unix_socket_path=MISSING_SOCKET, retry=AsyncRetry(NoBackoff(), 0))
        with pytest.raises(redis.exceptions.ConnectionError):
            await client.lock("name", lock_class=lock_class).acquire(blocking=False)
        await client.aclose()

    for lock_class in (redis.asyncio.lock.Lock, redislock.asyncio.Lock):
        asyncio.run(use(lock_class))


NOT_WAITING = {
    "client": (redislock.Client.lock, {"wait": 0}),
    "drop-in": (redislock.Lock, {"blocking": False}),
}


@pytest.mark.parametrize(("make_lock", "options"), NOT_WAITING.values(), ids=NOT_WAITING)
def test_errors_say_who_holds_the_lock_and_for_how_long(server, name, make_lock, options):
    with redislock.Client(server.url, client_name="shop") as holder, redislock.Client(server.url) as client:
        held = holder.lock(name).acquire()
        facts = rf"'{name}' is held by \S+ pid {os.getpid()} thread \d+ \(shop\) for \d\.\d s$"
        lock = make_lock(client, name, **options)
        with pytest.raises(redislock.LockError, match=rf"^Cannot release .* already unlocked\. {facts}"):
            lock.release()
        with pytest.raises(redislock.LockError, match=rf"^Unable to acquire .*: {facts}"):
            lock.__enter__()
        held.release()


OTHER_DATA = {
    "list": lambda client, key: client.rpush(key, "a"),
    "hash": lambda client, key: client.hset(key, "a", 1),
    "zset": lambda client, key: client.zadd(key, {"expired, if this was a lock": 1, "held": 9e15}),
}


@on_server
@with_all_locks
@pytest.mark.parametrize("stored", OTHER_DATA)
async def test_lock_with_the_key_of_other_data_is_refused_and_changes_nothing(
    rt, make_lock, stored, name, bytes_client
):
    OTHER_DATA[stored](bytes_client, name)
    before = bytes_client.dump(name)
    for wait in (0, 5):
        with pytest.raises(redislock.WrongTypeError, match=f"'{name}' .* type {stored}; use another name"):
            await rt.result(make_lock(rt.client, name, wait=wait).acquire())
    assert bytes_client.dump(name) == before
    assert bytes_client.pttl(name) == -1


KINDS = {"lock": "mutex", "multi": "mutex", "semaphore": "semaphore", "write": "read-write lock"}


@pytest.mark.parametrize("held", KINDS)
@pytest.mark.parametrize("wanted", KINDS)
def test_name_cannot_be_used_for_locks_of_two_kinds(held, wanted, server, name):
    with redislock.Client(server.url) as client, EXCLUSIVE_LOCKS[held](client, name):
        lock = EXCLUSIVE_LOCKS[wanted](client, name)
        if KINDS[held] == KINDS[wanted]:
            assert lock.acquire(wait=0) is None
        else:
            with pytest.raises(redislock.WrongTypeError, match=f"a {KINDS[wanted]}.*held as a {KINDS[held]}"):
                lock.acquire()


def test_error_names_the_lock_whose_key_stores_other_data(server, names, bytes_client):
    bytes_client.rpush(names[1], "a")
    with redislock.Client(server.url) as client, pytest.raises(redislock.WrongTypeError) as caught:
        client.multi_lock(names).acquire()
    assert f"'{names[1].decode()}' as a mutex" in str(caught.value)


@on_server
@with_all_locks
async def test_lock_whose_key_was_replaced_by_other_data_is_lost(rt, make_lock, name, bytes_client):
    held = await rt.result(make_lock(rt.client, name, auto_renew=False).acquire())
    bytes_client.delete(name)
    bytes_client.rpush(name, "a")
    with pytest.raises(redislock.LockLostError):
        await rt.result(held.extend(5))
    with pytest.raises(redislock.LockLostError):
        await rt.result(held.release())


def test_error_stays_the_same_if_the_holder_cannot_be_found_out(own_server, name, monkeypatch):
    monkeypatch.undo()  # of wait_for_explanations
    with redislock.Client(own_server.url) as client:
        lock = client.lock(name)
        assert not lock.locked()  # connects
        own_server.kill()
        with at_most(2), pytest.raises(redislock.LockError, match=rf"already unlocked\. '{name}'$") as caught:
            lock.release()
        assert caught.value.lock_name == name


def test_errors_name_the_invalid_argument(name, blocking_client):
    for value, error in (("1", TypeError), (float("nan"), ValueError)):
        with pytest.raises(error, match="blocking_timeout must be"):
            redislock.Lock(blocking_client, name, blocking_timeout=value).acquire()
        with pytest.raises(error, match="blocking_timeout must be"):
            redislock.Lock(blocking_client, name).acquire(blocking_timeout=value)
        with pytest.raises(error, match="timeout must be"):
            redislock.Lock(blocking_client, name, timeout=value)
    with blocking_client.lock(name) as held, pytest.raises(ValueError, match="lease must be greater than 0"):
        held.extend(0)


@pytest.mark.ci
def test_errors_can_be_pickled_with_and_without_redis_py():
    program = """
import pickle, sys, redislock
sent = pickle.dumps(redislock.DeadlockError("no", parties=[("me", "it", 1.5)], lock_name="n"))
assert "redis" not in sys.modules
error = pickle.loads(sent)
assert type(error) is redislock.DeadlockError and error.parties == [("me", "it", 1.5)]
import redis
error = pickle.loads(sent)
assert isinstance(error, redis.exceptions.LockError) and error.parties == [("me", "it", 1.5)]
sent = pickle.dumps(error)
assert b"redis.exceptions" not in sent
class CustomError(redislock.LockError):
    def __init__(self, a, b):
        super().__init__(f"{a} and {b}")
assert isinstance(CustomError(1, 2), redis.exceptions.LockError)
assert str(pickle.loads(pickle.dumps(CustomError(1, 2)))) == "1 and 2"
"""
    assert programs.run(programs.python(program)).stderr == ""
