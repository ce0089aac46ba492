"""A crowd of asyncio tasks that share one client, and withdraw from one account with a lock or with WATCH.

redislock has its default options. redis-py has the same limits of time, retries and connections, and the same
pauses after a conflict. Its lock has its default pause of 0.1 s. It does less work: it writes no history.
"""

import asyncio
import contextlib
import functools
import statistics
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Final

import redis

import redislock.asyncio
from bench.job import Job, Sample
from bench.loops import Call, run_asyncio
from bench.redis_py import connect_async
from bench.work import AMOUNT, PREFIX, keys_of, user_name
from redislock import _core
from redislock._base.pauses import retry_pause

USER: Final = user_name(0)
BALANCE_KEY: Final = keys_of(USER).balance
TIMEOUT: Final = _core.Options("memory://").timeout
LOCK_WAIT: Final = _core.default_settings()["lock_wait"]
MAX_RETRIES: Final = int(_core.default_settings()["max_retries"])
LEASE: Final = 60.0  # in a crowd, a holder of redis-py's lock can be slower than redislock's lease


def run_crowd(job: Job) -> Sample:
    """Measure the options `library` and `strategy`.

    The latency and the share that gave up count each call until its end, also those of the warm-up. A call
    can last longer than the measured window, which would miss the slowest ones.
    """
    latencies: list[float] = []  # of the successful calls
    calls = unknown = 0

    async def timed(withdraw: Call) -> bool:
        nonlocal calls, unknown
        calls += 1
        start = time.perf_counter()
        try:
            if await withdraw():
                latencies.append(time.perf_counter() - start)
                return True
        except redislock.OutcomeUnknownError:
            unknown += 1
        except TimeoutError, redislock.ConnectionError:
            pass
        return False

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Call]]:
        client, withdraw = _open(job)
        async with client:
            yield lambda _: functools.partial(timed, withdraw)

    sample = run_asyncio(connect, bool, job)
    p99 = statistics.quantiles(latencies, n=100, method="inclusive")[98]
    return {**sample, "p99": p99, "gave_up": 1 - len(latencies) / calls, "unknown": unknown}


def _open(job: Job) -> tuple[Any, Callable[[], Awaitable[object]]]:
    """Return a client, and a function that makes one withdrawal with it."""
    strategy = job.options["strategy"]
    if job.options["library"] == "redislock":
        ours = redislock.asyncio.Client(
            job.url, prefix=PREFIX, timeout=TIMEOUT, lock_wait=LOCK_WAIT, max_retries=MAX_RETRIES
        )
        return ours, functools.partial(ours.withdraw, USER, AMOUNT, strategy=strategy)
    client = connect_async(job)
    return client, functools.partial(_withdraw_lock if strategy == "lock" else _withdraw_watch, client)


async def _withdraw_lock(client: Any) -> bool:
    lock = client.lock(f"{BALANCE_KEY}:lock", timeout=LEASE, blocking_timeout=LOCK_WAIT)
    if not await lock.acquire():
        return False
    try:
        if int(await client.get(BALANCE_KEY)) < AMOUNT:
            return False
        await client.decrby(BALANCE_KEY, AMOUNT)
        return True
    finally:
        await lock.release()


async def _withdraw_watch(client: Any) -> bool:
    deadline = asyncio.get_running_loop().time() + TIMEOUT
    async with client.pipeline() as pipe:
        for failures in range(MAX_RETRIES + 1):
            # This step waits for a connection. A timeout of the later ones would leave the outcome unknown.
            async with asyncio.timeout_at(deadline):
                if failures:
                    await asyncio.sleep(retry_pause(failures - 1))
                await pipe.watch(BALANCE_KEY)
            if int(await pipe.get(BALANCE_KEY)) < AMOUNT:
                return False
            pipe.multi()
            pipe.decrby(BALANCE_KEY, AMOUNT)
            with contextlib.suppress(redis.WatchError):
                await pipe.execute()
                return True
    return False
