"""Creating locks: constructors, `try_lock`, the decorator, and their arguments."""

import asyncio
import contextlib
import enum
import functools
import pickle
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from math import nan

import pytest
import redis
import redis.asyncio
from client_adapters import on_server
from lock_types import CriticalSection
from waiting import in_background, wait_until

import redislock
import redislock.asyncio

# ---- Constructors


def test_lock_accepts_a_client_a_url_or_a_redis_py_client(server, raw, name):
    with redislock.Client(server.url) as client, redis.Redis.from_url(server.url) as redis_py_client:
        asyncio_client = redis.asyncio.Redis.from_url(server.url)
        for each in [client, server.url, redis_py_client, raw, asyncio_client]:  # `raw` decodes
            lock = redislock.Lock(each, name, timeout=5)
            assert lock.redis is each
            with lock:
                assert redis_py_client.get(name) == lock.local.token
                assert lock.locked()
                assert lock.owned()


def test_lock_class_argument_of_redis_py(server, name):
    with redis.Redis.from_url(server.url) as redis_py_client:
        lock = redis_py_client.lock(name, timeout=30, lock_class=redislock.Lock, thread_local=False)
        assert type(lock) is redislock.Lock
        with lock:
            assert 25 < redis_py_client.ttl(name) <= 30
            with pytest.raises(redis.exceptions.LockError):
                redis_py_client.lock(name, blocking_timeout=0.02).__enter__()
        assert not redis_py_client.exists(name)


async def test_lock_class_argument_of_redis_py_for_asyncio(server, name):
    async with redis.asyncio.Redis.from_url(server.url) as redis_py_client:
        async with redis_py_client.lock(name, timeout=30, lock_class=redislock.asyncio.Lock) as lock:
            assert await redis_py_client.get(name) == lock.local.token
        assert not await redis_py_client.exists(name)


def locks_like_those_of_redis_py(redis_py_client, name):
    """Yield each kind of lock that has to exclude `redis_py_client.lock(name)`."""
    yield redislock.Lock(redis_py_client, name, timeout=5)
    with redislock.Client.from_redis(redis_py_client) as client:
        yield client.lock(name)
        yield client.multi_lock([name, f"{name}-2"])


def test_names_are_encoded_as_the_redis_py_client_encodes_them(server, name):
    name += "-straße"
    with redis.Redis.from_url(server.url, encoding="latin-1") as redis_py_client:
        for lock in locks_like_those_of_redis_py(redis_py_client, name):
            with lock:
                assert redis_py_client.exists(name.encode("latin-1"))
                assert not redis_py_client.lock(name).acquire(blocking=False)
            assert not redis_py_client.exists(name)
    with redis.Redis.from_url(server.url, encoding="ascii", encoding_errors="replace") as redis_py_client:
        with redislock.Lock(redis_py_client, name):
            assert redis_py_client.exists(name.replace("ß", "?"))
        with pytest.raises(redislock.LockError) as caught:
            redislock.Lock(redis_py_client, name).release()
        assert caught.value.lock_name == name


@pytest.mark.usefixtures("close_redis_py")
def test_names_are_encoded_as_redis_py_encodes_them_with_hiredis(server, name, packer_of_hiredis):
    name += "-straße"
    for settings in ({"encoding": "latin-1"}, {"encoding": "ascii", "encoding_errors": "replace"}):
        pool = redis.ConnectionPool.from_url(server.url, command_packer=packer_of_hiredis, **settings)
        with redis.Redis(connection_pool=pool) as redis_py_client:
            for lock in locks_like_those_of_redis_py(redis_py_client, name):
                with lock:
                    assert redis_py_client.exists(name.encode())
                    assert not redis_py_client.lock(name).acquire(blocking=False)


def test_tokens_are_encoded_as_the_redis_py_client_encodes_them(server, name):
    async def use():
        async with redis.asyncio.Redis.from_url(server.url, encoding="latin-1") as redis_py_client:
            lock, other = (redislock.asyncio.Lock(redis_py_client, f"{name}-ß", timeout=5) for _ in range(2))
            assert await lock.acquire(token="Köln")
            assert await redis_py_client.get(f"{name}-ß") == lock.local.token == "Köln".encode("latin-1")
            other.local.token = "Köln"
            assert await other.owned()
            await other.release()

    asyncio.run(use())
    with redis.Redis.from_url(server.url, encoding="latin-1") as redis_py_client:
        lock, other = (redislock.Lock(redis_py_client, name, timeout=5) for _ in range(2))
        assert lock.acquire(token="Köln")
        other.local.token = "Köln"
        assert other.owned()
        other.release()


def test_locks_of_one_redis_py_client_share_one_connection(server, name):
    with redis.Redis.from_url(server.url) as redis_py_client:
        first, second = redislock.Lock(redis_py_client, name), redislock.Lock(redis_py_client, f"{name}-2")
        assert first._target.locks is second._target.locks
        other = redis.Redis.from_url(server.url)
        assert redislock.Lock(other, name)._target.locks is not first._target.locks
        third, fourth = (redislock.Lock(server.url, name) for _ in range(2))
        assert third._target.locks is fourth._target.locks


@pytest.mark.parametrize("client", [None, 5, object(), {"url": "redis://x"}])
def test_lock_rejects_other_objects_as_client(client):
    with pytest.raises(TypeError, match="client, a URL or"):
        redislock.Lock(client, "name")


def test_blocking_and_asyncio_clients_cannot_be_mixed(server):
    with pytest.raises(TypeError, match=r"use redislock\.asyncio\.Lock"):
        redislock.Lock(redislock.asyncio.Client(server.url), "name")
    with pytest.raises(TypeError, match=r"use redislock\.Lock"):
        redislock.asyncio.Lock(redislock.Client(server.url), "name")


def test_default_options_of_redislock_lock_and_client_lock(blocking_client, raw, name):
    lock = redislock.Lock(blocking_client, name)
    options = lock._target.options
    assert (lock.timeout, options.auto_renew, options.fair, lock.thread_local) == (None, False, True, True)
    with lock:
        assert raw.ttl(name) == -1
    lock = blocking_client.lock(name)
    options = lock._target.options
    assert (options.lease, options.auto_renew, options.fair, options.thread_local) == (30.0, True, True, True)
    with lock:
        assert 25_000 < raw.pttl(name) <= 30_000
    lock = blocking_client.lock(name, lease=None)
    assert not lock._target.options.auto_renew
    with lock:
        assert raw.ttl(name) == -1
    with redislock.Lock(blocking_client, name, timeout=0):
        assert raw.ttl(name) == -1


@pytest.mark.parametrize(
    ("make_lock", "options", "message"),
    [
        (redislock.Lock, {"auto_renew": True}, "auto_renew needs a lease"),
        (redislock.Client.lock, {"auto_renew": True, "lease": None}, "auto_renew needs a lease"),
        (redislock.Lock, {"max_hold": 3, "timeout": 5}, "max_hold limits the renewal"),
        (redislock.Client.lock, {"max_hold": 3, "auto_renew": False}, "max_hold limits the renewal"),
        (redislock.Lock, {"reentrant": True, "thread_local": False}, "reentrant .* one owner"),
        (redislock.Client.lock, {"reentrant": True, "thread_local": False}, "reentrant .* one owner"),
        *((redislock.Client.lock, {"lease": each}, "lease .* than 0") for each in (0, -1, nan, timedelta(0))),
    ],
)
def test_invalid_options_are_rejected(blocking_client, make_lock, options, message):
    with pytest.raises(ValueError, match=message):
        make_lock(blocking_client, "name", **options)


@pytest.mark.parametrize("argument", ["timeout", "blocking_timeout", "blocking"])
def test_error_for_an_argument_of_redis_py_names_the_replacements(server, blocking_client, argument):
    for client in (blocking_client, redislock.asyncio.Client(server.url)):
        for factory in (client.lock, client.try_lock, client.rw_lock, client.multi_lock, client.locked):
            with pytest.raises(TypeError, match=rf"no argument '{argument}': lease= .* wait="):
                factory("name", **{argument: 10})
        with pytest.raises(TypeError, match=r"lease= .* wait="):
            client.semaphore("name", 2, **{argument: 10})
        with pytest.raises(TypeError, match="unexpected keyword argument 'leese'"):
            client.lock("name", leese=10)


async def test_durations_are_seconds_or_timedelta(rt, name):
    options = {"lease": timedelta(seconds=50), "wait": timedelta(milliseconds=10)}
    async with rt.holding(rt.client.lock(name, **options)) as held:
        assert 45 < held.remaining <= 50
        other = rt.client.lock(name, **options)
        assert await rt.result(other.acquire()) is None
        assert await rt.result(other.acquire(wait=timedelta(0))) is None
        attempt = rt.client.try_lock(name, retries=1, retry_delay=timedelta(0), **options)
        assert await rt.result(attempt) is None
        assert await rt.result(held.lost.wait(timedelta(milliseconds=1))) is False
        with pytest.raises(TypeError, match=r"wait .* seconds or a timedelta"):
            await rt.result(other.acquire(wait="1"))


def test_arguments_of_the_wrong_type_are_rejected(blocking_client):
    with pytest.raises(TypeError, match=r"name .* bytes, not int"):
        blocking_client.lock(5)
    with pytest.raises(TypeError, match="on_lost must be callable"):
        blocking_client.lock("name", on_lost="later")
    with pytest.raises(TypeError, match="several names, not one"):
        blocking_client.multi_lock("name")
    with pytest.raises(ValueError, match=r"names .* empty"):
        blocking_client.multi_lock([])
    with pytest.raises(TypeError, match=r"token .* str or bytes"):
        redislock.Lock(blocking_client, "name").acquire(token=5)
    with pytest.raises(TypeError, match="reentrant"):
        blocking_client.semaphore("name", 1, reentrant=True)
    for lock in (
        blocking_client.lock("name"),
        redislock.Lock(blocking_client, "name"),
        blocking_client.try_lock("other"),
    ):
        with pytest.raises(TypeError, match=f"cannot pickle a {type(lock).__name__}"):
            pickle.dumps(lock)


# ---- Compatibility with redis-py


@on_server
async def test_locks_of_redis_py_and_redislock_exclude_each_other(rt, name, raw):
    redis_py_lock = raw.lock(name, timeout=20, thread_local=False)

    async with rt.holding(rt.client.lock(name)):
        assert not redis_py_lock.acquire(blocking=False)
        assert redis_py_lock.locked()
        assert not redis_py_lock.owned()
    assert redis_py_lock.acquire(blocking=False)
    lock = rt.client.lock(name)
    assert not await rt.result(lock.acquire(wait=0))
    assert await rt.result(lock.locked())

    async def wait():
        async with rt.holding(rt.client.lock(name)) as held:
            return held.fence

    waiter = await rt.spawn(wait)
    await rt.wait_for_waiters(name, 1)
    redis_py_lock.release()
    assert await rt.join(waiter) > 0


def test_many_locks_of_redis_py_and_redislock_on_one_name(raw, blocking_client, name):
    section = CriticalSection()

    def use_redis_py():
        for _ in range(10):
            with raw.lock(name, timeout=30, sleep=0.001), section.enter():
                time.sleep(0.001)

    def use_redislock():
        for _ in range(10):
            with blocking_client.lock(name), section.enter():
                time.sleep(0.001)

    with ThreadPoolExecutor(6) as pool:
        for each in [pool.submit(use) for use in [use_redis_py, use_redislock] * 3]:
            each.result()
    section.check(entries=60)


def test_token_can_be_chosen_and_passed_to_another_lock(blocking_client, raw, name):
    first = redislock.Lock(blocking_client, name, timeout=10)
    assert first.acquire(token="chosen")
    assert raw.get(name) == "chosen"
    second = redislock.Lock(blocking_client, name, timeout=10)
    second.local.token = b"chosen"
    assert second.owned()
    assert second.extend(10)
    assert raw.pttl(name) > 15_000
    assert second.reacquire()
    second.release()
    assert not raw.exists(name)
    with pytest.raises(redislock.LockNotOwnedError):
        first.release()


@pytest.mark.parametrize("lock_class", [redislock.Lock, redislock.asyncio.Lock])
def test_attributes_can_be_added_and_methods_replaced(server, lock_class, monkeypatch):
    lock = lock_class(server.url, "name")
    lock.purpose = "tests"
    monkeypatch.setattr(lock, "acquire", lambda: "replaced")
    assert (lock.purpose, lock.acquire()) == ("tests", "replaced")


@pytest.mark.parametrize("seconds", [float("inf"), 1e9, threading.TIMEOUT_MAX])
def test_very_long_and_infinite_timeouts(blocking_client, name, seconds):
    holder = blocking_client.lock(name, thread_local=False)
    holder.acquire()
    releasing = in_background(
        lambda: (wait_until(lambda: blocking_client.locks(name)[0].waiters), holder.release())
    )
    assert redislock.Lock(blocking_client, name, blocking_timeout=seconds).acquire()
    releasing.result(30)  # before the client is closed


class LockOnThirdAttempt(redislock.Lock):
    attempts = 0

    def do_acquire(self, token):
        self.attempts += 1
        return self.attempts > 2 and super().do_acquire(token)

    def do_release(self, expected_token):
        self.attempts = -1
        super().do_release(expected_token)


class PlainSetLock(redislock.Lock):
    def do_acquire(self, token):
        return bool(self.redis.set(self.name, token, nx=True, px=5000))


def test_do_acquire_and_do_release_can_be_overridden(server, name):
    with redis.Redis.from_url(server.url) as redis_py_client:
        lock = LockOnThirdAttempt(redis_py_client, name, sleep=0.01)
        with lock:
            assert lock.attempts == 3
            assert lock.fence > 0
            assert not LockOnThirdAttempt(redis_py_client, name, sleep=0.01, blocking_timeout=0.05).acquire()
        assert lock.attempts == -1
        with PlainSetLock(redis_py_client, name, timeout=5) as other:
            assert other.owned()
            assert other.fence is None
            wait_until(lambda: other.remaining > 0, 10)  # the lease is read from the server
            assert other.remaining <= 5
            assert not PlainSetLock(redis_py_client, name, blocking=False).acquire()
        assert not redis_py_client.exists(name)


async def test_do_acquire_and_do_extend_can_be_overridden_for_asyncio(server, name):
    class LockOnThirdAttempt(redislock.asyncio.Lock):
        attempts = 0

        async def do_acquire(self, token):
            self.attempts += 1
            return self.attempts > 2 and await super().do_acquire(token)

        async def do_extend(self, additional_time, replace_ttl):
            return await super().do_extend(additional_time + 5, replace_ttl)

    async with redislock.asyncio.Client(server.url) as client:
        async with LockOnThirdAttempt(client, name, timeout=5, sleep=0.01) as lock:
            assert lock.attempts == 3
            assert await asyncio.wait_for(lock.extend(5), 5)
            assert lock.remaining > 13
        assert not await lock.locked()


# ---- try_lock


async def test_try_lock_returns_a_held_lock_or_none(rt, name):
    held = await rt.result(rt.client.try_lock(name, wait=5))
    assert held.name == name
    assert held.remaining > 0
    assert await rt.result(rt.client.try_lock(name)) is None
    assert await rt.result(rt.client.try_lock(name, wait=0.05, retries=2, retry_delay=0.01)) is None
    async with rt.holding(held) as same:
        assert same is held
        assert await rt.result(rt.client.try_lock(name)) is None
    assert not await rt.result(rt.client.lock(name).locked())
    with pytest.raises(redislock.LockError, match="acquire it again"):
        async with rt.holding(held):
            pass


async def test_reentrant_try_lock_releases_only_its_own_acquisition(rt, name):
    outer = rt.client.lock(name, reentrant=True)
    async with rt.holding(outer):
        async with rt.holding(await rt.result(rt.client.try_lock(name, reentrant=True))) as inner:
            pass
        assert await rt.result(outer.owned())
        with pytest.raises(redislock.LockError):
            await rt.result(inner.release())
        assert await rt.result(outer.owned())
    assert not await rt.result(outer.locked())


@pytest.mark.parametrize("api_and_backend", [("asyncio", "memory"), ("asyncio", "server")], indirect=True)
async def test_lock_acquired_in_a_subtask_can_be_used_by_the_caller(rt, name):
    first, second, third = await asyncio.gather(
        rt.client.try_lock(name), rt.client.try_lock(f"{name}-2", wait=5), rt.client.try_lock(name)
    )
    assert third is None
    fourth = await asyncio.wait_for(rt.client.try_lock(f"{name}-3", retries=1), 5)
    for each in (first, second, fourth):
        async with each:
            assert await rt.client.lock(each.name).locked()
        assert not await rt.client.lock(each.name).locked()


async def test_try_lock_retries(rt, name):
    holder = await rt.result(rt.client.try_lock(name))

    async def retry():
        return await rt.result(rt.client.try_lock(name, retries=200, retry_delay=0.02))

    task = await rt.spawn(retry)
    await rt.sleep(0.1)
    await rt.result(holder.release())
    assert await rt.join(task) is not None


# ---- The decorator


class Order:
    number = "o-1"


def test_decorated_function_holds_the_lock_named_by_its_arguments(blocking_client, name):
    @blocking_client.locked(name + ":{order.number}:{kind}", wait=0.05)
    def charge(order, *, kind="card"):
        """Charges."""
        locked = blocking_client.lock(f"{name}:{order.number}:{kind}").locked()
        with pytest.raises(redislock.LockError) as caught:
            charge(order, kind=kind)
        return locked, caught.value.lock_name

    assert charge.__doc__ == "Charges."
    assert charge(Order()) == (True, f"{name}:o-1:card")
    assert charge(Order(), kind="cash") == (True, f"{name}:o-1:cash")
    assert not blocking_client.lock(f"{name}:o-1:card").locked()


async def test_decorated_coroutine_function(server, name):
    async with redislock.asyncio.Client(server.url) as client:
        running, locked = [], {}

        @client.locked(name + ":{number:03d}")
        async def work(number):
            running.append(number)
            assert running.count(number) == 1
            locked.setdefault(number, await client.lock(f"{name}:{number:03d}").locked())
            await asyncio.sleep(0.01)
            running.remove(number)
            return number

        assert await asyncio.gather(work(1), work(1), work(number=2)) == [1, 1, 2]
        assert locked == {1: True, 2: True}


def test_decorated_recursive_method(blocking_client, name):
    class Shop:
        number = 7

        @blocking_client.locked(name + ":{self.number}", reentrant=True)
        def outer(self, depth=2):
            return self.outer(depth - 1) + 1 if depth else 0

    assert Shop().outer() == 2


def test_decorated_function_retries(blocking_client, name):
    calls = []

    @blocking_client.locked(name, wait=0, retries=200, retry_delay=0.02)
    def work():
        calls.append(1)

    holder = blocking_client.lock(name, thread_local=False)
    holder.acquire()
    threading.Timer(0.1, holder.release).start()
    work()
    assert calls == [1]


@pytest.mark.parametrize(
    ("template", "reason"),
    [
        ("a:{user}", r"\{user\}, .* no parameter .* its parameters: order, x"),
        ("a:{0}", r"\{0\}, .* no parameter"),
        ("a:{}", r"\{\}, .* no parameter"),
        ("a:{order.x[{user}]}", "placeholder inside another"),
        ("a:{x:{order}}", "placeholder inside another"),
        ("", "must not be empty"),
    ],
)
def test_invalid_name_templates_are_rejected_by_the_decorator(blocking_client, template, reason):
    with pytest.raises(ValueError, match=f"name .*{reason}"):
        blocking_client.locked(template)(lambda order, x: None)


def wrap(function):
    """Hide from the decorator that the function is a coroutine function or a generator function."""

    @functools.wraps(function)
    def wrapper(*args):
        return function(*args)

    return wrapper


@pytest.mark.parametrize("kind", ["coroutine", "generator", "async_generator", "context"])
def test_function_that_returns_a_coroutine_or_generator_is_rejected_when_called(blocking_client, kind, name):
    calls = []

    async def coroutine():
        calls.append(1)

    def generator():
        yield calls.append(1)

    async def async_generator():
        yield calls.append(1)

    function = {
        "coroutine": wrap(coroutine),
        "generator": wrap(generator),
        "async_generator": wrap(async_generator),
        "context": contextlib.contextmanager(generator),
    }[kind]
    with pytest.raises(TypeError, match="without the lock"):
        blocking_client.locked(name)(function)()
    assert not blocking_client.lock(name).locked()
    for _ in range(2):  # the second call is rejected as well: no result was stored
        with pytest.raises(TypeError, match="has not run"):
            blocking_client.once(name, ttl=60)(function)()
    assert calls == []


async def async_body():
    yield b"text"


def body():
    yield b"text"


def streaming_response(generator):
    return pytest.importorskip("starlette.responses").StreamingResponse(generator())


STREAMS = {
    "generator": body,
    "async generator": async_body,
    "starlette": lambda: streaming_response(body),
    "starlette async": lambda: streaming_response(async_body),
    "flask": lambda: pytest.importorskip("flask").Response(body()),
}


@pytest.mark.parametrize("make_stream", STREAMS.values(), ids=STREAMS)
async def test_warning_is_logged_once_if_a_function_returns_a_stream(rt, make_stream, name, caplog):
    calls = []

    def view():
        calls.append(name)
        return make_stream()

    async def async_view():
        return view()

    view.__qualname__ = async_view.__qualname__ = f"view_{name}"
    awaits = isinstance(rt.client, redislock.asyncio.Client)
    for _ in range(2):  # the function is decorated again, as in a request handler
        locked = rt.client.locked(name)(async_view if awaits else view)
        results = [await rt.result(locked()) for _ in range(2)]
        assert all(type(each) is type(make_stream()) for each in results)
    [warning] = [each.getMessage() for each in caplog.records if "continues after" in each.getMessage()]
    assert view.__qualname__ in warning
    assert "client.lock() inside the generator" in warning
    assert calls == [name] * 4


def test_no_warning_is_logged_for_a_complete_response(blocking_client, name, caplog):
    responses = pytest.importorskip("starlette.responses")
    for result in (responses.PlainTextResponse("text"), [1], iter([1]), None, Order):
        assert blocking_client.locked(name)(lambda result=result: result)() is result
    assert not caplog.records


def test_unsuitable_functions_are_rejected_by_the_decorator(server, blocking_client):
    asyncio_client = redislock.asyncio.Client(server.url)

    async def coroutine():
        pass

    def function():
        pass

    with pytest.raises(TypeError, match=r"use the locked\(\)"):
        blocking_client.locked("a")(coroutine)
    with pytest.raises(TypeError, match=r"use the locked\(\)"):
        asyncio_client.locked("a")(function)
    for client in (blocking_client, asyncio_client):
        for each in (body, async_body):
            with pytest.raises(TypeError, match="is a generator"):
                client.locked("a")(each)
        for each in ("text", Order):
            with pytest.raises(TypeError, match="decorates functions"):
                client.locked("a")(each)
        for decorator in (classmethod, staticmethod):
            with pytest.raises(TypeError, match=f"put it below @{decorator.__name__}"):
                client.locked("a")(decorator(function))
        with pytest.raises(ValueError, match=r"retries .* negative"):
            client.locked("a", retries=-1)
        with pytest.raises(TypeError, match=r"retries .* an int"):
            client.locked("a", retries=1.5)
        with pytest.raises(ValueError, match="retry_delay"):
            client.locked("a", retry_delay=-1)
        with pytest.raises(ValueError, match="max_hold"):
            client.locked("a", auto_renew=False, max_hold=1)(
                function if client is blocking_client else coroutine
            )


@pytest.mark.parametrize("value", ["ann", 7])
def test_argument_that_is_an_enum_names_the_same_lock(value):
    member = enum.Enum("Users", {"first": value}, type=type(value)).first
    with redislock.Client("memory://") as client:
        is_locked = client.locked("user:{user}")(lambda user: client.lock(f"user:{value}").locked())
        assert is_locked(value)
        assert is_locked(member)
