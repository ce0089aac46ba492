"""Threads, greenlets and asyncio tasks behind one interface, so that one test body covers all three.

A test body is a coroutine function whose argument is the runtime. In threads and greenlets it blocks
and never suspends.
"""

import asyncio
import contextlib
import threading
import time

from shared.clients.adapters import ADAPTERS


def run_blocking(coroutine):
    """Run a coroutine that blocks instead of suspending."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a test body must not suspend in threads or greenlets")


class SpawnedTask:
    """A function that runs in a thread, greenlet or asyncio task, and later its result."""

    def __init__(self):
        self.value = None
        self.error = None

    async def run(self, function, *args):
        try:
            self.value = await function(*args)
        except BaseException as error:
            self.error = error
            if not isinstance(error, Exception):
                raise

    def result(self):
        if self.error is not None:
            raise self.error
        return self.value


class Runtime:
    """Base class. Timeouts are in seconds."""

    def __init__(self, api, url, **options):
        self.url = url
        self.adapter = ADAPTERS[api](url, **options)
        self.client = self.adapter.client

    async def result(self, returned):
        """Return the result of a client or lock method. With asyncio, `returned` has to be awaited."""
        return returned

    def holding(self, lock):
        """Return an asynchronous context manager that holds the lock."""
        return _AsyncContext(lock)

    def close(self):
        self.adapter.close()

    async def run_concurrently(self, *functions):
        tasks = [await self.spawn(each) for each in functions]
        return [await self.join(each) for each in tasks]

    async def wait_for_waiters(self, name, count, timeout=10.0):
        """Wait until `count` callers wait for a lock."""
        end = time.monotonic() + timeout
        while True:
            locks = await self.result(self.client._run(self.client._locks.list([name])))
            if locks and locks[0]["waiting"] == count:
                return
            assert time.monotonic() < end, locks
            await self.sleep(0.005)

    async def wait_until(self, condition, timeout=10.0):
        end = time.monotonic() + timeout
        while not condition():
            assert time.monotonic() < end, "timeout expired"
            await self.sleep(0.005)


class _AsyncContext:
    """Lets `async with` use a blocking context manager."""

    def __init__(self, context):
        self.context = context

    async def __aenter__(self):
        return self.context.__enter__()

    async def __aexit__(self, *exc):
        return self.context.__exit__(*exc)


class ThreadRuntime(Runtime):
    def run(self, body):
        return run_blocking(body(self))

    async def spawn(self, function, *args):
        task = SpawnedTask()
        task.thread = threading.Thread(target=lambda: run_blocking(task.run(function, *args)), daemon=True)
        task.thread.start()
        return task

    async def join(self, task, timeout=30):
        task.thread.join(timeout)
        assert not task.thread.is_alive(), "still running"
        return task.result()

    async def sleep(self, seconds):
        time.sleep(seconds)  # noqa: ASYNC251  # blocks its thread on purpose


class GeventRuntime(Runtime):
    def run(self, body):
        def job():
            try:
                return run_blocking(body(self)), None
            except BaseException as error:  # noqa: BLE001  # raised again in the test's thread
                return None, error

        value, error = self.adapter.run_in_hub(job)
        if error is not None:
            raise error
        return value

    async def spawn(self, function, *args):
        import gevent

        task = SpawnedTask()

        def work():
            with contextlib.suppress(gevent.GreenletExit):
                run_blocking(task.run(function, *args))

        task.greenlet = gevent.spawn(work)
        gevent.sleep(0)
        return task

    async def join(self, task, timeout=30):
        task.greenlet.join(timeout)
        assert task.greenlet.dead, "still running"
        return task.result()

    async def cancel(self, task, times=1):
        import gevent

        for _ in range(times):
            task.greenlet.kill(block=False)
            gevent.sleep(0)
        task.greenlet.join()

    async def sleep(self, seconds):
        import gevent

        gevent.sleep(seconds)


class AsyncioRuntime(Runtime):
    async def result(self, returned):
        return await returned

    def holding(self, lock):
        return lock

    def run(self, body):
        return self.adapter.loop.run_until_complete(body(self))

    async def spawn(self, function, *args):
        task = SpawnedTask()
        task.asyncio_task = asyncio.ensure_future(task.run(function, *args))
        await asyncio.sleep(0)
        return task

    async def join(self, task, timeout=30):
        done, _ = await asyncio.wait([task.asyncio_task], timeout=timeout)
        assert done, "still running"
        if task.asyncio_task.cancelled():
            raise asyncio.CancelledError
        return task.result()

    async def cancel(self, task, times=1):
        for _ in range(times):
            task.asyncio_task.cancel()
            await asyncio.sleep(0)
        await asyncio.wait([task.asyncio_task])

    async def sleep(self, seconds):
        await asyncio.sleep(seconds)


RUNTIMES = {
    "threads": ThreadRuntime,
    "gevent": GeventRuntime,
    "asyncio": AsyncioRuntime,
    "uvloop": AsyncioRuntime,
}


def make_runtime(api, url, **options):
    return RUNTIMES[api](api, url, **options)
