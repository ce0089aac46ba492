"""What the table of changes says about each account and stock. Times are milliseconds since 1970."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

import redislock

if TYPE_CHECKING:
    import redislock.asyncio

REBUILD_MEMO: Final = "redislock:rebuild:{}"
"""The memo of the rows that a rebuild writes, with its `--before`."""

_REBUILD_MEMO_PATTERN: Final = re.compile(REBUILD_MEMO.format("(-?[0-9]+)"))
_ESCAPED_BYTE: Final = re.compile(r"\\x[89a-f][0-9a-f]")
_SHORT_DIGEST: Final = 12  # characters; they only tell apart entries with the same id
_LONGEST_SCRIPT: Final = 1000  # a key that expires during a script still exists for it


def total_of(found: redislock.OpenReservations) -> int | None:
    """Return the balance plus the reserved money, or None if the account does not exist."""
    return None if found.balance is None else found.balance + found.reserved


class Name(NamedTuple):
    """An account or a stock."""

    kind: str
    account: str

    @property
    def looks_escaped(self) -> bool:
        """Whether `Client.accounts` may have made it from a key that is not UTF-8, by escaping bytes."""
        return _ESCAPED_BYTE.search(self.account) is not None

    def budget(self, client: redislock.asyncio.Client) -> str | redislock.asyncio.Stock:
        """Return it as an argument for the client's methods."""
        return client.stock(self.account) if self.kind == "stock" else self.account


class Row(NamedTuple):
    """The columns of the table of changes that the audit and the rebuild need."""

    entry_id: str
    digest: str
    at: int | None
    kind: str
    account: str
    action: str | None
    amount: int | None
    balance: int | None
    expires_at: int | None
    request: str | None
    memo: str | None

    @property
    def name(self) -> Name:
        """Its account or stock."""
        return Name(self.kind, self.account)

    @property
    def entry(self) -> str:
        """The name of its entry. The id is not enough, because several parts of the stream can have it."""
        return f"{self.entry_id}:{self.digest[:_SHORT_DIGEST]}"

    @property
    def starts_afresh(self) -> bool:
        """Whether its balance is independent of the earlier rows."""
        return self.action in ("init", "create", "delete")

    @property
    def replaces_total(self) -> bool:
        """Whether a person, a program or a rebuild has decided about the total."""
        return self.action in ("init", "delete")

    @property
    def rebuilt_from(self) -> int | None:
        """The `--before` of the rebuild that has written this row, if one has."""
        found = _REBUILD_MEMO_PATTERN.fullmatch(self.memo or "") if self.replaces_total else None
        return int(found[1]) if found else None

    def closes(self, gap: Gap) -> bool:
        """Return whether this `init` or `delete` corrects an earlier gap.

        A rebuild trusts the balances up to its `--before`, so it corrects only the gaps after this time.
        """
        return self.rebuilt_from is None or gap.latest_at > self.rebuilt_from


class Gap(NamedTuple):
    """A row that does not follow from the earlier ones."""

    problem: Literal["hole", "opened_again"]
    row: Row
    expected: int | None
    """The total that the earlier rows give: with this row's amount, unless it is a `create`."""
    latest_at: int
    """The latest time among the account's rows up to this one. Rows from after a loss can sort before it."""

    @property
    def size(self) -> int | None:
        """How much more the row's balance is than expected, if both are known."""
        return None if self.row.balance is None or self.expected is None else self.row.balance - self.expected


class State(NamedTuple):
    """An account after one of its rows. The view `account_totals` of support.md follows the same rules."""

    total: int | None = None
    """None if no row has had a balance."""
    ends_at: int | None = None
    """When it expires. 0 if it was deleted."""
    has_rows: bool = False
    latest_at: int = 0
    """The latest time among its rows."""

    def after(self, row: Row) -> State:
        """Return the state after the next row."""
        total = row.balance if row.balance is not None or row.starts_afresh else self._plus(row)
        if row.action == "delete":
            return State(total, 0, has_rows=True, latest_at=self._latest_with(row))
        ends_at = row.expires_at if row.action in ("init", "create", "expire") else self.ends_at
        return State(total, ends_at, has_rows=True, latest_at=self._latest_with(row))

    def update_gaps(self, gaps: list[Gap], row: Row) -> None:
        """Add the gap that the next row shows to the account's gaps, or remove those that it closes."""
        if row.replaces_total:
            gaps[:] = [gap for gap in gaps if not row.closes(gap)]
        elif gap := self.gap_at(row):
            gaps.append(gap)

    def gap_at(self, row: Row) -> Gap | None:
        """Return the gap that the next row shows, if any."""
        if row.replaces_total:
            return None
        latest_at = self._latest_with(row)
        if row.action == "create":
            return None if self.has_ended(row.at or 0) else Gap("opened_again", row, self.total, latest_at)
        if row.action == "expire" and self.has_rows and self.has_ended((row.at or 0) - _LONGEST_SCRIPT):
            return Gap("hole", row, 0, latest_at)  # the account is back without a row
        if row.balance is None or self.total is None:
            return None
        expected = self._plus(row)
        return None if row.balance == expected else Gap("hole", row, expected, latest_at)

    def has_ended(self, time: int) -> bool:
        """Return whether the account does not exist at this time."""
        return not self.has_rows or (self.ends_at is not None and self.ends_at <= time)

    def _latest_with(self, row: Row) -> int:
        return max(self.latest_at, row.at or 0)

    def _plus(self, row: Row) -> int | None:
        return None if self.total is None else self.total + (row.amount or 0)
