"""The driver of an event loop or gevent hub is not thread-safe, although any thread can close its client."""

import asyncio
import contextlib
import functools
import threading

import pytest
from shared.timing.interleavings import switch_points
from shared.timing.waiting import in_background

import redislock
import redislock.asyncio
from redislock import _core


@pytest.fixture
def drivers(monkeypatch):
    """All new drivers. Each has the set `threads`, with those that have called `fileno` or `close`."""
    made = []

    class Driver:
        def __init__(self, create, *arguments):
            self.real = create(*arguments)
            self.threads = set()
            made.append(self)

        def __getattr__(self, name):
            if name in ("fileno", "close"):
                self.threads.add(threading.current_thread())
            return getattr(self.real, name)

    for name in ("AsyncioDriver", "LoopDriver"):
        monkeypatch.setattr(_core, name, functools.partial(Driver, getattr(_core, name)))
    return made


@pytest.fixture
def new_client(user):
    return lambda: redislock.asyncio.Client(f"memory://{user}", timeout=30)


@pytest.mark.threads
def test_loop_closes_while_another_thread_begins_to_use_the_client(new_client, drivers):
    client = new_client()
    for race in switch_points():
        loop = asyncio.new_event_loop()
        loop.run_until_complete(client.balance("ann"))
        driver = drivers[-1]
        driver.threads.clear()
        race(loop.close, lambda: asyncio.run(client.balance("ann")))
        assert len(driver.threads) == 1
        assert driver.fileno() == -1


@pytest.mark.threads
def test_client_is_closed_during_the_first_call_in_a_loop(new_client, drivers):
    async def use(race, client):
        def connect():
            with contextlib.suppress(redislock.ClosedError):
                client._waiter._waiter_for(asyncio.get_running_loop())

        race(connect, lambda: asyncio.run(client.aclose()))
        await asyncio.sleep(0)
        assert all(each.fileno() == -1 for each in drivers)
        with pytest.raises(redislock.ClosedError):
            await client.balance("ann")

    async def main():
        for race in switch_points():
            await use(race, new_client())

    asyncio.run(main())


@pytest.mark.threads
def test_loop_that_pauses_in_another_thread_closes_its_driver_itself(new_client, drivers):
    """`asyncio.run` stops and starts its loop several times."""
    client = new_client()
    with asyncio.Runner() as runner:
        runner.run(client.balance("ann"))
        in_background(lambda: asyncio.run(client.aclose())).result(60)
        runner.run(asyncio.sleep(0))
        assert drivers[0].threads == {threading.current_thread()}
        assert drivers[0].fileno() == -1


@pytest.mark.threads
def test_driver_of_a_stopped_loop_is_closed_at_once_if_its_thread_has_ended(new_client, drivers):
    client = new_client()
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        thread = threading.Thread(target=loop.run_until_complete, args=[client.balance("ann")])
        thread.start()
        thread.join()
        asyncio.run(client.aclose())
        assert drivers[0].fileno() == -1


def test_hub_closes_its_driver_itself(user, drivers):
    """Not marked `threads`, because ThreadSanitizer does not know the stacks of greenlets."""
    gevent = pytest.importorskip("gevent")

    def use():
        client = redislock.Client(f"memory://{user}", waiter="gevent", timeout=30)
        client.balance("ann")
        in_background(client.close).result(60)
        while drivers[0].fileno() >= 0:
            gevent.sleep(0.001)
        gevent.get_hub().destroy(destroy_loop=True)
        assert drivers[0].threads == {threading.current_thread()}

    in_background(use).result(60)
