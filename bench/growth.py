"""Measure the server's CPU time for each call with few and many holders, waiters, reservations and keys.

    python -m bench.growth    measure, and write growth.json and the table in docs/reference/benchmarks.md

Each size has its own server, and the servers take turns. The calls are in `growth_calls.py`.
"""

import asyncio
import contextlib
import itertools
import json
import re
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import redis

import redislock.asyncio
from bench import growth_calls, machine, report
from bench.figures import ROUNDS, SECONDS, tie, two_digits
from bench.growth_calls import HOUR, Scene
from bench.work import BALANCE
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
PAGE: Final = report.TOP / "docs/reference/benchmarks.md"
SIZES: Final = (10, 10_000)
BATCH: Final = 200
OWN_ROW_ABOVE: Final = 2  # a call that grows by a larger factor gets its own row


async def _hold_and_reserve(client: redislock.asyncio.Client, size: int) -> list[Any]:
    """Return holders and reservations, each from its own task. Nothing is renewed during the measurement."""
    lease: Any = {"lease": HOUR, "auto_renew": False}
    await client.init("ann", BALANCE)
    await client.stock("tee").set(BALANCE)

    async def add(number: int) -> object:
        return (
            await client.rw_lock("readers", **lease).read().acquire(),
            await client.semaphore("permits", size, **lease).acquire(),
            await client.reserve("ann", 1, f"open-{number}", hold=HOUR),
        )

    held: list[Any] = [await client.lock("queue", **lease).acquire()]
    for first in range(0, size, BATCH):
        held += await asyncio.gather(*map(add, range(size)[first : first + BATCH]))
    return held


@contextlib.contextmanager
def _open_scene(size: int) -> Iterator[Scene]:
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(TemporaryServer(port=0))
        raw = stack.enter_context(redis.Redis.from_url(server.url))
        runner = stack.enter_context(asyncio.Runner())
        others = redislock.asyncio.Client(server.url, timeout=60)
        stack.callback(lambda: runner.run(others.__aexit__(None, None, None)))
        held = runner.run(_hold_and_reserve(others, size))
        growth_calls.add_waiters(raw, "queue", size)
        client = stack.enter_context(redislock.Client(server.url, timeout=60))
        yield Scene(size, server.pid, client, raw, held)
        if raw.zcard("permits") != size or raw.zcard("readers") != size:
            raise RuntimeError("the number of holders has changed")
        if raw.zcard("{queue}:redislock:queue") < size:
            raise RuntimeError("waiters have left the queue")


def _time_calls(scenes: tuple[Scene, Scene], key: str) -> Iterator[tuple[tuple[str, str, int], float]]:
    """Make each call once in both scenes. Yield its group, name and scene, and the server's seconds."""
    for group, list_calls in growth_calls.GROUPS.items():
        for index, scene in enumerate(scenes):
            for name, call in list_calls(scene, key):
                before = machine.server_seconds(scene.pid)
                result = call()
                yield (group, name, index), machine.server_seconds(scene.pid) - before
                if isinstance(result, redislock.Result | redislock.Reservation) and not result:
                    raise RuntimeError(f"{name} was refused: {result}")


def measure(sizes: tuple[int, int], rounds: int, seconds: float) -> dict[str, Any]:
    """Return the median microseconds of each round, by group, call and size. A round repeats all calls."""
    medians: dict[str, Any] = defaultdict(lambda: defaultdict(lambda: ([], [])))
    numbers = itertools.count()
    with _open_scene(sizes[0]) as small, _open_scene(sizes[1]) as large:
        for _ in range(rounds):
            samples: dict[tuple[str, str, int], list[float]] = defaultdict(list)
            end = time.monotonic() + seconds
            while not samples or time.monotonic() < end:
                for call, used in _time_calls((small, large), f"request-{next(numbers)}"):
                    samples[call].append(used)
            for (group, name, index), values in samples.items():
                medians[group][name][index].append(round(1e6 * statistics.median(values)))
    return medians


def _show(medians: list[float]) -> str:
    return f"{two_digits(statistics.median(medians) / 1000)} ms"


def _grows(few: list[float], many: list[float]) -> bool:
    return not tie(few, many) and statistics.median(many) > OWN_ROW_ABOVE * statistics.median(few)


def render(page: str, result: dict[str, Any]) -> str:
    """Return the page with the table of this result."""
    lines = ["| beside | call | {:,} | {:,} |".format(*result["sizes"]), "| --- | --- | ---: | ---: |"]
    others = []
    for group, calls in result["microseconds"].items():
        for name, (few, many) in calls.items():
            if _grows(few, many):
                lines.append(f"| {group} | {name} | {_show(few)} | {_show(many)} |")
            else:
                others.append((name, many))
    name, many = max(others, key=lambda call: statistics.median(call[1]))
    summary = f"The slowest of the other {len(others)} calls, {name}, takes {_show(many)}."
    conditions = "Commit {commit}: {conditions}. Medians of {rounds} rounds of {seconds:g} s."
    lines += ["", summary, "", conditions.format(**result), ""]
    return re.sub(r"(?s)(?<=<!-- growth -->\n).*(?=<!-- growth end -->)", "\n".join(lines), page)


def main() -> None:
    commit = report.current_commit()
    with TemporaryServer(port=0) as server:
        conditions = f"{server.name.partition(' (')[0]} over TCP; {machine.describe(pins=False)}"
    result = {
        "commit": commit,
        "conditions": conditions,
        "sizes": SIZES,
        "rounds": ROUNDS,
        "seconds": SECONDS,
        "microseconds": measure(SIZES, ROUNDS, SECONDS),
    }
    text = re.sub(r"\[[\d\s,\[\]]+\]", lambda match: " ".join(match[0].split()), json.dumps(result, indent=1))
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    PAGE.write_text(render(PAGE.read_text(encoding="utf-8"), result), encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
