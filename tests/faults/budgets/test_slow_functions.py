"""No call waits in line behind the function of `change` or `update`.

A slow function here runs until the test ends it, so no result depends on the speed of the machine.
"""

import collections
import contextlib
import functools

import pytest
from shared.clients.runtimes import AsyncioRuntime, run_blocking

pytestmark = [pytest.mark.all_apis, pytest.mark.threads]

both_calls = pytest.mark.parametrize("kind", ["change", "update"])


@pytest.fixture
def proxy(make_proxy, own_server):
    return make_proxy(own_server)


@pytest.fixture
def url(proxy, own_raw):
    """With the default of 8 contenders."""
    own_raw.set("redislock:{hot}:balance", 1000)
    return proxy.url


async def call(rt, kind, work):
    """Call `change` or `update` with a function that awaits `work()`, and then subtracts 1."""

    async def subtract(argument):
        await work()
        return -1 if kind == "change" else (argument or 0) - 1

    def function(argument):  # with `watch`, `change` takes no coroutine function, but awaits a result
        return subtract(argument) if isinstance(rt, AsyncioRuntime) else run_blocking(subtract(argument))

    if kind == "change":
        return await rt.result(rt.client.change("hot", function, max_retries=1000, timeout=60))
    return await rt.result(rt.client.entity("hot").update(function, retries=1000, timeout=60))


async def fail_once(rt, kind, later_work=None):
    """Make a call whose first attempt has a conflict. Its later attempts await `later_work()`."""
    attempts = []

    async def work():
        attempts.append(None)
        if len(attempts) == 1:
            await rt.result(
                rt.client.deposit("hot", 1) if kind == "change" else rt.client.entity("hot").put(0)
            )
        elif later_work:
            await later_work()

    return await call(rt, kind, work)


@contextlib.asynccontextmanager
async def slow_retries(rt, kind, count):
    """Keep the functions of `count` calls running in their second attempts. Afterwards, all must succeed."""
    running, ended = [], []

    async def run_slowly():
        running.append(None)
        await rt.wait_until(lambda: ended, 60)

    tasks = [await rt.spawn(fail_once, rt, kind, run_slowly) for _ in range(count)]
    try:
        await rt.wait_until(lambda: len(running) >= 8)
        yield running
    finally:
        ended.append(None)
    assert all([await rt.join(task) for task in tasks])


async def test_buyers_learn_that_the_units_are_sold_out(rt):
    """No function of a round ends before all remaining buyers are in theirs."""
    await rt.result(rt.client.init("hot", 1))
    first_round, second_round = [], []

    async def buy():
        rounds = iter([(first_round, 20), (second_round, 19)])

        async def wait_for_the_others():
            arrived, buyers = next(rounds)
            arrived.append(None)
            await rt.wait_until(lambda: len(arrived) == buyers)

        return (await call(rt, "change", wait_for_the_others)).status

    assert collections.Counter(await rt.run_concurrently(*[buy] * 20)) == {"ok": 1, "insufficient": 19}


@both_calls
async def test_holder_of_a_mutex_can_retry_while_functions_wait_for_it(rt, name, kind):
    mutex, waiting = rt.client.lock(name, wait=60), []

    async def take_mutex():
        waiting.append(None)
        async with rt.holding(mutex):
            pass

    async with rt.holding(mutex):
        tasks = [await rt.spawn(fail_once, rt, kind, take_mutex) for _ in range(10)]
        await rt.wait_until(lambda: len(waiting) >= 8)
        assert await rt.join(await rt.spawn(fail_once, rt, kind))
    assert all([await rt.join(task) for task in tasks])


@both_calls
async def test_calls_that_fail_once_succeed_while_eight_functions_hang(rt, kind):
    async with slow_retries(rt, kind, 8):
        assert all(await rt.run_concurrently(*[functools.partial(fail_once, rt, kind)] * 3))


@both_calls
async def test_quick_call_overtakes_more_slow_functions_than_contenders(rt, kind):
    async with slow_retries(rt, kind, 20) as running:
        assert await rt.join(await rt.spawn(fail_once, rt, kind))
        await rt.wait_until(lambda: len(running) == 20)


async def test_watch_retries_beside_slow_changes(rt, proxy, own_raw):
    async def withdraw():
        return await rt.result(rt.client.withdraw_watch("hot", 1, timeout=60))

    def count_watches():
        return own_raw.info("commandstats")["cmdstat_watch"]["calls"]

    assert await withdraw()  # opens its connection
    async with slow_retries(rt, "change", 8):
        before = count_watches()
        proxy.hold("reply")
        task = await rt.spawn(withdraw)
        await rt.wait_until(lambda: count_watches() > before)
        own_raw.incr("redislock:{hot}:balance")
        proxy.release()
        result = await rt.join(task)
        assert (result.status, result.attempts) == ("ok", 2)
