"""Reads the table of changes, for the audit and the rebuild."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import sqlalchemy as sa

from redislock._tools.relay.database import Database
from redislock._tools.relay.schema import account_changes
from redislock._tools.relay.totals import Row

_table = account_changes.c


class Rows:
    """The rows of one stream."""

    def __init__(
        self, database: Database, stream: str, show_progress: Callable[[str, int, int], None]
    ) -> None:
        self._database = database
        self._is_of_stream = _table.stream == stream
        self._show_progress = show_progress

    def count(self, *conditions: sa.ColumnElement[bool]) -> int:
        """Return the number of rows."""
        [(count,)] = self._database.read(sa.select(sa.func.count()).where(self._is_of_stream, *conditions))
        return int(count)

    def first_id_after(self, time: int) -> str:
        """Return the smallest id of a row after this time, or an empty text."""
        query = sa.select(sa.func.min(_table.entry_id)).where(self._is_of_stream, _table.at > time)
        [(entry_id,)] = self._database.read(query)
        return entry_id or ""

    def newest_memo(self, action: str, start: str) -> str | None:
        """Return the newest memo with this start among the rows of accounts that have this action."""
        has_start = sa.func.substr(_table.memo, 1, len(start)) == start  # SQLite's LIKE ignores the case
        query = sa.select(_table.memo).where(
            self._is_of_stream, _table.kind == "account", _table.action == action, has_start
        )
        found = self._database.read(query.order_by(_table.entry_id.desc()).limit(1))
        return str(found[0].memo) if found else None

    def read(self, *conditions: sa.ColumnElement[bool]) -> Iterator[Row]:
        """Yield the rows of accounts and stocks, sorted by id. Only some thousand are in memory at a time."""
        return self._read(account_changes, [self._is_of_stream, *conditions], self.count(*conditions))

    def read_duplicates(
        self, columns: Sequence[sa.ColumnElement[Any]], *conditions: sa.ColumnElement[bool]
    ) -> Iterator[Row]:
        """Like `read`, but only those of its rows that equal another one in these columns.

        The query has no join, because outdated statistics let PostgreSQL choose a quadratic plan for one.
        """
        equals = sa.func.count().over(partition_by=columns).label("equals")
        counted = sa.select(account_changes, equals).where(self._is_of_stream, *conditions).subquery()
        return self._read(counted, [counted.c.equals > 1], count=0)

    def _read(
        self, source: sa.FromClause, conditions: Sequence[sa.ColumnElement[bool]], count: int
    ) -> Iterator[Row]:
        done, columns = 0, source.c
        query = sa.select(*(columns[name] for name in Row._fields)).where(*conditions)
        for rows in self._database.read_in_parts(query.order_by(columns.entry_id, columns.digest, columns.n)):
            for row in map(Row._make, rows):
                if row.account and row.kind in ("account", "stock"):
                    yield row
            done += len(rows)
            self._show_progress("reading the table", done, count)
