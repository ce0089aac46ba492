"""Estimate how many more withdrawals a cluster can make with more masters.

    python -m bench.masters    measure for two minutes; write masters.json and the table in benchmarks.md

The busiest master limits a cluster. So this counts withdrawals with idempotency keys per CPU second of that
master, which needs no core for each master. There is no network, and there are no replicas.
"""

import asyncio
import contextlib
import json
import re
import statistics
import time
import uuid
from pathlib import Path
from typing import Any, Final

import redislock.asyncio
from bench import machine, report
from bench.figures import ROUNDS, SECONDS, two_digits
from redislock._tools.servers.cluster import TemporaryCluster

RESULT: Final = Path(__file__).with_suffix(".json")
PAGE: Final = Path(__file__).parents[1] / "docs" / "reference" / "benchmarks.md"
MASTERS: Final = (1, 2, 4, 8)
CALLERS: Final = 1_000
ACCOUNTS: Final = {"1,000 accounts": 1_000, "one account": 1}
BALANCE: Final = 10**12

type Rates = dict[str, dict[str, list[int]]]
"""One rate for each round, by the title in `ACCOUNTS` and the number of masters."""


async def _withdraw_for(client: redislock.asyncio.Client, users: list[str], seconds: float) -> int:
    """Make `CALLERS` withdrawals at a time, at least once. Return their number."""
    count, end = 0, time.monotonic() + seconds
    while count == 0 or time.monotonic() < end:
        payers = (users[caller % len(users)] for caller in range(CALLERS))
        await asyncio.gather(*(client.withdraw(user, 1, idempotency_key=uuid.uuid4().hex) for user in payers))
        count += CALLERS
    return count


async def _measure_round(cluster: TemporaryCluster, accounts: int, seconds: float) -> int:
    """Return the withdrawals per CPU second of the busiest master."""
    users = [f"user-{number}" for number in range(accounts)]
    async with redislock.asyncio.Client(cluster.url, timeout=60) as client:
        await asyncio.gather(*(client.init(user, BALANCE) for user in users))
        warm_up = await _withdraw_for(client, users, 0)
        before = {node.pid: machine.server_seconds(node.pid) for node in cluster.nodes}
        count = await _withdraw_for(client, users, seconds)
        busiest = max(machine.server_seconds(pid) - start for pid, start in before.items())
        balances = await asyncio.gather(*map(client.balance, users))
    if sum(BALANCE - (balance or 0) for balance in balances) != warm_up + count:
        raise RuntimeError("the balances do not match the withdrawals")
    return round(count / busiest)


def measure(masters: tuple[int, ...], rounds: int, seconds: float) -> dict[str, Any]:
    """Return the conditions and the rates. The clusters take turns, because a machine's speed can change."""
    rates: Rates = {title: {str(size): [] for size in masters} for title in ACCOUNTS}
    with contextlib.ExitStack() as stack:
        # On a busy machine, the default timeout would mark nodes as failed.
        config = {"cluster-node-timeout": 15_000}
        clusters = {size: stack.enter_context(TemporaryCluster(size, config=config)) for size in masters}
        server = clusters[masters[0]].nodes[0].name.partition(" (")[0]
        for _ in range(rounds):
            for title, accounts in ACCOUNTS.items():
                for size, cluster in clusters.items():
                    rates[title][str(size)].append(asyncio.run(_measure_round(cluster, accounts, seconds)))
    conditions = f"{server} over TCP; {machine.describe(pins=False)}"
    return {"conditions": conditions, "rounds": rounds, "seconds": seconds, "rates": rates}


def _format_row(title: str, rates: dict[str, list[int]]) -> str:
    one, *others = map(statistics.median, rates.values())
    cells = [f"{two_digits(rate)} ({rate / one:.1f} times)" for rate in others]
    return f"| {title} | {two_digits(one)} | {' | '.join(cells)} |"


def render(page: str, result: dict[str, Any]) -> str:
    """Return the page with the table of this result."""
    sizes = list(next(iter(result["rates"].values())))
    rounds = f"{result['rounds']} rounds of {result['seconds']:g} s"
    lines = [
        "<!-- masters -->",
        f"| masters | {' | '.join(sizes)} |",
        "| --- |" + " ---: |" * len(sizes),
        *(_format_row(title, rates) for title, rates in result["rates"].items()),
        "",
        f"Commit {result['commit']}: {result['conditions']}. Medians of {rounds}.",
        "<!-- masters end -->",
    ]
    return re.sub(r"(?s)<!-- masters -->.*<!-- masters end -->", lambda _: "\n".join(lines), page)


def main() -> None:
    result = {"commit": report.current_commit(), **measure(MASTERS, ROUNDS, SECONDS)}
    RESULT.write_text(f"{json.dumps(result, indent=1)}\n", encoding="utf-8")
    PAGE.write_text(render(PAGE.read_text(encoding="utf-8"), result), encoding="utf-8")
    for title, rates in result["rates"].items():
        print(_format_row(title, rates))


if __name__ == "__main__":
    main()
