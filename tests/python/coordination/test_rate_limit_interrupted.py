"""Callers that stop waiting for a rate limit: others get their start times, and the limit still holds."""

import asyncio
import random
import re
import signal
import threading

import pytest
import redis
from shared.clients.adapters import call
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio

HOUR = 3600  # no start time comes during a test


class InterruptedWaitError(Exception):
    """Raised by a signal handler."""


async def run_in_task(seconds, method, *args):
    try:
        return await asyncio.wait_for(method(*args), seconds)
    except TimeoutError:
        return None


def run_in_greenlet(seconds, method, *args):
    import gevent

    with gevent.Timeout(seconds, False):
        return method(*args)


def run_in_main_thread(seconds, method, *args):
    waiting, ended = False, threading.Event()

    def interrupt(*_):
        ended.set()
        if waiting:
            raise InterruptedWaitError

    previous = signal.signal(signal.SIGUSR1, interrupt)
    timer = threading.Timer(seconds, signal.raise_signal, [signal.SIGUSR1])
    try:
        timer.start()
        waiting = True
        try:
            return None if ended.is_set() else method(*args)  # a short time can end before `start` returns
        finally:
            waiting = False  # the signal can arrive before this line
    except InterruptedWaitError:
        return None
    finally:
        timer.cancel()
        timer.join()
        signal.signal(signal.SIGUSR1, previous)


def run_for(client, seconds, method, *args):
    """Call a method, and interrupt it after some seconds in the way of the client's API. Then return None."""
    if isinstance(client.client, redislock.asyncio.Client):
        return client.run(call(run_in_task, seconds, method, *args))
    if type(client).__name__ == "GeventAdapter":
        return client.run(call(run_in_greenlet, seconds, method, *args))
    return run_in_main_thread(seconds, method, *args)


def enter(limit):
    """Return a function that uses the limit as a context manager."""

    def in_block():
        with limit:
            return True

    async def in_async_block():
        async with limit:
            return True

    return in_async_block if isinstance(limit, redislock.asyncio.RateLimit) else in_block


def decorate(limit):
    """Return a function that the limit delays."""

    def function():
        return True

    async def async_function():
        return True

    return limit(async_function if isinstance(limit, redislock.asyncio.RateLimit) else function)


async def start_waiting(limit):
    """Return a task that waits for the limit, as soon as the server has counted its call."""
    before = (await limit.peek()).reset_after
    task = asyncio.create_task(limit.wait())
    while (await limit.peek()).reset_after <= before:
        assert not task.done()
    return task


async def cancel(*tasks):
    for each in tasks:
        each.cancel()
    await asyncio.wait(tasks)


STYLES = pytest.mark.parametrize(
    "style", [lambda limit: limit.wait, enter, decorate], ids=["wait", "with", "decorator"]
)


@pytest.mark.all_apis
@STYLES
def test_cancelled_waits_do_not_delay_later_callers(client, user, style):
    limit = client.make("rate_limit", user, 3, HOUR)
    for _ in range(3):
        assert limit.acquire()
    for _ in range(4):
        assert run_for(client, 0.02, style(limit.wrapped)) is None
    wait_until(lambda: limit.peek().retry_after <= HOUR / 3)
    assert limit.peek().reset_after <= HOUR


@pytest.mark.all_apis
def test_interval_with_a_fraction(client, user):
    limit = client.make("rate_limit", user, 7, HOUR, burst=0)
    assert limit.acquire()
    for _ in range(2):
        assert run_for(client, 0.02, limit.wrapped.wait) is None
        wait_until(lambda: limit.peek().retry_after <= HOUR / 7)


async def test_callers_that_give_up_before_the_reply(own_server, user):
    """A server that stops for a moment must not count the calls of all that have given up meanwhile."""

    async with redislock.asyncio.Client(own_server.url) as client:
        limit = client.rate_limit(user, 1, HOUR)
        assert await limit.acquire()
        with redis.Redis(port=own_server.port) as admin:
            admin.execute_command("CLIENT", "PAUSE", 200, "WRITE")
        results = await asyncio.gather(*(run_in_task(0.1, limit.wait) for _ in range(20)))
        assert not any(results)
        async with asyncio.timeout(30):
            while (await limit.peek()).retry_after > HOUR:  # noqa: ASYNC110 - the server decides
                await asyncio.sleep(0.01)


@pytest.mark.parametrize("new_rate", [1, 5])
async def test_cancelled_waits_do_not_delay_callers_with_a_new_limit(server, user, new_rate):
    async with redislock.asyncio.Client(server.url) as client:
        old = client.rate_limit(user, 3, HOUR)
        new = client.rate_limit(user, new_rate, HOUR)
        for _ in range(3):
            assert await old.acquire()
        waiting = [await start_waiting(old) for _ in range(20)]
        await cancel(*waiting, await start_waiting(new))
        for limit in (old, new):
            assert (await limit.peek()).retry_after <= HOUR / limit.rate


@STYLES
def test_wait_that_would_be_too_long_raises_at_once(client, user, style):
    limit = client.client.rate_limit(user, 1, HOUR, wait=5)
    assert client.run(call(style(limit)))
    if style is not STYLES.args[1][0]:  # `wait` has an argument of its own
        for _ in range(3):
            with pytest.raises(redislock.TimeoutError, match=r"allowed in 3[56]\d\d\b.* wait=5 s"):
                client.run(call(style(limit)))
    assert client.make("rate_limit", user, 1, HOUR).peek().retry_after <= HOUR, "nothing was counted"


@pytest.mark.parametrize("backend", ["server", "memory", "cluster"])
async def test_next_callers_get_the_start_times_of_cancelled_ones(request, user, backend):
    async def run(client):
        limit = client.rate_limit(user, 1, HOUR, burst=1)
        core = client._coordination

        async def count(cost=1):
            """Count a call, and return after how many hours it may start."""
            reply = await client._run(core.rate_check(user, limit._limit, cost, None))
            return round(reply[4] / 1e6 / HOUR)

        assert [await count(), await count()] == [0, 0]
        waiting = [await start_waiting(limit) for _ in range(5)]
        for index in (0, 2, 1):
            await cancel(waiting[index])
        assert (await limit.peek()).remaining == 0  # the free start times are in the future
        # The last two callers still start after 4 and 5 hours.
        assert [await count(2), await count(2), await count(), await count()] == [2, 7, 3, 8]
        await cancel(*waiting)
        assert [await count(), await count(), await count()] == [4, 5, 9]

    url = "memory://" if backend == "memory" else request.getfixturevalue(backend).url
    async with redislock.asyncio.Client(url) as client:
        await run(client)


@pytest.mark.parametrize("backend", ["server", "memory"])
async def test_start_times_can_be_given_back_together_if_the_interval_is_a_fraction(request, user, backend):
    url = "memory://" if backend == "memory" else request.getfixturevalue(backend).url
    async with redislock.asyncio.Client(url) as client:
        limit = client.rate_limit(user, 3, 10 * HOUR + 1)  # one call per 12,000,333,333 1/3 microseconds
        for _ in range(3):
            assert await limit.acquire()
        for each in [await start_waiting(limit) for _ in range(3)]:
            await cancel(each)  # the last one gives back all three
        assert not await limit.acquire()
        assert (await limit.peek()).reset_after <= limit.per


@pytest.mark.parametrize("ending", ["client", "event loop"])
def test_closing_gives_the_start_times_back(server, user, ending, blocking_client):
    async def main():
        blocking_client = redislock.asyncio.Client(server.url)
        limit = blocking_client.rate_limit(user, 1, HOUR)
        assert await limit.acquire()
        waiting = [await start_waiting(limit) for _ in range(20)]
        if ending == "client":
            await blocking_client.aclose()
            results = await asyncio.gather(*waiting, return_exceptions=True)
            assert {type(each) for each in results} == {redislock.ClosedError}

    asyncio.run(main())
    limit = blocking_client.rate_limit(user, 1, HOUR)
    wait_until(lambda: limit.peek().reset_after <= HOUR)


# ---- Random interruptions

RATE = 500  # calls per second


class Calls:
    """Makes random calls, and remembers the start times of those that were not interrupted.

    The start times are in the replies. A busy machine could delay the callers themselves.
    """

    def __init__(self, client, key, burst):
        self.run = client._run
        self.core = client._coordination
        self.key = key
        self.limit = client.rate_limit(key, RATE, 1, burst=burst)._limit
        self.random = random.Random(burst)
        self.started = []

    def make(self):
        """Return a cost, a time after which to interrupt the call, and the operation."""
        cost = self.random.randint(1, self.limit.burst + 1)
        seconds = self.random.choice([0.001, 0.01, 0.05, 60])
        return cost, seconds, self.core.rate_acquire(self.key, self.limit, cost, None)

    def add(self, cost, reply):
        if reply is not None:
            self.started.append((reply[5] + reply[4], cost))

    async def make_in_task(self):
        async def run(operation):
            return await self.run(operation)

        for _ in range(10):
            cost, seconds, operation = self.make()
            self.add(cost, await run_in_task(seconds, run, operation))

    def make_in_greenlet(self):
        for _ in range(10):
            cost, seconds, operation = self.make()
            self.add(cost, run_in_greenlet(seconds, self.run, operation))

    def make_in_thread(self):
        for _ in range(10):
            cost, _, operation = self.make()
            self.add(cost, self.run(operation))

    def make_in_main_thread(self):
        """Interrupt calls of the main thread, while other threads make calls, too."""
        threads = [threading.Thread(target=self.make_in_thread) for _ in range(8)]
        for each in threads:
            each.start()
        while any(each.is_alive() for each in threads):
            cost, seconds, operation = self.make()
            self.add(cost, run_in_main_thread(seconds, self.run, operation))
        for each in threads:
            each.join()


@pytest.mark.ci
@pytest.mark.all_apis
@pytest.mark.parametrize("burst", [0, 1, 7])
def test_limit_holds_if_callers_are_interrupted(client, user, burst):
    calls = Calls(client.client, user, burst)
    if isinstance(client.client, redislock.asyncio.Client):
        client.run_concurrently([[call(calls.make_in_task)] for _ in range(30)])
    elif type(client).__name__ == "GeventAdapter":
        client.run_concurrently([[call(calls.make_in_greenlet)] for _ in range(30)])
    else:
        calls.make_in_main_thread()
    started = sorted(calls.started)
    assert len(started) > 50
    for first, (begin, _) in enumerate(started):
        used = 0
        for end, cost in started[first:]:
            used += cost
            # The documented limit, and one microsecond more, because start times are rounded.
            assert used <= burst + 1 + RATE * (end - begin + 1) / 1e6


def test_new_limit_gets_new_ids_after_the_clock_was_set_back(server, raw, user):
    """A caller gives its numbers back to all limits that know its id. So no id may be used twice."""
    key, future = f"{{{user}}}:redislock:rate", 4 * 10**15  # ids are times in microseconds

    async def main():
        async with redislock.asyncio.Client(server.url) as client:
            old = client.rate_limit(user, 1, HOUR)
            assert await old.acquire()
            waiting = await start_waiting(old)
            raw.set(key, re.sub(r";\d+;", f";{future};", raw.get(key), count=1), keepttl=True)
            other = await start_waiting(client.rate_limit(user, 2, HOUR))
            state = raw.get(key)
            await cancel(waiting, other)
            return state

    ids = [
        (int(own), int(previous)) for own, previous in re.findall(r"\d;(\d+);(\d+);\d+", asyncio.run(main()))
    ]
    assert sorted(ids) == [(future + 1, future), (future + 2, future)]
