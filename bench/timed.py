"""redislock's asyncio client, with the latency of each call."""

import contextlib
import itertools
import random
import statistics
import time
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from bench.job import Job, Sample
from bench.loops import run_asyncio
from bench.work import AMOUNT, user_name
from redislock.asyncio import Client

BALANCE: Final = 10**9
TIMEOUT: Final = 60.0


def run_timed(job: Job) -> Sample:
    """Withdraw from random accounts, and check the balances.

    The options, both optional: `client`, the options of the client; and `keyed`, whether the calls have
    idempotency keys.
    """
    latencies: list[float] = []  # of the successful calls; keeping their results would slow the client down
    attempts = 0
    users = [user_name(index) for index in range(job.accounts)]
    draw = random.Random(1).choice
    keys = itertools.count() if job.options.get("keyed") else itertools.repeat(None)

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
        client = Client(job.url, timeout=TIMEOUT, **job.options.get("client", {}))

        async def withdraw() -> Any:
            nonlocal attempts
            start = time.perf_counter()
            result = await client.withdraw(draw(users), AMOUNT, idempotency_key=next(keys))
            if result:
                latencies.append(time.perf_counter() - start)
            attempts += result.attempts
            return result

        async with client:
            for user in users:
                await client.init(user, BALANCE)
            yield lambda _: withdraw
            left = sum([await client.balance(user) or 0 for user in users])
            if left != BALANCE * len(users) - AMOUNT * len(latencies):
                raise RuntimeError("the balances do not match the successful withdrawals")

    sample = run_asyncio(connect, bool, job)
    mean, percentiles = statistics.fmean(latencies), statistics.quantiles(latencies, n=100)
    figures = {"mean": mean, "p50": percentiles[49], "p99": percentiles[98]}
    return {**sample, **figures, "attempts": attempts / sample["ok"]}
