"""In the asyncio client, the work of `once` runs in a task of its own and outlives a cancelled caller."""

import asyncio
import itertools
import time

import pytest
from shared.clients.adapters import combine_apis_with

import redislock
import redislock.asyncio

APIS = combine_apis_with("server", "memory")
ASYNCIO = [each for each in APIS if each.values[0][0] in {"asyncio", "uvloop"}]
pytestmark = [
    pytest.mark.all_apis,
    pytest.mark.timeout(20, func_only=True),
    pytest.mark.parametrize("api_and_backend", ASYNCIO, indirect=True),
]


class Work:
    """Work that waits until it may end."""

    def __init__(self, body=None):
        self.started = asyncio.Event()
        self.may_end = asyncio.Event()
        self.calls = itertools.count(1)
        self.ended = False
        self.body = body

    async def __call__(self):
        call = next(self.calls)
        self.started.set()
        try:
            if self.body:
                await self.body()
            await self.may_end.wait()
        finally:
            self.ended = True
        return call


async def cancel(task):
    task.cancel()
    await asyncio.wait([task])


async def cancel_during(work, coroutine):
    """Run a caller that handles its cancellation, and cancel it as soon as the work has started."""
    caller = asyncio.create_task(coroutine)
    await work.started.wait()
    caller.cancel()
    await caller


async def test_work_continues_if_its_caller_is_cancelled(rt, user):
    once, work = rt.client.once(user, ttl=60), Work()
    caller = asyncio.create_task(once.run(work))
    await work.started.wait()
    other = asyncio.create_task(once.run(work))
    await cancel(caller)
    work.may_end.set()
    assert await other == (1, False)


@pytest.mark.parametrize("how", ["run", "decorator"])
async def test_callers_that_give_up_too_early_do_not_repeat_the_work(rt, user, how):
    once, work = rt.client.once(user, ttl=60), Work()

    async def charge():
        return await work()

    async def give_up():
        with pytest.raises(asyncio.CancelledError):
            await charged()
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(charged(), 0.02)

    charged = once(charge) if how == "decorator" else lambda: once.run(charge)
    await cancel_during(work, give_up())
    work.may_end.set()
    assert await charged() == (1 if how == "decorator" else (1, False))


async def test_cancelled_caller_and_work_do_not_hold_the_same_lock(rt, user):
    """Not even if the caller's task continues."""

    lock = rt.client.lock(f"{user}-lock")
    inside = 0

    async def use():
        nonlocal inside
        async with lock:
            inside += 1
            assert inside == 1
            await asyncio.sleep(0.05)
            inside -= 1

    async def use_often():
        for _ in range(3):
            await use()

    async def call():
        with pytest.raises(asyncio.CancelledError):
            await once.run(work)
        await use_often()

    once, work = rt.client.once(user, ttl=60), Work(use_often)
    await cancel_during(work, call())
    work.may_end.set()
    assert await once.run(work) == (1, False)


async def test_work_waits_for_locks_that_its_cancelled_caller_still_holds(rt, user):
    lock, order = rt.client.lock(f"{user}-lock"), []

    async def enter():
        await cancelled.wait()
        async with lock:
            order.append("work")

    async def call():
        async with lock:
            with pytest.raises(asyncio.CancelledError):
                await rt.client.once(user, ttl=60).run(work)
            cancelled.set()
            await rt.wait_for_waiters(lock.name, 1)
            order.append("caller")

    work, cancelled = Work(enter), asyncio.Event()
    work.may_end.set()
    await cancel_during(work, call())
    assert await rt.client.once(user, ttl=60).run(work) == (1, False)
    assert order == ["caller", "work"]


async def test_wait_of_a_cancelled_caller_is_no_deadlock(rt, user):
    """The caller waits for another task, which waits for the work."""

    async def enter():
        async with rt.client.lock(f"{user}-a"):
            work.started.set()
            await work.may_end.wait()

    async def wait_for_work():
        async with rt.client.lock(f"{user}-b"):
            held.set()
            async with rt.client.lock(f"{user}-a"):
                pass

    async def call():
        with pytest.raises(asyncio.CancelledError):
            await rt.client.once(user, ttl=60).run(enter)
        other = asyncio.create_task(wait_for_work())
        await held.wait()
        await asyncio.sleep(0.05)  # until the other task waits
        asyncio.get_running_loop().call_later(0.05, work.may_end.set)
        async with rt.client.lock(f"{user}-b"):
            await other

    work, held = Work(), asyncio.Event()
    await cancel_during(work, call())


@pytest.mark.parametrize("how", ["run", "decorator", "wait_for", "gather", "nested"])
async def test_work_that_would_wait_for_its_caller_gets_an_error(rt, user, how):
    async def acquire():
        with pytest.raises(redislock.DeadlockError):
            await rt.client.lock(f"{user}-lock").acquire()

    async def run_inner():
        await other.run(acquire)

    once, other = rt.client.once(user, ttl=60), rt.client.once(f"{user}-2", ttl=60)
    calls = {
        "run": lambda: once.run(acquire),
        "decorator": once(acquire),
        "wait_for": lambda: asyncio.wait_for(once.run(acquire), 10),
        "gather": lambda: asyncio.gather(once.run(acquire), other.run(acquire)),
        "nested": lambda: once.run(run_inner),
    }
    async with rt.client.lock(f"{user}-lock"):
        await calls[how]()
    assert await once.peek()


async def test_server_finds_a_cycle_through_the_work_and_its_caller(rt, user):
    """The work waits for another task, which waits for the caller."""

    async def wait_for_caller():
        async with second, first:
            pass

    async def acquire():
        await second.acquire(wait=10)

    first, second = rt.client.lock(f"{user}-a"), rt.client.lock(f"{user}-b")
    async with first:
        other = asyncio.create_task(wait_for_caller())
        await rt.wait_for_waiters(first.name, 1)
        with pytest.raises(redislock.DeadlockError):
            await rt.client.once(user, ttl=60).run(acquire)
    await other


async def test_work_and_its_caller_do_not_release_the_locks_of_each_other(rt, user):
    async def release_and_acquire():
        with pytest.raises(redislock.LockError):
            await of_caller.release()
        held.append(await of_work.acquire())

    of_caller, of_work = rt.client.lock(f"{user}-a"), rt.client.lock(f"{user}-b")
    held = [await of_caller.acquire()]
    await rt.client.once(user, ttl=60).run(release_and_acquire)
    with pytest.raises(redislock.LockError):
        await of_work.release()
    for each in held:
        await each.release()  # raises unless it is still held


async def test_works_that_wait_for_each_other_get_a_deadlock_error(rt, user):
    async def outer(inner):
        await both_run.wait()
        return await rt.client.once(f"{user}-{inner}", ttl=60).run(end_at_once)

    both_run = asyncio.Barrier(2)
    works = [rt.client.once(f"{user}-{own}", ttl=60).run(outer, other) for own, other in ("ab", "ba")]
    results = await asyncio.gather(*works, return_exceptions=True)
    assert any(isinstance(each, redislock.DeadlockError) for each in results)


@pytest.mark.timing
async def test_locks_of_the_work_are_renewed_after_its_caller_has_ended(rt, user):
    async def acquire():
        acquired.set_result(await rt.client.lock(f"{user}-lock", lease=0.6).acquire())

    acquired = asyncio.Future()
    work = Work(acquire)
    caller = asyncio.create_task(rt.client.once(user, ttl=60).run(work))
    held = await acquired
    await cancel(caller)
    await asyncio.sleep(0.9)
    assert not held.lost.is_set()
    work.may_end.set()


def test_close_cancels_the_work(client, make_client, user):
    async def body():
        work = Work()
        caller = asyncio.create_task(client.client.once(user, ttl=60).run(work))
        await work.started.wait()
        await client.client.aclose()
        assert work.ended
        with pytest.raises(redislock.ClosedError):
            await caller

    client.loop.run_until_complete(body())
    start = time.monotonic()
    assert make_client().make("once", user, ttl=60).run(end_at_once).ran
    assert time.monotonic() - start < 5


def test_result_is_stored_if_the_client_closes_after_the_work(client, make_client, user):
    closing = []

    async def charge():
        closing.append(asyncio.create_task(client.client.aclose()))  # runs while the result is stored
        return "charged"

    async def body():
        assert await client.client.once(user, ttl=60).run(charge) == ("charged", True)
        await closing[0]

    client.loop.run_until_complete(body())
    assert make_client().make("once", user, ttl=60).peek() == ("charged", False)


async def end_at_once():
    return 5


def test_no_work_starts_while_the_client_closes(client, make_client, user):
    async def body():
        async def clean_up():
            try:
                await asyncio.sleep(100)
            finally:
                with pytest.raises(redislock.ClosedError):
                    await client.client.once(f"{user}-2", ttl=60).run(end_at_once)

        work = Work(clean_up)
        caller = asyncio.create_task(client.client.once(user, ttl=60).run(work))
        await work.started.wait()
        await client.client.aclose()
        with pytest.raises(redislock.ClosedError):
            await caller

    client.loop.run_until_complete(body())
    assert make_client().make("once", f"{user}-2", ttl=60).run(end_at_once).ran


async def test_failure_without_a_caller_is_logged(rt, user, caplog):
    async def fail():
        work.started.set()
        await work.may_end.wait()
        raise ZeroDivisionError

    once, work = rt.client.once(user, ttl=60), Work()
    caller = asyncio.create_task(once.run(fail))
    await work.started.wait()
    await cancel(caller)
    work.may_end.set()
    assert await once.run(end_at_once) == (5, True)
    [record] = caplog.records
    assert record.exc_info[0] is ZeroDivisionError
    assert user in record.getMessage()
    caplog.clear()
    with pytest.raises(ZeroDivisionError):
        await rt.client.once(f"{user}-2", ttl=60).run(fail)
    assert not caplog.records


async def test_max_hold_cancels_the_work_before_another_caller_starts_it(rt, user):
    async def clean_up():
        try:
            await asyncio.sleep(100)
        finally:
            await asyncio.sleep(0.05)

    work = Work(clean_up)
    once = rt.client.once(user, ttl=60, max_hold=0.1)

    async def next_call():
        assert work.ended
        return "next"

    caller = asyncio.create_task(once.run(work))
    await work.started.wait()
    assert await rt.client.once(user, ttl=60).run(next_call) == ("next", True)
    with pytest.raises(TimeoutError, match=r"max_hold=0\.1"):
        await caller


async def test_block_ends_with_its_caller(rt, user):
    async def use():
        async with rt.client.once(user, ttl=60):
            await work()

    work = Work()
    caller = asyncio.create_task(use())
    await work.started.wait()
    waiter = asyncio.create_task(rt.client.once(user, ttl=60).run(end_at_once))
    await asyncio.sleep(0.05)
    await cancel(caller)
    assert await waiter == (5, True)
