"""Finds requests that may have moved money again, because a rebuild does not restore idempotency keys.

Redis and the table both have such a change, so their totals agree. Times are milliseconds since 1970.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa

from redislock._tools.relay.rows import Rows
from redislock._tools.relay.schema import account_changes
from redislock._tools.relay.totals import Row

_WEEK: Final = 7 * 24 * 3600 * 1000
_table = account_changes.c
_REQUEST: Final = (_table.request, _table.account, _table.kind, _table.action, _table.amount)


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
        earlier: defaultdict[tuple[object, ...], dict[object, Row]] = defaultdict(dict)
        for row in self._read_equal_rows():
            equals = earlier[row.name, row.action, row.amount, row.request]
            first = next((first for first in equals.values() if self._has_rebuild_between(first, row)), None)
            if first:
                yield Repetition(first, row)
            # Of rows in the same order to all rebuilds, keep one. Otherwise a much used key is quadratic.
            equals.setdefault(tuple(_order_of(row, rebuild) for rebuild in self._rebuilds), row)

    def _read_equal_rows(self) -> Iterator[Row]:
        """Let the database search, because two weeks of requests may not fit into memory."""
        # The table lacks the idempotency keys of refunds, so a second refund of a charge would look the same.
        is_candidate = sa.and_(
            _table.request.is_not(None),
            _table.amount.is_not(None),
            _table.action != "refund",
            sa.or_(*(_table.at.between(start, end) for start, end in self._periods())),
        )
        return self._rows.read_duplicates(_REQUEST, is_candidate)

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


class _Order(NamedTuple):
    """Whether a row is in the week before another one.

    A clock can step back, and on a cluster, ids grow only within a part. So either order is enough.
    """

    by_id: bool
    by_time: bool


def _order_of(earlier: Row, later: Row) -> _Order:
    distance = (later.at or 0) - (earlier.at or 0)
    return _Order(
        by_id=earlier.entry_id < later.entry_id and distance <= _WEEK, by_time=0 < distance <= _WEEK
    )


def _is_between(first: Row, rebuild: Row, again: Row) -> bool:
    before, after = _order_of(first, rebuild), _order_of(rebuild, again)
    return (before.by_id and after.by_id) or (before.by_time and after.by_time)
