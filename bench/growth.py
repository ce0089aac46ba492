"""Measure the server's CPU time for each call with few and many holders, waiters, reservations and keys.

    python -m bench.growth    measure, and write growth.json and the table in docs/explanation/scaling.md

Each size has its own server, and the servers take turns. The calls are in `growth_calls.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import statistics
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import redis

import redislock.asyncio
from bench import growth_calls, machine, recovery, report
from bench.growth_calls import HOUR, Scene
from bench.work import BALANCE
from redislock.testing import TemporaryServer

if TYPE_CHECKING:
    from collections.abc import Iterator

RESULT: Final = Path(__file__).with_suffix(".json")
PAGE: Final = report.TOP / "docs/explanation/scaling.md"
SIZES: Final = (10, 10_000)
ROUNDS: Final = 9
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
        server, restored = (stack.enter_context(TemporaryServer(port=0)) for _ in range(2))
        raw = stack.enter_context(redis.Redis.from_url(server.url))
        runner = stack.enter_context(asyncio.Runner())
        others = redislock.asyncio.Client(server.url, timeout=60)
        stack.callback(lambda: runner.run(others.__aexit__(None, None, None)))
        held = runner.run(_hold_and_reserve(others, size))
        growth_calls.add_waiters(raw, "queue", size)
        client = stack.enter_context(redislock.Client(server.url, timeout=60))
        relay = stack.enter_context(recovery.open_relay(restored.url))
        yield Scene(size, (server.pid, restored.pid), client, raw, relay, held)
        if raw.zcard("permits") != size or raw.zcard("readers") != size:
            raise RuntimeError("the number of holders has changed")
        if raw.zcard("{queue}:redislock:queue") < size:
            raise RuntimeError("waiters have left the queue")


def measure(sizes: tuple[int, int], rounds: int) -> dict[str, dict[str, list[int]]]:
    """Return the median microseconds for both sizes, by group and call."""
    samples: Any = defaultdict(lambda: defaultdict(lambda: ([], [])))
    with _open_scene(sizes[0]) as small, _open_scene(sizes[1]) as large:
        for number in range(rounds):
            for group, list_calls in growth_calls.GROUPS.items():
                for index, scene in enumerate((small, large)):
                    for name, call in list_calls(scene, f"round-{number}"):
                        before = machine.server_seconds(*scene.pids)
                        result = call()
                        samples[group][name][index].append(machine.server_seconds(*scene.pids) - before)
                        if isinstance(result, redislock.Result | redislock.Reservation) and not result:
                            raise RuntimeError(f"{name} was refused: {result}")
    return {
        group: {name: [round(1e6 * statistics.median(each)) for each in both] for name, both in calls.items()}
        for group, calls in samples.items()
    }


def _span(microseconds: tuple[int, ...]) -> str:
    ends = (f"{each / 1000:.2f}" for each in (min(microseconds), max(microseconds)))
    return " to ".join(dict.fromkeys(ends)) + " ms"


def render(page: str, result: dict[str, Any]) -> str:
    """Return the page with the table of this result. The calls of a group that do not grow share a row."""
    lines = ["| beside | calls | {:,} | {:,} |".format(*result["sizes"]), "| --- | --- | ---: | ---: |"]
    for group, calls in result["microseconds"].items():
        growing = [name for name, (few, many) in calls.items() if many > OWN_ROW_ABOVE * few]
        constant = [name for name in calls if name not in growing]
        for names in filter(None, [constant, *([name] for name in growing)]):
            few, many = map(_span, zip(*(calls[name] for name in names), strict=True))
            mark = "" if names is constant else "**"
            lines.append(f"| {group} | {', '.join(names)} | {few} | {mark}{many}{mark} |")
    lines += ["", "Commit {commit}: {conditions}. Medians of {rounds} calls.".format(**result), ""]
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
        "microseconds": measure(SIZES, ROUNDS),
    }
    text = re.sub(r"\[\s+(\d+),\s+(\d+)\s+\]", r"[\1, \2]", json.dumps(result, indent=1))
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    PAGE.write_text(render(PAGE.read_text(encoding="utf-8"), result), encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
