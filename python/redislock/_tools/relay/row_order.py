"""Notices when the ids of an account's rows may not give the order of its changes.

If the server's clock was ahead, the stream's ids stay ahead. A loss of data sets them back, so the changes
between the loss and the rebuild sort before older ones. Amounts can be added in any order, but the result of
`init`, `create`, `delete` and `expire` depends on it.

Sorting by time is no remedy: a clock that steps back leaves the same rows, and then the ids are right.
Times are milliseconds since 1970.
"""

import dataclasses
import time

from redislock._tools.relay.totals import Row


@dataclasses.dataclass(slots=True)
class RowOrder:
    """Takes the late rows of one account, sorted by id."""

    is_in_doubt: bool = False
    """Whether another possible order may give another total or expiry."""
    _latest_at: int = 0
    _latest_decision_at: int = 0

    def add(self, row: Row, *, counts: bool) -> None:
        """Take the next row. `counts` is false if the plan ignores it."""
        at = _earliest_time_of(row)
        decides = counts and (row.starts_afresh or row.action == "expire")
        if at < (self._latest_at if decides else self._latest_decision_at):
            self.is_in_doubt = True
        elif row.replaces_total:  # it is the last one in both orders
            self.is_in_doubt = False
        self._latest_at = max(self._latest_at, at)
        if decides:
            self._latest_decision_at = max(self._latest_decision_at, at)


def _earliest_time_of(row: Row) -> int:
    """A time in the future is from a wrong clock, so its row may be older than any other."""
    at = row.at or 0
    return at if at <= time.time() * 1000 else 0
