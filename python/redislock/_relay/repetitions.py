"""Finds requests that may have moved money again, because a rebuild does not restore idempotency keys.

Redis and the table both have such a change, so their totals agree. Times are milliseconds since 1970.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

import sqlalchemy as sa

from redislock._relay.schema import account_changes

if TYPE_CHECKING:
    from collections.abc import Iterator

    from redislock._relay.rows import Rows
    from redislock._relay.totals import Row

_WEEK: Final = 7 * 24 * 3600 * 1000
_table = account_changes.c
_REQUEST: Final = (_table.stream, _table.kind, _table.account, _table.action, _table.amount, _table.request)


class Repetition(NamedTuple):
    """Two rows of equal requests, with a rebuild between them."""

    first: Row
    again: Row


class Repetitions:
    """Takes all rows in their order, and remembers when rebuilds have written."""

    def __init__(self, rows: Rows) -> None:
        self._rows = rows
        self._rebuilds: list[Row] = []  # the first and the last row of each series that rebuilds have written
        self._series_length = 0

    def add(self, row: Row) -> None:
        """Take the next row."""
        self._series_length = 0 if row.rebuilt_from is None else self._series_length + 1
        if self._series_length > 2:  # noqa: PLR2004 - the first and the last
            self._rebuilds[-1] = row
        elif self._series_length:
            self._rebuilds.append(row)

    def find(self) -> Iterator[Repetition]:
        """Yield each row of the week after a rebuild that equals one of the week before it."""
        if not self._rebuilds:
            return
        earlier: defaultdict[tuple[object, ...], list[Row]] = defaultdict(list)
        for row in self._read_equal_rows():
            equals = earlier[row.name, row.action, row.amount, row.request]
            if first := next((first for first in equals if self._has_rebuild_between(first, row)), None):
                yield Repetition(first, row)
            equals.append(row)

    def _read_equal_rows(self) -> Iterator[Row]:
        """Let the database search, because two weeks of requests may not fit into memory."""
        # The table lacks the idempotency keys of refunds, so a second refund of a charge would look the same.
        is_candidate = sa.and_(
            _table.request.is_not(None),
            _table.action != "refund",
            sa.or_(*(_table.at.between(start, end) for start, end in self._periods())),
        )
        repeated = sa.select(*_REQUEST).where(is_candidate).group_by(*_REQUEST).having(sa.func.count() > 1)
        return self._rows.read(is_candidate, sa.tuple_(*_REQUEST).in_(repeated.correlate(None)))

    def _periods(self) -> list[tuple[int, int]]:
        """Return the times that are at most a week from a rebuild."""
        periods: list[tuple[int, int]] = []
        for at in sorted(row.at or 0 for row in self._rebuilds):
            continues = periods and at - _WEEK <= periods[-1][1]
            start = periods.pop()[0] if continues else at - _WEEK
            periods.append((start, at + _WEEK))
        return periods

    def _has_rebuild_between(self, first: Row, again: Row) -> bool:
        return any(_is_between(first, rebuild, again) for rebuild in self._rebuilds)


def _is_between(first: Row, rebuild: Row, again: Row) -> bool:
    first_at, rebuild_at, again_at = (row.at or 0 for row in (first, rebuild, again))
    if rebuild_at - first_at > _WEEK or again_at - rebuild_at > _WEEK:
        return False
    # A clock can step back, and on a cluster, ids grow only within a part. So either order is enough.
    return first.entry_id < rebuild.entry_id < again.entry_id or first_at < rebuild_at < again_at
