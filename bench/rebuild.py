"""Measure the memory and time of `redislock rebuild`, with more and more rows before its time.

    python -m bench.rebuild    measure for about a minute, and write rebuild.json

Each row is a deposit with its own idempotency key. The command prints the plan in a process of its own.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from bench import machine, report
from redislock._relay.database import Database
from redislock._relay.schema import account_changes
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
ACCOUNTS: Final = 1000
ROWS: Final = (100_000, 300_000, 1_000_000)
_FILL: Final = """
WITH RECURSIVE numbers(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM numbers LIMIT :rows)
INSERT OR IGNORE INTO redislock_account_changes
  (stream, entry_id, digest, n, at, kind, account, action, amount, balance, request)
SELECT 'redislock:changes', printf('%016d-%016d', i, 0), printf('%040d', i), 0, i, 'account',
  'user-' || (i % :accounts), 'deposit', 1, i / :accounts + 1, 'payment-' || i
FROM numbers
"""


def measure(url: str, database: str, rows: int) -> dict[str, float]:
    """Extend a table on SQLite to so many rows. Return the command's largest resident size, and its time."""
    with (
        contextlib.closing(Database(database, 30, account_changes)) as table,
        table.transaction() as connection,
    ):
        connection.exec_driver_sql(_FILL, {"rows": rows, "accounts": ACCOUNTS})
    arguments = ["rebuild", "--url", url, "--database", database, "--before", "2000-01-01"]
    start = time.monotonic()
    with subprocess.Popen(
        [sys.executable, "-m", "redislock", *arguments], stdout=subprocess.DEVNULL
    ) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise RuntimeError(f"the rebuild ended with {os.waitstatus_to_exitcode(status)}")
    peak = usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return {"rows": rows, "megabytes": round(peak / 1e6, 1), "seconds": round(time.monotonic() - start, 1)}


def main() -> None:
    commit = report.current_commit()
    with TemporaryServer(port=0) as server, tempfile.TemporaryDirectory() as folder:
        runs = [measure(server.url, f"sqlite:///{folder}/changes.db", rows) for rows in ROWS]
    conditions = f"SQLite; {ACCOUNTS:,} accounts; {machine.describe(pins=False)}"
    text = json.dumps({"commit": commit, "conditions": conditions, "runs": runs}, indent=1)
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
