"""The clients of the lock benchmarks. Each user acquires and releases a lock of its own, in a loop.

All locks have `acquire` and `release` without arguments (awaitable with asyncio). If a library offers several
ways, the fastest is used.
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Final

from bench.job import Job

type Call = Callable[[], Any]

LEASE: Final = 30
CONNECTIONS: Final = 64

is_ok = bool  # `acquire` returns whether the lock was acquired


@contextlib.contextmanager
def lock_maker(job: Job) -> Iterator[Callable[[str], Any]]:
    """Return a function that makes locks of a library, with one shared client."""
    library = job.options["library"]
    if library == "redislock":
        import redislock

        with redislock.Client(job.url, timeout=60) as client:
            yield lambda name: client.lock(name, lease=LEASE)
        return
    import redis

    with redis.Redis.from_url(job.url, max_connections=CONNECTIONS) as connection:
        if library == "redis-py":
            yield lambda name: connection.lock(name, timeout=LEASE)
        elif library == "python-redis-lock":
            import redis_lock

            yield lambda name: redis_lock.Lock(connection, name, expire=LEASE)
        else:
            import pottery

            yield lambda name: pottery.Redlock(key=name, masters={connection}, auto_release_time=LEASE)


@contextlib.contextmanager
def blocking(job: Job) -> Iterator[Callable[[int], Call]]:
    """Return a function that makes calls for threads."""

    def make_call(index: int) -> Call:
        lock = make_lock(f"bench:lock:{index}")

        def call() -> Any:
            acquired = lock.acquire()
            lock.release()
            return acquired

        return call

    with lock_maker(job) as make_lock:
        yield make_call


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Call]]:
    """Return a function that makes calls for tasks."""
    from bench import redis_py
    from redislock import asyncio

    def make_call(index: int) -> Call:
        name = f"bench:lock:{index}"
        lock = client.lock(name, lease=LEASE) if is_redislock else client.lock(name, timeout=LEASE)

        async def call() -> Any:
            acquired = await lock.acquire()
            await lock.release()
            return acquired

        return call

    client: Any
    is_redislock = job.options["library"] == "redislock"
    async with asyncio.Client(job.url) if is_redislock else redis_py.connect_async(job) as client:
        yield make_call
