"""What a relay costs on a cluster: the latency of payments at a fixed rate, and CPU time while it is idle."""

import asyncio
import random
import statistics
import time
import uuid
from collections.abc import Callable

import redis

import redislock.asyncio
from bench import machine
from bench.job import Job, Sample
from bench.relay import STREAM, start_relay
from bench.timed import BALANCE, TIMEOUT
from bench.work import AMOUNT, ConsistencyError, user_name
from redislock._tools.relay.stream import Stream


def run_payments(job: Job) -> Sample:
    """Time withdrawals that write to the change stream. The option `rate` is their number per second."""
    asyncio.run(_open_accounts(job))
    return asyncio.run(_pay(job))


def run_with_relay(job: Job) -> Sample:
    """Time the same withdrawals while a relay runs. Then measure the idle relay and masters."""
    with redislock.Client(_url(job)) as client, start_relay(_url(job)) as relay:
        stream = Stream(client)
        asyncio.run(_open_accounts(job))
        _wait_until_copied(stream)
        latencies = asyncio.run(_pay(job))
        _wait_until_copied(stream)
        return {**latencies, **_measure_idle(job, relay.pid)}


def _url(job: Job) -> str:
    return f"redis+cluster://127.0.0.1:{job.port}?change_stream=yes&timeout={TIMEOUT}"


async def _open_accounts(job: Job) -> None:
    async with redislock.asyncio.Client(_url(job)) as client:
        await asyncio.gather(*(client.init(user_name(index), BALANCE) for index in range(job.accounts)))


async def _pay(job: Job) -> Sample:
    """Start each withdrawal when it is due, even if earlier ones have not ended. Check the balances."""
    rate, users = job.options["rate"], [user_name(index) for index in range(job.accounts)]
    payers = random.Random(1).choices(users, k=round((job.warmup + job.duration) * rate))
    latencies = []

    async def withdraw(user: str, due: float) -> None:
        await client.withdraw(user, AMOUNT, idempotency_key=uuid.uuid4().hex)
        if due >= start + job.warmup:
            latencies.append(time.perf_counter() - due)

    async with redislock.asyncio.Client(_url(job)) as client:
        start = time.perf_counter()
        async with asyncio.TaskGroup() as tasks:
            for number, user in enumerate(payers):
                due = start + number / rate
                await asyncio.sleep(due - time.perf_counter())
                tasks.create_task(withdraw(user, due))
        balances = await asyncio.gather(*map(client.balance, set(payers)))
    if sum(BALANCE - (balance or 0) for balance in balances) != AMOUNT * len(payers):
        raise ConsistencyError("the balances do not match the withdrawals")
    percentiles = statistics.quantiles(latencies, n=100)
    return {"p50": percentiles[49], "p99": percentiles[98]}


def _measure_idle(job: Job, relay_pid: int) -> Sample:
    """Return the shares of a core. Measure whole rounds of the relay, because it pauses between them."""

    def clocks_after_round() -> tuple[float, float, float]:
        report = raw.hgetall(f"{STREAM}:status")  # the relay renews it after each round
        _wait_for_relay(lambda: raw.hgetall(f"{STREAM}:status") != report, pause=0.03)
        return (
            time.perf_counter(),
            machine.server_seconds(relay_pid),
            machine.server_seconds(*job.server_pids),
        )

    with redis.RedisCluster.from_url(job.url) as raw:
        before = clocks_after_round()
        time.sleep(job.duration)
        after = clocks_after_round()
    seconds, relay, masters = (end - start for start, end in zip(before, after, strict=True))
    return {"idle_relay": relay / seconds, "idle_master": masters / seconds / len(job.server_pids)}


def _wait_until_copied(stream: Stream) -> None:
    _wait_for_relay(lambda: not stream.lengths().of_all(), pause=0.3)


def _wait_for_relay(condition: Callable[[], bool], *, pause: float) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError("the relay does not work")
        time.sleep(pause)
