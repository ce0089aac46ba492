"""What a request costs the server: redislock, beside short scripts.

All of them send 64 requests together and wait for all replies, so the server needs equally many system calls.
"""

import asyncio
import contextlib
import dataclasses
import functools
import itertools
import time
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import redis

import redislock.asyncio
from bench import budgets, loops
from bench.job import Job, Sample
from bench.work import AMOUNT, BALANCE, HISTORY, PREFIX, ConsistencyError, keys_of, user_name

BATCH: Final = 64
USER: Final = user_name(0)
# It writes the same history entry as redislock: amount, balance, time and action.
# KEYS: the balance and the history. ARGV: the amount.
WITHDRAW: Final = f"""
if tonumber(redis.call('GET', KEYS[1])) < tonumber(ARGV[1]) then return 'insufficient' end
local balance = redis.call('DECRBY', KEYS[1], ARGV[1])
local now = redis.call('TIME')
redis.call('LPUSH', KEYS[2], string.format('-%s %d %s%03d lua', ARGV[1], balance, now[1], now[2] / 1000))
redis.call('LTRIM', KEYS[2], 0, {HISTORY - 1})
return balance
"""
# What somebody would write by hand. KEYS: the balance, the open reservations, the state of this request,
# and the history. ARGV: the amount, and the request's id.
RESERVE: Final = """
if redis.call('EXISTS', KEYS[3]) == 1 then return 'replayed' end
if tonumber(redis.call('GET', KEYS[1])) < tonumber(ARGV[1]) then return 'insufficient' end
redis.call('DECRBY', KEYS[1], ARGV[1])
redis.call('ZADD', KEYS[2], redis.call('TIME')[1] + 60, ARGV[2])
redis.call('SET', KEYS[3], ARGV[1], 'EX', 86400)
return 'ok'
"""
CONFIRM: Final = f"""
if redis.call('ZREM', KEYS[2], ARGV[2]) == 0 then return 'missing' end
local balance = redis.call('INCRBY', KEYS[1], redis.call('GET', KEYS[3]) - ARGV[1])
local now = redis.call('TIME')
local entry = string.format('-%s %d %s%03d confirm %s', ARGV[1], balance, now[1], now[2] / 1000, ARGV[2])
redis.call('LPUSH', KEYS[4], entry)
redis.call('LTRIM', KEYS[4], 0, {HISTORY - 1})
redis.call('SET', KEYS[3], 'confirmed', 'EX', 86400)
return 'ok'
"""


def run_withdrawals(job: Job) -> Sample:
    """Withdraw in batches with the short script."""
    keys = keys_of(USER)
    with redis.Redis.from_url(job.url) as client:
        script = client.script_load(WITHDRAW)

        def send_batch() -> list[Any]:
            with client.pipeline(transaction=False) as pipeline:
                for _ in range(BATCH):
                    pipeline.evalsha(script, 2, keys.balance, keys.history, AMOUNT)
                return pipeline.execute()

        return _per_request(loops.run_sync(lambda _: send_batch, bool, job))


def run_reservations(job: Job) -> Sample:
    """Reserve and confirm with the short scripts, with the same amounts and batches as `run_budgets`."""
    numbers = itertools.count(time.time_ns())  # no run on this server has used them
    with redis.Redis.from_url(job.url) as client:
        client.mset({f"short:{index}": BALANCE for index in range(BATCH)})
        steps = [(client.script_load(RESERVE), AMOUNT + 1), (client.script_load(CONFIRM), AMOUNT)]

        def send_batch() -> bool:
            requests = list(itertools.islice(numbers, BATCH))
            for script, amount in steps:
                with client.pipeline(transaction=False) as pipeline:
                    for index, request in enumerate(requests):
                        keys = [f"short:{index}{end}" for end in ("", ":open", f":{request}", ":history")]
                        pipeline.evalsha(script, len(keys), *keys, amount, request)
                    if set(pipeline.execute()) != {b"ok"}:
                        raise ConsistencyError("a short script has refused a request")
            return True

        return _per_request(loops.run_sync(lambda _: send_batch, bool, job))


def run_client(job: Job) -> Sample:
    """Withdraw in batches with redislock."""
    numbers = itertools.count(1)

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
        options = {"history_limit": HISTORY, **job.options["client"]}
        async with redislock.asyncio.Client(job.url, prefix=PREFIX, timeout=60, **options) as client:
            withdraw = functools.partial(client.withdraw, USER, AMOUNT)

            async def send_batch() -> bool:
                keys = itertools.islice(numbers, BATCH) if job.options["keyed"] else [None] * BATCH
                calls = (withdraw(idempotency_key=key and f"request-{key}") for key in keys)
                return all(await asyncio.gather(*calls))

            yield lambda _: send_batch

    return _per_request(loops.run_asyncio(connect, bool, job))


def run_orders(job: Job) -> Sample:
    """Order one unit of an item in batches with redislock. `job.options` has `limit`."""
    numbers = itertools.count(1)
    buyer = {"user": USER, "limit": BALANCE} if job.options["limit"] else {}
    with redis.Redis.from_url(job.url) as server:
        server.flushall()

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
        async with redislock.asyncio.Client(job.url, prefix=PREFIX, timeout=60) as client:
            stock = client.stock("item")
            await stock.set(BALANCE)
            order: Callable[..., Any] = functools.partial(stock.order, 1)

            async def send_batch() -> bool:
                calls = (order(f"request-{number}", **buyer) for number in itertools.islice(numbers, BATCH))
                if not all(await asyncio.gather(*calls)):
                    raise ConsistencyError("an order was refused")
                return True

            yield lambda _: send_batch

    return _per_request(loops.run_asyncio(connect, bool, job))


def run_budgets(job: Job) -> Sample:
    """Make the calls of `budgets.py` in batches. Each call of a batch has its own budgets."""

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
        async with budgets.cooperative(dataclasses.replace(job, users=BATCH)) as make_call:
            calls = [make_call(index) for index in range(BATCH)]

            async def send_batch() -> bool:
                return all(await asyncio.gather(*(call() for call in calls)))

            yield lambda _: send_batch

    return _per_request(loops.run_asyncio(connect, bool, job))


def _per_request(batches: Sample) -> Sample:
    cost = batches["server_cpu"] / BATCH
    return {"ok": batches["ok"] * BATCH, "server_cpu": cost}
