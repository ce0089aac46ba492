"""What the option `recovery` costs, how fast the relay copies, and how long calls wait after a loss."""

from __future__ import annotations

import contextlib
import json
import tempfile
import threading
import time
from typing import TYPE_CHECKING, Any, Final

import redis

from bench import loops
from bench.work import AMOUNT, BALANCE, user_name
from redislock import Client
from redislock import asyncio as redislock_asyncio
from redislock._servers.postgres import isolated_url
from redislock.recovery.relay import Relay
from redislock.recovery.switching import enable
from redislock.testing import TemporaryPostgres

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator

    from bench.job import Job, Sample

STREAM: Final = "redislock:changes"
HASH: Final = f"{STREAM}:recovery"
DAY_MS: Final = 86_400_000
CHUNK: Final = 1000
TIMEOUT: Final = 100.0


@contextlib.contextmanager
def open_relay(url: str, *, postgres: bool = False, recovery: bool = True) -> Iterator[Relay]:
    """Empty the server, and return a relay with an empty database."""
    with redis.Redis.from_url(url) as raw:
        raw.flushall()
    with contextlib.ExitStack() as stack:
        if postgres:
            database = isolated_url(stack.enter_context(TemporaryPostgres(durable=True)))
        else:
            database = f"sqlite:///{stack.enter_context(tempfile.TemporaryDirectory())}/bank.db"
        client = stack.enter_context(Client(url, change_stream=True, timeout=TIMEOUT))
        relay = stack.enter_context(Relay(client, database))
        if recovery:
            enable(relay, new=True)
        yield relay


@contextlib.contextmanager
def _running(relay: Relay) -> Iterator[None]:
    stop = threading.Event()
    thread = threading.Thread(target=relay.run, args=[stop])
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def drain(relay: Relay) -> None:
    if not relay.drain(TIMEOUT):
        raise RuntimeError(f"the relay has not finished: {relay.error}")


def fill(relay: Relay, raw: redis.Redis, accounts: int, results: int) -> None:
    """Put accounts and stored results into the database. Real calls would take longer than the benchmark."""
    with Client(relay.stream.client.url, recovery=True, timeout=TIMEOUT) as client:
        client.init(user_name(0), 1 + AMOUNT)
        client.withdraw(user_name(0), AMOUNT, idempotency_key="order")
        [result] = raw.keys("*order")
        value, expires = raw.get(result).decode(), str(time.time_ns() // 1_000_000 + DAY_MS)
        writes = [["set", client.keys(user_name(number))["balance"], "", "1"] for number in range(accounts)]
    writes += (["set", f"{result.decode()}-{number}", expires, value] for number in range(results))
    for first in range(0, len(writes), CHUNK):
        raw.xadd(STREAM, {"writes": json.dumps(writes[first : first + CHUNK])})
    drain(relay)


def run_wait(job: Job) -> Sample:
    """Return how many seconds a call waits after the server was emptied, or restarted with all its data."""
    with open_relay(job.url) as relay, redis.Redis.from_url(job.url) as raw:
        fill(relay, raw, job.accounts, job.options["results"])
        with _running(relay):
            started = time.perf_counter()
            if job.options["keeps_data"]:  # a restarted server has another `master_replid`
                raw.hset(HASH, "guard", raw.hget(HASH, "guard")[:-40] + b"0" * 40)
            else:
                raw.flushall(asynchronous=True)
            _read_balance(job.url)
            return {"wait": time.perf_counter() - started, "ok": 1}


def run_copy(job: Job) -> Sample:
    """Return how many withdrawals with idempotency keys a relay copies per second, after they were made."""
    with (
        open_relay(job.url, postgres=job.options["postgres"]) as relay,
        Client(job.url, recovery=True, timeout=TIMEOUT) as client,
    ):
        for number in range(job.accounts):
            client.init(user_name(number), BALANCE)
        drain(relay)
        count, end = 0, time.perf_counter() + 2 * job.duration
        while time.perf_counter() < end:
            client.withdraw(user_name(count % job.accounts), AMOUNT, idempotency_key=f"order-{count}")
            count += 1
        started, cpu = time.perf_counter(), time.process_time()
        drain(relay)
        seconds, cpu = time.perf_counter() - started, time.process_time() - cpu
    return {"rate": count / seconds, "cpu": 1e6 * cpu / count, "ok": count}


def _read_balance(url: str) -> None:
    """Read a balance with a new client, which waits until the accounts are complete."""
    with Client(url, recovery=True, timeout=TIMEOUT) as client:
        if client.balance(user_name(0)) != 1:
            raise RuntimeError("the accounts were not restored")


def run_cost(job: Job) -> Sample:
    """Withdraw from one account. A relay runs only if the calls wait for it."""
    options: Any = job.options["client"]

    @contextlib.asynccontextmanager
    async def connect(_: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
        async with redislock_asyncio.Client(job.url, timeout=TIMEOUT, **options) as client:
            await client.init(user_name(0), BALANCE)
            yield lambda _: lambda: client.withdraw(user_name(0), AMOUNT)

    with (
        open_relay(job.url, recovery="recovery" in options) as relay,
        _running(relay) if "acks" in options else contextlib.nullcontext(),
    ):
        return loops.run_asyncio(connect, bool, job)
