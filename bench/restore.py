"""Measure the CPU time that a relay and Redis need to restore an empty server from SQLite.

    python -m bench.restore    measure, and write restore.json; docs/how-to/recovery.md quotes it

The relay and Redis work in turns, so calls wait about as long as the sum of their times.
"""

from __future__ import annotations

import json
import os
import statistics
import time
from pathlib import Path
from typing import Final

import redis

from bench import machine, recovery, report
from bench.figures import ROUNDS, two_digits
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
KEYS: Final = 400_000


def _cpu_seconds(raw: redis.Redis) -> float:
    """Return the CPU time of this process, which includes SQLite, and of the server."""
    server = raw.info("cpu")
    return time.process_time() + float(server["used_cpu_user"] + server["used_cpu_sys"])


def measure(url: str, keys: int) -> list[float]:
    """Return the CPU seconds of each restore. Half of the keys are balances, the others stored results."""
    seconds = []
    with recovery.open_relay(url) as relay, redis.Redis.from_url(url) as raw:
        recovery.fill(relay, raw, accounts=keys // 2, results=keys // 2)
        for _ in range(ROUNDS):
            raw.flushall()
            before = _cpu_seconds(raw)
            recovery.drain(relay)
            seconds.append(_cpu_seconds(raw) - before)
            if raw.dbsize() < keys:
                raise RuntimeError("not all keys were restored")
    return seconds


def main() -> None:
    commit = report.current_commit()
    with TemporaryServer(port=0) as server:
        conditions = f"{server.name.partition(' (')[0]} over TCP, SQLite; {machine.describe()}"
        server_core, client_core = machine.choose_cores()
        machine.pin_server(server.pid, server_core)
        if client_core is not None:
            os.sched_setaffinity(0, {client_core})
        seconds = measure(server.url, KEYS)
        result = {
            "commit": commit,
            "conditions": conditions,
            "keys": KEYS,
            "cpu_seconds": [round(duration, 2) for duration in seconds],
            "cpu_seconds_per_million_keys": two_digits(statistics.median(seconds) * 1_000_000 / KEYS),
        }
    text = json.dumps(result, indent=1)
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
