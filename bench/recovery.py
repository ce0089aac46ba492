"""What the option `recovery` costs the server and the caller, and how fast the relay copies."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import subprocess
import sys
import tempfile
import time
from typing import TYPE_CHECKING, Final

import redis

from bench import machine, server_cost, timed
from bench.work import AMOUNT, BALANCE, ConsistencyError, user_name
from redislock import Client
from redislock._recovery.relay import Relay
from redislock._recovery.switching import enable
from redislock._servers.postgres import isolated_url
from redislock.testing import TemporaryPostgres

if TYPE_CHECKING:
    from collections.abc import Iterator

    from bench.job import Job, Sample

STREAM: Final = "redislock:changes"
DAY_MS: Final = 86_400_000
CHUNK: Final = 1000
TIMEOUT: Final = 100.0


@contextlib.contextmanager
def _open_database(*, postgres: bool) -> Iterator[str]:
    """Return the URL of an empty database that writes each commit to disk."""
    if postgres:
        with TemporaryPostgres(durable=True) as server:
            yield isolated_url(server)
    else:
        with tempfile.TemporaryDirectory() as folder:
            yield f"sqlite:///{folder}/bank.db"


@contextlib.contextmanager
def _switch_on(url: str, database: str) -> Iterator[Relay]:
    """Empty the server, switch recovery on, and return a relay."""
    with redis.Redis.from_url(url) as raw:
        raw.flushall()
    with Client(url, change_stream=True, timeout=TIMEOUT) as client, Relay(client, database) as relay:
        enable(relay, new=True)
        yield relay


@contextlib.contextmanager
def open_relay(url: str, *, postgres: bool = False) -> Iterator[Relay]:
    """Empty the server, and return a relay with an empty database."""
    with _open_database(postgres=postgres) as database, _switch_on(url, database) as relay:
        yield relay


@contextlib.contextmanager
def _run_relay(url: str) -> Iterator[None]:
    """Run `redislock relay` with a new PostgreSQL. Return when it works."""
    with _open_database(postgres=True) as database, _switch_on(url, database):
        command = [sys.executable, "-m", "redislock", "relay", "--url", url, "--database", database]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                with Client(url, recovery=True, timeout=TIMEOUT) as client:
                    client.init(user_name(0), BALANCE, acks="database")
                yield
            finally:
                process.kill()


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


def run_copy(job: Job) -> Sample:
    """Return how many withdrawals with idempotency keys a relay copies per second, after they were made."""
    with (
        open_relay(job.url, postgres=job.options["postgres"]) as relay,
        Client(job.url, recovery=True, timeout=TIMEOUT) as client,
    ):
        for number in range(job.accounts):
            client.init(user_name(number), BALANCE)
        drain(relay)
        count, seconds, cpu = 0, 0.0, 0.0
        while seconds < job.duration:
            end = time.perf_counter() + job.duration / 2
            while time.perf_counter() < end:
                client.withdraw(user_name(count % job.accounts), AMOUNT, idempotency_key=f"order-{count}")
                count += 1
            started, cpu_before = time.perf_counter(), time.process_time()
            drain(relay)
            seconds += time.perf_counter() - started
            cpu += time.process_time() - cpu_before
    return {"rate": count / seconds, "cpu": 1e6 * cpu / count, "ok": count}


def run_cost(job: Job) -> Sample:
    """Withdraw in batches with recovery, and check the balance. No relay reads the stream meanwhile."""
    options = {"strategy": "lua", "client": {"recovery": True}, "keyed": False}
    with open_relay(job.url), Client(job.url, recovery=True, timeout=TIMEOUT) as client:
        client.init(server_cost.USER, BALANCE)
        sample = server_cost.run_client(dataclasses.replace(job, options=options))
        if client.balance(server_cost.USER) != BALANCE - sample["ok"] * AMOUNT:
            raise ConsistencyError("the balance does not match the successful withdrawals")
    return sample


def run_with_relay(job: Job) -> Sample:
    """Time each withdrawal while a relay runs, and count the entries that it has not copied at the end."""
    with contextlib.ExitStack() as stack:
        with machine.on_all_cores():
            stack.enter_context(_run_relay(job.url))
        sample = timed.run_timed(job)
        with redis.Redis.from_url(job.url) as raw:
            return {**sample, "backlog": raw.xlen(STREAM)}
