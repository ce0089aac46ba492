"""Withdrawals with a change stream, while `redislock relay` copies it into PostgreSQL."""

import contextlib
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Final

import redis

from bench import machine, timed
from bench.job import Job, Sample
from redislock import Client
from redislock._tools.servers.postgres import isolated_url
from redislock.testing import TemporaryPostgres

STREAM: Final = "redislock:changes"


@contextlib.contextmanager
def start_relay(url: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a relay with a new database that writes each commit to disk. Both may use all cores."""
    with contextlib.ExitStack() as stack:
        with machine.on_all_cores():
            database = isolated_url(stack.enter_context(TemporaryPostgres(durable=True)))
            command = [sys.executable, "-m", "redislock", "relay", "--url", url, "--database", database]
            subprocess.run([*command, "--claim-stream"], stdout=subprocess.DEVNULL, check=True)
            relay = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
            stack.callback(relay.kill)
        yield relay


def wait_until_copied(raw: redis.Redis, relay: subprocess.Popen[bytes]) -> None:
    """Wait until the stream is empty. Raise an error if the relay ends or takes too long."""
    if not raw.exists(STREAM):
        raise RuntimeError("the client does not write to the change stream")
    deadline = time.monotonic() + timed.TIMEOUT
    while raw.xlen(STREAM):
        if relay.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError("the relay has not copied the change stream")
        time.sleep(0.01)


def run_with_relay(job: Job) -> Sample:
    """Time each withdrawal while a relay runs, and count the entries that it has not copied at the end."""
    with redis.Redis.from_url(job.url.partition("?")[0]) as raw:
        raw.flushall()  # the previous client has used the same idempotency keys
        with start_relay(job.url) as relay:
            with Client(job.url, timeout=timed.TIMEOUT) as client:
                client.init("first", 1)
            wait_until_copied(raw, relay)  # so the start of the relay is not measured
            sample = {**timed.run_timed(job), "backlog": raw.xlen(STREAM)}
            wait_until_copied(raw, relay)
    return sample
