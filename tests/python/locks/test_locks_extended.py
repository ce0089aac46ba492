"""The holder of a lock extends its lease."""

from datetime import timedelta

import pytest
from shared.locks.lock_types import (
    SHORT,
    make_drop_in_lock,
    wait_until_free,
    with_all_locks,
)

import redislock


@with_all_locks
async def test_extend_sets_the_remaining_time(rt, make_lock, name):
    async with rt.holding(make_lock(rt.client, name, lease=100, auto_renew=False)) as held:
        await rt.result(held.extend(200))
        assert 190 < held.remaining <= 200
        await rt.result(held.extend(timedelta(seconds=50)))
        assert 45 < held.remaining <= 50


async def test_extend_and_reacquire_of_redis_py(rt, name):
    lock = make_drop_in_lock(rt.client, name, timeout=100)
    async with rt.holding(lock):
        assert await rt.result(lock.extend(100)) is True
        assert 190 < lock.remaining <= 200
        assert await rt.result(lock.extend(50, replace_ttl=True)) is True
        assert 45 < lock.remaining <= 50
        assert await rt.result(lock.extend(-20)) is True
        assert 25 < lock.remaining <= 30
        assert await rt.result(lock.reacquire()) is True
        assert 95 < lock.remaining <= 100


@with_all_locks
async def test_locks_that_cannot_be_extended(rt, make_lock, name):
    lock = make_lock(rt.client, name, lease=10, auto_renew=False)
    async with rt.holding(lock) as held:
        pass
    with pytest.raises(redislock.LockError, match="extend an unlocked lock"):
        await rt.result(held.extend(1))
    async with rt.holding(make_lock(rt.client, name, lease=None)) as held:
        assert held.remaining is None
        with pytest.raises(redislock.LockError, match=r"extend .* without a lease"):
            await rt.result(held.extend(1))
    held = await rt.result(make_lock(rt.client, name, **SHORT).acquire())
    await wait_until_free(rt, lock)
    with pytest.raises(redislock.LockNotOwnedError, match=f"extend .* no longer owned: '{name}' is free"):
        await rt.result(held.extend(1))


async def test_extend_errors_are_the_same_as_in_redis_py(rt, name):
    lock = make_drop_in_lock(rt.client, name, timeout=10)
    for verb, method in [("extend", lambda: lock.extend(1)), ("reacquire", lock.reacquire)]:
        with pytest.raises(redislock.LockError, match=f"^Cannot {verb} an unlocked lock$"):
            await rt.result(method())
    lock = make_drop_in_lock(rt.client, name)
    async with rt.holding(lock):
        assert lock.remaining is None
        for verb, method in [("extend", lambda: lock.extend(1)), ("reacquire", lock.reacquire)]:
            with pytest.raises(redislock.LockError, match=f"^Cannot {verb} a lock with no timeout$"):
                await rt.result(method())
    lock = make_drop_in_lock(rt.client, name, timeout=0.01)
    await rt.result(lock.acquire())
    await wait_until_free(rt, lock)
    for verb, method in [("extend", lambda: lock.extend(1)), ("reacquire", lock.reacquire)]:
        with pytest.raises(
            redislock.LockNotOwnedError,
            match=f"^Cannot {verb} a lock that's no longer owned: '{name}' is free now$",
        ):
            await rt.result(method())
