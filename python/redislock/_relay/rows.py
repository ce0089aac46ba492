"""Reads the table of changes, for the audit and the rebuild."""

from __future__ import annotations

from typing import TYPE_CHECKING

import sqlalchemy as sa

from redislock._relay.schema import account_changes
from redislock._relay.totals import Row

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from redislock._relay.database import Database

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

    def read(self, *conditions: sa.ColumnElement[bool]) -> Iterator[Row]:
        """Yield the rows of accounts and stocks, sorted by id. Only some thousand are in memory at a time."""
        done, count = 0, self.count(*conditions)
        query = sa.select(*(_table[column] for column in Row._fields)).where(self._is_of_stream, *conditions)
        for rows in self._database.read_in_parts(query.order_by(_table.entry_id, _table.digest, _table.n)):
            for row in map(Row._make, rows):
                if row.account and row.kind in ("account", "stock"):
                    yield row
            done += len(rows)
            self._show_progress("reading the table", done, count)
