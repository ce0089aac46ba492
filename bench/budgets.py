"""Requests of redislock that charge one or more budgets. Each user has its own."""

import contextlib
import itertools
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import redislock.asyncio
from bench.job import Job
from bench.work import AMOUNT, BALANCE

is_ok = bool  # a result is true if its status is ok


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Callable[[], Awaitable[Any]]]]:
    """Return a function that makes calls for tasks, with one shared client.

    A call reserves an amount in each of `job.options["accounts"]` accounts, and confirms less. If this is 0,
    it is `acquire` of a quota. With `job.options["move"]`, it moves an amount from one account to another.
    """
    accounts = job.options["accounts"]
    numbers = itertools.count(time.time_ns())  # no run on this server has used them
    async with redislock.asyncio.Client(job.url, timeout=60) as client:
        for index in range(job.users):
            for part in range(accounts):
                await client.init(f"{index}:{part}", BALANCE)

        def make_call(index: int) -> Callable[[], Awaitable[Any]]:
            if not accounts:
                quota = client.quota(str(index), BALANCE, per="month")
                return lambda: quota.acquire(AMOUNT)
            names = [f"{index}:{part}" for part in range(accounts)]
            if job.options.get("move"):
                return lambda: client.transfer(names[0], names[1], AMOUNT)
            budgets = (names[0], AMOUNT + 1) if accounts == 1 else (dict.fromkeys(names, AMOUNT + 1),)

            async def reserve_and_confirm() -> Any:
                reservation = await client.reserve(*budgets, next(numbers))
                return await reservation.confirm(AMOUNT)

            return reserve_and_confirm

        yield make_call
