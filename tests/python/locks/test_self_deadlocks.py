"""A caller that would wait forever for a lock that it holds itself gets an error."""

import asyncio
import contextvars
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.locks.lock_types import EXCLUSIVE_LOCKS, close, with_exclusive_locks
from shared.timing.waiting import in_background

import redislock
import redislock.asyncio

FIRST_AND_SECOND = {
    "read, write": (lambda c, n: c.rw_lock(n).read(), lambda c, n: c.rw_lock(n).write()),
    "write, read": (lambda c, n: c.rw_lock(n).write(), lambda c, n: c.rw_lock(n).read()),
    "lock, multi": (lambda c, n: c.lock(n), lambda c, n: c.multi_lock([f"{n}-b", n])),
    "multi, lock": (lambda c, n: c.multi_lock([f"{n}-b", n]), lambda c, n: c.lock(n)),
    "no lease": (lambda c, n: c.lock(n, lease=None), lambda c, n: c.lock(n)),
    **{each: (make, make) for each, make in EXCLUSIVE_LOCKS.items()},
}


async def expect_deadlock(rt, lock, name):
    with pytest.raises(redislock.DeadlockError, match="release it first") as caught:
        await rt.result(lock.acquire())
    assert repr(name) in str(caught.value)
    assert "detect_deadlocks=False" in str(caught.value)
    assert caught.value.lock_name == lock.name
    [(caller, waited_for, _)] = caught.value.parties
    assert caller
    assert waited_for == lock.name


@pytest.mark.parametrize("pair", FIRST_AND_SECOND.values(), ids=FIRST_AND_SECOND)
async def test_waiting_for_an_own_lock_raises(rt, pair, name):
    make_first, make_second = pair

    async with rt.holding(make_first(rt.client, name)):
        await expect_deadlock(rt, make_second(rt.client, name), name)
    async with rt.holding(make_second(rt.client, name)):  # free again
        pass


@pytest.mark.parametrize("lease", [30, None])
async def test_waiting_for_an_own_lock_raises_after_its_objects_were_dropped(rt, lease, name, caplog):
    assert await rt.result(rt.client.try_lock(name, lease=lease))
    await rt.wait_until(lambda: name in caplog.text)  # the warning

    async def end_a_wrong_wait():
        await rt.wait_until(lambda: done or time.monotonic() > end)
        await rt.result(rt.client.unlock(name))

    done, end = [], time.monotonic() + 5
    rescue = await rt.spawn(end_a_wrong_wait)
    await expect_deadlock(rt, rt.client.lock(name), name)
    done.append(1)
    await rt.join(rescue)


async def test_semaphore_raises_only_if_the_caller_holds_all_permits(rt, name):
    semaphore = rt.client.semaphore(name, 2)
    async with rt.holding(semaphore), rt.holding(semaphore):
        await expect_deadlock(rt, semaphore, name)


async def test_two_clients_of_one_process(rt, url, name):
    other = type(rt.client)(url)
    async with rt.holding(rt.client.lock(name)):
        await expect_deadlock(rt, other.lock(name), name)
    await close(rt, other)


async def test_same_name_on_another_server_is_another_lock(rt, name):
    other = type(rt.client)("memory://")
    async with rt.holding(rt.client.lock(name)), rt.holding(other.lock(name)):
        pass
    await close(rt, other)


@with_exclusive_locks
async def test_with_a_limit_the_caller_waits(rt, make_lock, name):
    async with rt.holding(make_lock(rt.client, name)):
        for wait in (0, 0.05):
            assert await rt.result(make_lock(rt.client, name).acquire(wait=wait)) is None


ENDING = {"not renewed": {"auto_renew": False}, "max_hold": {"max_hold": 0.1}}


@pytest.mark.parametrize("options", ENDING.values(), ids=ENDING)
async def test_wait_for_an_own_lock_that_ends_by_itself(rt, options, name):
    first = rt.client.lock(name, lease=0.2, **options)
    await rt.result(first.acquire())
    assert await rt.result(rt.client.lock(name).acquire())


@pytest.mark.parametrize("without", ["first", "second"])
async def test_lock_can_be_handed_over_without_detection(rt, without, name):
    first = rt.client.lock(name, detect_deadlocks=without != "first")
    second = rt.client.lock(name, detect_deadlocks=without != "second")
    held = await rt.result(first.acquire())

    async def release():
        await rt.wait_for_waiters(name, 1)
        await rt.result(held.release())

    releasing = await rt.spawn(release)
    assert await rt.result(second.acquire())
    await rt.join(releasing)


@pytest.mark.parametrize("api_and_backend", [("threads", "server"), ("asyncio", "server")], indirect=True)
async def test_recursive_decorated_function(rt, name):
    if isinstance(rt.client, redislock.Client):

        @rt.client.locked(name)
        def recurse():
            recurse()

    else:

        @rt.client.locked(name)
        async def recurse():
            await recurse()

    with pytest.raises(redislock.DeadlockError, match="release it first"):
        await rt.result(recurse())


# ---- Who is the same caller


def test_thread_does_not_take_the_lock_of_one_request_for_that_of_another(server, name):
    with redislock.Client(server.url) as client, ThreadPoolExecutor(1) as pool:
        lock = client.lock(name)

        def call_in_new_context(function):
            return pool.submit(contextvars.copy_context().run, function)

        held = call_in_new_context(lock.acquire).result(10)
        second = call_in_new_context(lock.acquire)
        with pytest.raises(TimeoutError):
            second.result(0.2)
        held.release()
        second.result(10).release()


def test_threads_that_serve_several_requests_are_no_deadlock(server, name):
    names = f"{name}-a", f"{name}-b"
    with redislock.Client(server.url) as client, ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as two:

        def acquire(pool, lock_name):
            return pool.submit(contextvars.copy_context().run, client.lock(lock_name).acquire)

        held = [acquire(pool, each).result(10) for pool, each in zip((one, two), names, strict=True)]
        # Each thread waits for the lock that was acquired in the other one, but both can be released.
        waiting = [acquire(two, names[0]), acquire(one, names[1])]
        with pytest.raises(TimeoutError):
            waiting[1].result(0.2)
        for each in held:
            each.release()
        for each in waiting:
            each.result(10).release()


async def test_child_task_is_another_caller(server, name):
    async with redislock.asyncio.Client(server.url) as client:
        held = await client.lock(name).acquire()
        waiting = [asyncio.create_task(client.lock(name).acquire())]  # called by the holder

        async def acquire():
            return await client.lock(name).acquire()

        waiting.append(asyncio.create_task(acquire()))
        await asyncio.sleep(0.1)
        assert not any(each.done() for each in waiting)
        await held.release()
        for each in waiting:
            await (await asyncio.wait_for(each, 10)).release()


async def test_lock_acquired_in_wait_for_is_held_by_the_caller(server, name):
    async with redislock.asyncio.Client(server.url) as client:
        lock = client.lock(name)
        await asyncio.wait_for(lock.acquire(), 5)
        with pytest.raises(redislock.DeadlockError):
            await client.lock(name).acquire()
        await lock.release()


def test_thread_started_while_a_lock_is_held_waits(name, blocking_client):
    held = blocking_client.lock(name).acquire()
    waiting = in_background(lambda: blocking_client.lock(name).acquire())
    with pytest.raises(TimeoutError):
        waiting.result(0.2)
    held.release()
    assert waiting.result(10)


@pytest.mark.parametrize("wrap", [asyncio.shield, asyncio.ensure_future], ids=["shield", "task"])
async def test_no_error_if_another_task_waits_for_the_caller(server, wrap, name):
    async with redislock.asyncio.Client(server.url) as client:
        lock = client.lock(name)
        await lock.acquire()
        waiting = wrap(lock.acquire())
        while not (await client.locks(name))[0].waiting:
            assert not waiting.done()
        await lock.release()
        held = await asyncio.wait_for(waiting, 10)
        await lock.release()
        assert held.remaining == 0.0


def test_thread_can_release_in_another_context(blocking_client, name):
    lock = blocking_client.lock(name)
    contextvars.Context().run(lock.acquire)
    contextvars.Context().run(lock.release)
    assert not lock.locked()
