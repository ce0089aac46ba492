"""Calls are cancelled at every moment.

No lock or connection may leak, no unfinished call may count as successful, and the client must keep working.
"""

import ast
import asyncio
import time

import pytest
from shared.clients.balance_changes import CHANGES, WITHDRAWALS, change, others_in_ci
from shared.processes import programs
from shared.suite.sampling import sample
from shared.timing.waiting import at_most, wait_until

import redislock.asyncio

pytestmark = pytest.mark.gate

MAX_CONNECTIONS = 2
# No lock expires by itself.
OPTIONS = {
    "history_limit": 1000,
    "max_connections": MAX_CONNECTIONS,
    "lock_lease": 600,
    "lock_wait": 5,
    "max_retries": 100,
}


def in_flight(client):
    return sum(each._core.in_flight for each in client._waiter._loops.values())


async def wait_until_idle(client):
    """Wait until no operation is in flight."""
    for _ in range(1000):
        if in_flight(client) == 0:
            return
        await asyncio.sleep(0.002)
    raise AssertionError(f"{in_flight(client)} operations do not end")


async def check_balance(client, user, results):
    """Compare the results with the balance on the server; return the number of cancelled calls."""
    succeeded = sum(getattr(result, "status", None) == "ok" for result in results)
    cancelled = sum(isinstance(result, asyncio.CancelledError) for result in results)
    assert succeeded + cancelled == len(results), results
    moved = abs(10**6 - await client.balance(user))
    assert succeeded <= moved <= succeeded + cancelled
    assert len(await client.history(user)) == min(moved, 1000)
    return cancelled


async def check_connections_and_lock(client, user):
    """Use all exclusive connections at once, and the lock."""
    with at_most(4):
        results = await asyncio.gather(
            *(client.withdraw_watch(user, 1, max_retries=100) for _ in range(2 * MAX_CONNECTIONS)),
            client.withdraw_lock(user, 1),
        )
    assert {each.status for each in results} == {"ok"}


async def cancel_after(task, steps):
    for _ in range(steps):
        await asyncio.sleep(0)
    task.cancel()
    return (await asyncio.gather(task, return_exceptions=True))[0]


@pytest.fixture(params=["asyncio", "uvloop"])
def run_loop(request):
    """Run a coroutine in a new event loop of either kind."""
    with asyncio.Runner(loop_factory=pytest.importorskip(request.param).new_event_loop) as runner:
        yield runner.run


@pytest.mark.parametrize("keyed", [False, True], ids=["once", "keyed"])
@pytest.mark.parametrize("operation", CHANGES)
def test_cancel_after_every_number_of_loop_steps(operation, keyed, run_loop, server, raw, user):
    async def run():
        async with redislock.asyncio.Client(server.url, **OPTIONS) as client:
            await client.init(user, 10**6)
            results = []
            for steps in range(60):
                for number in range(3):
                    key = f"{steps}-{number}" if keyed else None
                    task = asyncio.ensure_future(change(client, operation, user, key))
                    results.append(await cancel_after(task, steps))
            await wait_until_idle(client)
            assert await check_balance(client, user, results) >= 3
            await asyncio.to_thread(wait_until, lambda: not raw.exists(client.keys(user)["lock"]))
            await check_connections_and_lock(client, user)

    run_loop(run())


@pytest.mark.ci
@pytest.mark.parametrize("operation", CHANGES)
async def test_cancel_at_every_moment_on_a_slow_connection(operation, proxy, server, raw, user):
    client_name = f"cancelled-{operation}"
    async with redislock.asyncio.Client(proxy.url, client_name=client_name, **OPTIONS) as client:
        await client.init(user, 10**6)
        await change(client, operation, user)
        await change(client, operation, user)
        proxy.dribble(0.0003)
        results = []
        for delay_ms in sample(range(0, 40, 2)):
            tasks = [asyncio.ensure_future(change(client, operation, user)) for _ in range(3)]
            await asyncio.sleep(delay_ms * 0.001)
            for task in tasks[: 2 + delay_ms // 2 % 2]:  # two or all three
                task.cancel()
            results += await asyncio.gather(*tasks, return_exceptions=True)
        proxy.dribble(0)
        await wait_until_idle(client)
        assert sum(isinstance(each, asyncio.CancelledError) for each in results) > 10
        succeeded = sum(getattr(each, "status", None) == "ok" for each in results)
        moved = abs(10**6 - await client.balance(user)) - 2  # without the first two calls
        assert succeeded <= moved <= len(results)
        # A lock that is acquired for a cancelled call is released when the reply arrives.
        await asyncio.to_thread(wait_until, lambda: not raw.exists(client.keys(user)["lock"]))
        await check_connections_and_lock(client, user)
        mine = [each for each in raw.client_list() if each["name"] == client_name]
        assert len(mine) <= 1 + MAX_CONNECTIONS


async def test_cancel_while_queueing_for_a_connection(proxy, raw, user):
    async with redislock.asyncio.Client(proxy.url, **OPTIONS) as client:
        await client.init(user, 100)
        await check_connections_and_lock(client, user)
        before = await client.balance(user)
        proxy.hold("reply")
        tasks = [asyncio.ensure_future(client.withdraw_watch(user, 1)) for _ in range(20)]
        await asyncio.sleep(0.02)
        for task in tasks[MAX_CONNECTIONS:][::2]:
            task.cancel()
        await asyncio.sleep(0)
        assert in_flight(client) <= 20
        proxy.release()
        results = await asyncio.gather(*tasks, return_exceptions=True)
        ok = sum(getattr(each, "status", None) == "ok" for each in results)
        cancelled = sum(isinstance(each, asyncio.CancelledError) for each in results)
        assert cancelled == 9  # every other one of the 18 calls that waited for a connection
        assert await client.balance(user) == before - ok
        await check_connections_and_lock(client, user)


async def test_lock_is_released_after_wait_for_times_out_or_coroutine_is_closed(proxy, raw, user):
    async with redislock.asyncio.Client(proxy.url, **OPTIONS) as client:
        await client.init(user, 101)
        await client.withdraw_lua(user, 1)  # so that the server knows the scripts
        await client.withdraw_lock(user, 1)
        proxy.hold("reply")
        for strategy in WITHDRAWALS:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.withdraw(user, 1, strategy=strategy), 0.05)
            # Without a task: closed before it ends, like a garbage-collected coroutine.
            coroutine = client.withdraw(user, 1, strategy=strategy)
            coroutine.send(None)
            await asyncio.sleep(0.02)
            coroutine.close()
        proxy.release()
        await wait_until_idle(client)
        await asyncio.to_thread(wait_until, lambda: not raw.exists(client.keys(user)["lock"]))
        assert await client.balance(user) >= 100 - 1 - 2  # both calls of withdraw_lua may have run
        await check_connections_and_lock(client, user)


GEVENT = """
    import sys, gevent, redislock
    client = redislock.Client(sys.argv[1], max_connections=2, lock_lease=600)
    slow = redislock.Client(sys.argv[2], max_connections=2, lock_lease=600)
    user, operation = sys.argv[3:]
    def call(client):
        if operation == "deposit":
            return client.deposit(user, 1)
        return client.withdraw(user, 1, strategy=operation, wait=5, max_retries=100)
    gevent.sleep(0)
    ok = cancelled = failed = 0
    def count(job):
        global ok, cancelled, failed
        killed = isinstance(job.value, gevent.GreenletExit)
        if killed or isinstance(job.exception, gevent.Timeout): cancelled += 1
        elif job.successful() and job.value.status == "ok": ok += 1
        else: failed += 1; print(job.value, job.exception, file=sys.stderr)
    def timed(client, seconds):
        with gevent.Timeout(seconds): return call(client)
    # Kill greenlets after each number of hub iterations ...
    for steps in range(40):
        jobs = [gevent.spawn(call, client) for _ in range(3)]
        for _ in range(steps): gevent.sleep(0)
        gevent.killall(jobs[:2])
        gevent.joinall(jobs)
        for each in jobs: count(each)
    # ... and let calls time out at each moment on a slow connection.
    for number in range(30):
        jobs = [gevent.spawn(timed, slow, 0.0005 + number * 0.001) for _ in range(2)]
        gevent.joinall(jobs)
        for each in jobs: count(each)
    # A reply to an abandoned call does not wake the greenlet from a later sleep.
    def time_out_then_sleep():
        try:
            with gevent.Timeout(0.002): call(slow)
        except gevent.Timeout: pass
        return gevent.sleep(0.1) is None  # raises an exception if a reply wakes it
    sleepers = [gevent.spawn(time_out_then_sleep) for _ in range(10)]
    gevent.joinall(sleepers)
    assert all(each.value for each in sleepers), [each.exception for each in sleepers]
    waiters = [*client._waiter._hubs.values(), *slow._waiter._hubs.values()]
    with gevent.Timeout(5):
        while sum(each._core.in_flight for each in waiters): gevent.sleep(0.01)
    gevent.sleep(0.01)
    assert not any(each._io.ref for each in waiters)
    with gevent.Timeout(5):
        jobs = [gevent.spawn(client.withdraw_watch, "rich", 1, max_retries=100) for _ in range(6)]
        gevent.joinall(jobs, raise_error=True)
        assert all(each.value for each in jobs)
    print({"ok": ok, "cancelled": cancelled, "failed": failed, "balance": client.balance(user)})
    client.close(); slow.close()
"""


@pytest.mark.parametrize("operation", others_in_ci(CHANGES, "lock"))
def test_killed_greenlets_and_gevent_timeouts(operation, proxy, server, raw, user, blocking_client):
    blocking_client.init(user, 10**6)
    blocking_client.init("rich", 10**6)
    proxy.dribble(0.0003)
    output = programs.run_python(GEVENT, server.url, proxy.url, user, operation)
    counts = ast.literal_eval(output)
    moved = abs(10**6 - counts["balance"])
    assert counts["failed"] == 0
    assert counts["cancelled"] > 10
    # `counts` does not include the 10 calls of time_out_then_sleep.
    assert counts["ok"] <= moved <= counts["ok"] + counts["cancelled"] + 10
    wait_until(lambda: not raw.exists(blocking_client.keys(user)["lock"]))


@pytest.mark.parametrize("debug", [False, True])
def test_task_is_cancelled_when_its_reply_has_arrived(debug, server, user):
    """Two replies arrive together, and the task that gets the first one cancels the other task."""

    async def run():
        async with redislock.asyncio.Client(server.url) as client:
            await client.init(user, 1000)
            for number in range(50):

                async def cancel_other():
                    await client.balance(user)
                    other.cancel("too late")  # noqa: B023
                    other.cancel("again")  # noqa: B023

                for call in (client.withdraw_lua(user, 1), client.lock(f"{user}-{number}").acquire()):
                    first = asyncio.ensure_future(cancel_other())
                    other = asyncio.ensure_future(call)
                    for _ in range(3):  # until both requests are sent
                        await asyncio.sleep(0)
                    time.sleep(0.001)  # noqa: ASYNC251  # blocks the loop until both replies have arrived
                    with pytest.raises(asyncio.CancelledError, match="too late"):
                        await other
                    await first
            await wait_until_idle(client)
            assert 950 <= await client.balance(user) <= 1000
            for number in range(50):
                assert await client.lock(f"{user}-{number}").acquire(wait=4)

    asyncio.run(run(), debug=debug)
