"""Measure the CPU time of calls with many rows or accounts, at two sizes.

    python -m bench.large_inputs    measure for about half a minute, and print a table

The commands run in this process, so their times do not include the start of Python. No time includes
that of Redis or PostgreSQL.
"""

import contextlib
import io
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import redislock
from redislock import sql
from redislock._base.text import align
from redislock._commands import app
from redislock.demos.bank._plan import read_plan
from redislock.testing import TemporaryPostgres, TemporaryServer

SIZES: Final = (1000, 10_000)
_ROUNDS: Final = 3
_USER: Final = """
[[user]]
name = "user-{}"
start = 1
transfers = [{{ count = 1, amount = 1, to = "shop" }}]
"""


def cpu_seconds(work: Callable[[], object]) -> float:
    """Return the time of the fastest round."""
    times = []
    for _ in range(_ROUNDS):
        start = time.process_time()
        work()
        times.append(time.process_time() - start)
    return min(times)


def run_command(*arguments: str) -> None:
    with contextlib.redirect_stdout(io.StringIO()):
        if code := app(arguments, standalone_mode=False):
            raise RuntimeError(f"{arguments[0]} ended with {code}")


def measure_tables(size: int) -> dict[str, float]:
    with TemporaryServer() as server, redislock.Client(server.url, history_limit=size) as client:
        client.init("ann", 2 * size)
        client.init("bob", size)
        for number in range(size):
            client.withdraw("ann", 1, idempotency_key=f"order-{number}", memo="Bücher, 本")
            client.reserve("bob", 1, f"job-{number}", hold=3600)
        commands = {"history": ("history", "ann", "-n", str(size)), "balance": ("balance", "bob")}
        return {
            " ".join((name, *form)): cpu_seconds(
                lambda: run_command(*command, *form, "--url", server.url)  # noqa: B023 - called at once
            )
            for name, command in commands.items()
            for form in ((), ("--json",))
        }


def measure_reset(database: str, size: int) -> float:
    balances = {f"user-{number}": 1 for number in range(size)}
    with sql.connect(database, timeout=60) as client:
        client.migrate()
        return cpu_seconds(lambda: client.reset(balances))


def measure_plan(folder: str, size: int) -> float:
    path = Path(folder, "plan.toml")
    users = "".join(map(_USER.format, range(size)))
    path.write_text(f'[[user]]\nname = "shop"\nstart = 0\n{users}', encoding="utf-8")
    return cpu_seconds(lambda: read_plan(path))


def measure(database: str, size: int) -> dict[str, float]:
    """Return the seconds of each call."""
    with tempfile.TemporaryDirectory() as folder:
        others = {"SQL reset": measure_reset(database, size), "read_plan": measure_plan(folder, size)}
    return measure_tables(size) | others


def main() -> None:
    with TemporaryPostgres() as postgres:
        results = [measure(postgres.url, size) for size in SIZES]
    rows = [[name, *(f"{1000 * seconds[name]:,.1f}" for seconds in results)] for name in results[0]]
    print(*align([["ms of CPU", *(f"{size:,}" for size in SIZES)], *rows]), sep="\n")


if __name__ == "__main__":
    main()
