"""Measure the memory and time of `redislock rebuild`.

    python -m bench.rebuild    measure for about a minute, and write rebuild.json

The plan is printed with more and more rows before its time. `--write` restores all accounts on an empty
server with the recommended settings, while a relay runs. Each row is a deposit with its own idempotency key.
The command and the relay have their own processes.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import redislock
from bench import machine, report
from bench.runner import SERVERS
from redislock._tools.relay.database import Database
from redislock._tools.relay.schema import account_changes
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
ACCOUNTS: Final = 1000
ROWS: Final = (100_000, 300_000, 1_000_000)
WRITTEN_ACCOUNTS: Final = 50_000
_REDISLOCK: Final = (sys.executable, "-m", "redislock")
_FILL: Final = """
WITH RECURSIVE numbers(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM numbers LIMIT :rows)
INSERT OR IGNORE INTO redislock_account_changes
  (stream, entry_id, digest, n, at, kind, account, action, amount, balance, request)
SELECT 'redislock:changes', printf('%016d-%016d', i, 0), printf('%040d', i), 0, i, 'account',
  'user-' || (i % :accounts), 'deposit', 1, i / :accounts + 1, 'payment-' || i
FROM numbers
"""


def fill(database: str, rows: int, accounts: int) -> None:
    """Extend a table on SQLite to so many rows."""
    with (
        contextlib.closing(Database(database, 30, account_changes)) as table,
        table.transaction() as connection,
    ):
        connection.exec_driver_sql(_FILL, {"rows": rows, "accounts": accounts})


def run_rebuild(url: str, database: str, *options: str) -> dict[str, float]:
    """Return the command's largest resident size, and its time."""
    arguments = ["rebuild", "--url", url, "--database", database, "--before", "2000-01-01", *options]
    start = time.monotonic()
    with subprocess.Popen([*_REDISLOCK, *arguments], stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise RuntimeError(f"the rebuild ended with {os.waitstatus_to_exitcode(status)}")
    peak = usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return {"megabytes": round(peak / 1e6, 1), "seconds": round(time.monotonic() - start, 1)}


def measure_plan(url: str, database: str, rows: int) -> dict[str, float]:
    fill(database, rows, ACCOUNTS)
    return {"rows": rows, **run_rebuild(url, database)}


def measure_write(database: str, accounts: int) -> dict[str, float]:
    fill(database, accounts, accounts)
    with SERVERS["replicated disk"]() as servers:
        url = f"{servers.master.url}?acks=1"
        command = [*_REDISLOCK, "relay", "--url", url, "--database", database]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as relay:
            try:
                figures = run_rebuild(url, database, "--write")
            finally:
                relay.terminate()
        with redislock.Client(url) as client:
            if len(set(client.accounts())) != accounts:
                raise RuntimeError("the rebuild has not written all accounts")
    return {"accounts": accounts, **figures}


def main() -> None:
    commit = report.current_commit()
    with TemporaryServer(port=0) as server, tempfile.TemporaryDirectory() as folder:
        plans = [measure_plan(server.url, f"sqlite:///{folder}/plan.db", rows) for rows in ROWS]
        write = measure_write(f"sqlite:///{folder}/write.db", WRITTEN_ACCOUNTS)
    conditions = f"SQLite; {ACCOUNTS:,} accounts in the plans; {machine.describe(pins=False)}"
    text = json.dumps({"commit": commit, "conditions": conditions, "plans": plans, "write": write}, indent=1)
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
