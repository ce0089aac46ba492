"""Compares the server's CPU time for the calls of the ledger between two builds of redislock.

    python -m bench.two_builds OLD NEW

OLD and NEW are folders that contain a built package `redislock`, e.g. from `pip install --target`. The builds
take turns, because the speed of a shared machine changes. The result is the median of the ratios.
"""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import redis

import redislock.asyncio
from redislock._servers.redis import TemporaryServer

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

ROUNDS: Final = 10
TASKS: Final = 64
CALLS_PER_TASK: Final = 50


def _server_seconds(raw: redis.Redis) -> float:
    cpu: dict[str, float] = raw.info("cpu")
    return cpu["used_cpu_sys"] + cpu["used_cpu_user"]


async def _measure(raw: redis.Redis, call: Callable[[str], Awaitable[object]]) -> float:
    """Return the server's microseconds for one call. Its argument is a new id."""

    async def work(task: int) -> None:
        for number in range(CALLS_PER_TASK):
            if not await call(f"order-{task}-{number}"):
                raise RuntimeError("a call was refused")

    await call("loads the scripts")
    before = _server_seconds(raw)
    await asyncio.gather(*map(work, range(TASKS)))
    return (_server_seconds(raw) - before) / (TASKS * CALLS_PER_TASK) * 1e6


async def _measure_all(url: str) -> dict[str, float]:
    async with redislock.asyncio.Client(url) as client:
        quota = client.quota("calls", 10**9, per="month")

        async def reserve_and_confirm(name: str) -> object:
            await client.reserve("ann", 3, name)
            return await client.confirm("ann", name)

        calls: dict[str, Callable[[str], Awaitable[object]]] = {
            "withdraw": lambda _: client.withdraw_lua("ann", 1),
            "withdraw with a key": lambda name: client.withdraw_lua("ann", 1, idempotency_key=name),
            "reserve and confirm": reserve_and_confirm,
            "move": lambda _: client.move({"ann": -1, "bob": 1}),
            "acquire": lambda _: quota.acquire(),
        }
        times = {}
        with redis.Redis.from_url(url) as raw:
            for name, call in calls.items():
                raw.flushall()
                for user in ("ann", "bob"):
                    await client.init(user, 10**9)
                times[name] = await _measure(raw, call)
        return times


def _run_build(folder: str, url: str) -> dict[str, float]:
    command = [sys.executable, "-m", "bench.two_builds", url]
    output = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": folder})
    times: dict[str, float] = json.loads(output)
    return times


def compare(old: str, new: str) -> None:
    """Print a line for each call."""
    with TemporaryServer() as server:
        pairs = [(_run_build(old, server.url), _run_build(new, server.url)) for _ in range(ROUNDS)]
    for name in pairs[0][0]:
        before, after = (statistics.median(each[name] for each in side) for side in zip(*pairs, strict=True))
        ratio = statistics.median(second[name] / first[name] for first, second in pairs)
        print(f"{name}: {before:.1f} µs, now {after:.1f} µs, ratio {ratio:.2f}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [old_folder, new_folder]:
            compare(old_folder, new_folder)
        case [server_url] if "://" in server_url:  # in the process of one build
            print(json.dumps(asyncio.run(_measure_all(server_url))))
        case _:
            sys.exit(__doc__)
