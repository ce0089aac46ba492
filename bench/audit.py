"""Measure `redislock audit` after a rebuild, on PostgreSQL with outdated statistics.

    python -m bench.audit    measure for about a minute, and print the times

The statistics know only the first half of the rows, which are older than a week. So PostgreSQL expects no row
in the weeks around the rebuild, where the audit looks for repeated requests. Each row but those of the
rebuild is a deposit with its own idempotency key.
"""

import contextlib
from typing import Final

import redis
import sqlalchemy as sa

from bench.many_accounts import time_command
from redislock._tools.relay.database import Database
from redislock._tools.relay.schema import account_changes
from redislock._tools.servers.postgres import isolated_url
from redislock.testing import TemporaryPostgres, TemporaryServer

ACCOUNTS: Final = 1000
ROWS: Final = (100_000, 1_000_000)
_MONTH: Final = 30 * 24 * 3600 * 1000
_FILL: Final = """
INSERT INTO redislock_account_changes
  (stream, entry_id, digest, n, at, kind, account, action, amount, balance, request, memo)
SELECT 'redislock:changes', lpad(at::text, 16, '0') || '-' || repeat('0', 16), md5(i::text), 0, at, 'account',
  (i % :accounts)::text,
  CASE WHEN is_rebuilt THEN 'init' ELSE 'deposit' END, CASE WHEN is_rebuilt THEN balance ELSE 1 END, balance,
  CASE WHEN NOT is_rebuilt THEN 'payment-' || i END, CASE WHEN is_rebuilt THEN :memo END
FROM generate_series(CAST(:start AS bigint), :stop - 1) AS i,
  LATERAL (SELECT :time + i AS at, i / :accounts + 1 AS balance, i / :accounts = :rebuilt AS is_rebuilt) AS t
"""


def fill(database: str, rows: int) -> None:
    """Add an old and a new half of the rows, with a rebuild in the middle of the new one."""
    values = {"accounts": ACCOUNTS, "rebuilt": rows * 3 // 4 // ACCOUNTS, "memo": "redislock:rebuild:1"}
    with (
        contextlib.closing(Database(database, 30, account_changes)) as table,
        table.transaction() as connection,
    ):
        connection.exec_driver_sql("ALTER TABLE redislock_account_changes SET (autovacuum_enabled = off)")
        connection.execute(sa.text(_FILL), {**values, "start": 0, "stop": rows // 2, "time": 0})
        connection.exec_driver_sql("ANALYZE redislock_account_changes")
        connection.execute(sa.text(_FILL), {**values, "start": rows // 2, "stop": rows, "time": _MONTH})


def measure(rows: int) -> float:
    """Return the seconds of an audit that finds no difference. `rows` must be a multiple of `ACCOUNTS`."""
    with (
        TemporaryServer(port=0) as server,
        TemporaryPostgres() as postgres,
        redis.Redis.from_url(server.url) as raw,
    ):
        database = isolated_url(postgres)
        fill(database, rows)
        raw.mset({f"balance:{number}": rows // ACCOUNTS for number in range(ACCOUNTS)})
        return time_command(server.url, "audit", "--database", database)


def main() -> None:
    for rows in ROWS:
        print(f"{rows:,} rows: {measure(rows)} s")


if __name__ == "__main__":
    main()
