"""`redislock.Lock` works together with redis-py's lock, and can be used and subclassed like it."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio
from shared.clients.adapters import on_server
from shared.locks.lock_types import CriticalSection
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio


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


@pytest.mark.parametrize("lock_class", [redislock.Lock, redislock.asyncio.Lock])
@pytest.mark.parametrize(
    "attribute",
    [
        "name",
        "redis",
        "thread_local",
        "local",
        "lua_extend",
        "lua_reacquire",
        "lua_release",
        "LUA_EXTEND_SCRIPT",
    ],
)
def test_assignment_that_would_have_no_effect_raises(lock_class, attribute, name):
    lock = lock_class("memory://", name)
    with pytest.raises(AttributeError, match=attribute):
        setattr(lock, attribute, "other")


def test_script_of_a_subclass_is_refused(raw, name):
    class WithScript(redislock.Lock):
        lua_extend = raw.register_script("return 1")

    with pytest.raises(AttributeError, match="override do_extend"):
        WithScript(raw, name)


@pytest.mark.parametrize("lock_class", [redislock.Lock, redislock.asyncio.Lock])
@pytest.mark.parametrize("action", ["extend", "reacquire", "release"])
def test_source_of_a_script_in_a_subclass_is_refused(lock_class, action, name):
    attribute = f"LUA_{action.upper()}_SCRIPT"
    assert hasattr(redis.lock.Lock, attribute)
    with_script = type("WithScript", (lock_class,), {attribute: "return 1"})
    with pytest.raises(AttributeError, match=f"{attribute} .* override do_{action} "):
        with_script("memory://", name)


def test_assignment_to_raise_on_release_error_takes_effect(raw, name):
    lock = redislock.Lock(raw, name, raise_on_release_error=False)
    lock.raise_on_release_error = True
    with pytest.raises(redislock.LockError), lock:
        raw.delete(name)


def test_assignment_to_do_acquire_takes_effect(raw, name):
    lock = redislock.Lock(raw, name)
    lock.do_acquire = lambda _: False
    assert not lock.acquire(blocking=False)


def test_integer_name_has_the_same_key_as_in_redis_py(raw):
    number = time.time_ns()
    with redislock.Lock(raw, number) as lock:
        assert lock.name == number
        assert raw.lock(number).locked()
