"""Renewal ends with the owner of a lock, unless somebody else may still release it."""

import asyncio
import gc
import time

import pytest
from shared.locks.lock_types import with_all_locks

import redislock
import redislock.asyncio

pytestmark = pytest.mark.timing

LEASE = 0.4


@with_all_locks
async def test_renewal_ends_with_the_thread_or_task_that_acquired_the_lock(rt, make_lock, name):
    lock = make_lock(rt.client, name, lease=LEASE)

    async def acquire():
        return await rt.result(lock.acquire())

    owner = await rt.spawn(acquire)  # still referenced after its end
    held = await rt.join(owner)
    assert not held.lost.is_set()
    await rt.wait_until(held.lost.is_set)


@pytest.mark.parametrize("inner", ["lock", "held lock"])
async def test_renewal_ends_with_the_owner_after_an_inner_block(rt, inner, name):
    lock = rt.client.lock(name, lease=LEASE, reentrant=True)

    async def acquire():
        held = await rt.result(lock.acquire())
        async with rt.holding(lock if inner == "lock" else await rt.result(lock.acquire())):
            pass
        return held

    owner = await rt.spawn(acquire)
    held = await rt.join(owner)
    await rt.wait_until(held.lost.is_set)


async def test_renewal_ends_with_the_owner_after_an_outer_block(rt, name):
    lock = rt.client.lock(name, lease=LEASE, reentrant=True)
    inner = rt.client.lock(name, lease=LEASE / 4, auto_renew=False, reentrant=True)

    async def acquire():
        async with rt.holding(lock):
            return await rt.result(inner.acquire())

    owner = await rt.spawn(acquire)
    held = await rt.join(owner)
    await rt.wait_until(held.lost.is_set)


@pytest.mark.parametrize("how", ["with block", "with block of another", "shared"])
async def test_lock_that_others_may_release_stays_renewed(rt, how, name):
    lock = rt.client.lock(name, lease=LEASE, thread_local=how != "shared")
    block = rt.holding(lock)

    async def acquire():
        if how == "with block":
            return await block.__aenter__()
        return await rt.result(lock.acquire())

    held = await rt.join(await rt.spawn(acquire))
    if how == "with block of another":
        block = rt.holding(held)
        await block.__aenter__()
    await rt.sleep(2 * LEASE)
    held.raise_if_lost()
    await (rt.result(lock.release()) if how == "shared" else block.__aexit__(None, None, None))
    assert not await rt.result(lock.locked())


@pytest.mark.parametrize("shared", [False, True], ids=["with block", "shared"])
def test_renewal_ends_when_the_event_loop_closes(server, shared, name, blocking_client):
    client = redislock.asyncio.Client(server.url)
    lock = client.lock(name, lease=LEASE, thread_local=not shared)
    loop = asyncio.new_event_loop()

    async def acquire():
        await (lock.acquire() if shared else lock.__aenter__())
        await asyncio.sleep(2 * LEASE)
        assert await lock.locked()

    loop.run_until_complete(acquire())
    loop.close()
    assert blocking_client.lock(name).acquire(wait=10)


def test_stopped_loop_keeps_its_locks_while_other_loops_are_used(server, name):
    client = redislock.asyncio.Client(server.url)
    with asyncio.Runner() as stopped:
        held = stopped.run(client.lock(name, lease=LEASE, thread_local=False).acquire())
        asyncio.run(client.balance(name))
        gc.collect()
        time.sleep(2 * LEASE)
        stopped.run(held.release())
        stopped.run(client.aclose())


def test_asyncio_lock_of_a_thread_does_not_end_the_renewal_of_blocking_locks(server, name, blocking_client):
    client = redislock.asyncio.Client(server.url)  # not closed before its event loop

    async def acquire_for_another_thread():
        loop = asyncio.get_running_loop()

        def acquire():
            return asyncio.run_coroutine_threadsafe(client.lock(f"{name}-2").acquire(), loop).result()

        return await asyncio.to_thread(acquire)

    held = blocking_client.lock(name, lease=LEASE).acquire()
    assert asyncio.run(acquire_for_another_thread())
    time.sleep(2 * LEASE)
    held.raise_if_lost()
