"""Lists the row locks on redislock's tables, with their holders and waiters, from PostgreSQL's pg_locks.

PostgreSQL stores the lock of a row in the row itself. pg_locks contains a row only while a transaction waits
for it. For other locked rows, it only shows that a transaction has locked some rows of a table.
"""

from __future__ import annotations

import contextlib
import dataclasses
from typing import TYPE_CHECKING, Final

import psycopg

from redislock._base.errors import AuthenticationError, ConnectionError, ServerError  # noqa: A004
from redislock.sql._faults import missing_tables
from redislock.sql._schema import metadata

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from typing import Self


# waitstart is new in PostgreSQL 14.
_LOCKS: Final = """
SELECT l.pid, l.locktype, l.granted, c.relname, l.page, l.tuple, l.transactionid::text, l.mode,
  coalesce(extract(epoch FROM clock_timestamp()
    - coalesce((to_jsonb(l)->>'waitstart')::timestamptz, a.query_start)), 0)::float8,
  coalesce(extract(epoch FROM clock_timestamp() - a.xact_start), 0)::float8,
  coalesce(a.application_name, ''), coalesce(a.state, ''), extract(epoch FROM clock_timestamp())::float8
FROM pg_locks l
JOIN pg_stat_activity a ON a.pid = l.pid AND a.datname = current_database()
LEFT JOIN pg_class c ON c.oid = l.relation AND c.oid = ANY(%s::regclass[])
WHERE l.pid <> pg_backend_pid()
  AND (l.locktype IN ('transactionid', 'tuple')
    OR (c.oid IS NOT NULL
      AND l.mode IN ('RowShareLock', 'RowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')))
ORDER BY l.pid
"""
_NAME_COLUMNS: Final = {
    "redislock_accounts": "user_id",
    "redislock_history": "user_id",
    "redislock_requests": "idempotency_key",
}
"""The column that is shown as the name of a row."""


@dataclasses.dataclass(frozen=True)
class Backend:
    """A server process of PostgreSQL, which serves one connection."""

    pid: int
    name: str
    """The application_name of the connection."""
    state: str
    seconds: float
    """For waiters, the duration of the wait; for holders, the age of the transaction."""


@dataclasses.dataclass(frozen=True)
class RowLock:
    """A locked row that transactions wait for; if `row` is None, all other locked rows of the table."""

    table: str
    """If PostgreSQL does not show the row, the tables that it can be in, joined by ``or``."""
    row: str | None
    holders: tuple[Backend, ...]
    waiters: tuple[Backend, ...]
    now: float
    """The server's time in seconds since 1970."""


class RowLocks:
    """A connection that reads the locks of one database."""

    def __init__(self, url: str, timeout: float) -> None:
        try:
            self._connection = psycopg.connect(
                url,
                autocommit=True,
                connect_timeout=max(2, int(timeout)),
                options=f"-c statement_timeout={int(timeout * 1000)}",
                application_name="redislock locks",
            )
        except psycopg.OperationalError as error:
            lines = str(error).splitlines() or [f"cannot connect to PostgreSQL within {timeout:g} s"]
            kind = AuthenticationError if "authentication" in str(error) else ConnectionError
            raise kind(lines[0]) from None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()

    def read(self) -> list[RowLock]:
        """Return the locks that are held or waited for now."""
        try:
            found = self._connection.execute(
                "SELECT relname::text FROM pg_class WHERE pg_table_is_visible(oid) AND relname = ANY(%s)",
                [list(metadata.tables)],
            ).fetchall()
            tables = [name for (name,) in found]
            if "redislock_accounts" not in tables:
                raise missing_tables()
            entries = [_Entry(*row) for row in self._connection.execute(_LOCKS, [tables]).fetchall()]
        except psycopg.Error as error:
            message = str(error).splitlines()[0] if str(error) else "no reason was given"
            if self._connection.closed:
                raise ConnectionError(f"the connection was lost: {message}") from None
            raise ServerError(f"the database refused: {message}") from None
        rows = list(self._find_contended(entries))
        known = {each.pid for row in rows for each in row.holders}
        return [*rows, *_find_uncontended([each for each in entries if each.pid not in known])]

    def _find_contended(self, entries: Sequence[_Entry]) -> Iterator[RowLock]:
        """Return the rows that transactions wait for.

        The first waiter holds the `tuple` lock of the row and waits for the holder's `transactionid` lock.
        The other waiters wait for the `tuple` lock.
        """
        transactions = [each for each in entries if each.kind == "transactionid"]
        owners = {each.transaction: each for each in transactions if each.granted}
        blocked = {each.pid: each for each in transactions if not each.granted}
        queues: dict[object, list[_Entry]] = {}
        for each in entries:
            if each.kind == "tuple" and (not each.granted or each.pid in blocked):
                queues.setdefault((each.table, each.page, each.number), []).append(each)
        queued = {each.pid for queue in queues.values() for each in queue}
        for each in blocked.values():
            if each.pid not in queued:  # the row is unknown, for example if both insert the same key
                queues.setdefault(each.transaction, []).append(each)
        for queue in queues.values():
            waits = {each.pid: blocked.get(each.pid, each) for each in queue}
            holders = {
                owner.pid: owner
                for each in waits.values()
                if (owner := owners.get(each.transaction)) is not None
            }
            if queue[0].kind == "tuple":
                table, row = queue[0].table, self._name(queue[0])
            else:
                table, row = _find_common_tables(entries, {*waits, *holders}), "?"
            if not table:
                continue  # a table of another program
            waiters = sorted(waits.values(), key=lambda each: (each.pid not in blocked, -each.waited))
            yield RowLock(
                table=table,
                row=row,
                holders=tuple(each.as_holder() for each in holders.values()),
                waiters=tuple(each.as_waiter() for each in waiters),
                now=queue[0].now,
            )

    def _name(self, entry: _Entry) -> str:
        """Return the row's primary key, or its ctid if it cannot be read."""
        ctid = f"({entry.page},{entry.number})"
        column = _NAME_COLUMNS.get(entry.table or "")
        if column is not None:
            with contextlib.suppress(psycopg.Error):
                text = f"SELECT {column} FROM {entry.table} WHERE ctid = %s::tid"
                found = self._connection.execute(text, [ctid]).fetchone()
                if found is not None:
                    return str(found[0])
        return ctid


@dataclasses.dataclass(frozen=True)
class _Entry:
    """One row of `_LOCKS`."""

    pid: int
    kind: str
    granted: bool
    table: str | None
    page: int | None
    number: int | None
    transaction: str | None
    mode: str
    waited: float
    transaction_age: float
    name: str
    state: str
    now: float

    def as_holder(self) -> Backend:
        return Backend(self.pid, self.name, self.state, self.transaction_age)

    def as_waiter(self) -> Backend:
        return Backend(self.pid, self.name, self.state, max(0.0, self.waited))


def _find_common_tables(entries: Sequence[_Entry], pids: set[int]) -> str:
    """Return the tables that all these processes have locked, joined by "or"."""
    locked = [
        {each.table or "" for each in entries if each.kind == "relation" and each.pid == pid} for pid in pids
    ]
    return " or ".join(sorted(set.intersection(*locked)))


def _find_uncontended(entries: Sequence[_Entry]) -> Iterator[RowLock]:
    """Return the tables in which transactions have locked rows. PostgreSQL does not show which rows."""
    writing = {each.pid for each in entries if each.kind == "transactionid" and each.granted}
    tables: dict[str, dict[int, _Entry]] = {}
    for each in entries:
        if each.kind == "relation" and each.granted and each.pid in writing and each.table in _NAME_COLUMNS:
            tables.setdefault(each.table, {})[each.pid] = each
    for table, by_pid in tables.items():
        holders = sorted(by_pid.values(), key=lambda each: -each.transaction_age)
        yield RowLock(table, None, tuple(each.as_holder() for each in holders), (), holders[0].now)
