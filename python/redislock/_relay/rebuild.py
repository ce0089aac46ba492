"""The steps of `redislock rebuild`, which restores the totals in Redis from the table of changes.

After a loss of data, the application may have continued with wrong balances. So a person names a time before
the loss. The first row after this time and all that follow it are *late*: their amounts count, but their
balances do not. Times are milliseconds since 1970.

Each total starts afresh at an `init` or `delete`, and the rebuild writes only with these calls. So it can be
repeated as soon as the table has their rows.
"""

from __future__ import annotations

import dataclasses
import time
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

import redislock
from redislock._base.durations import from_milliseconds
from redislock._relay.rows import Rows
from redislock._relay.schema import account_changes
from redislock._relay.stream import Stream
from redislock._relay.totals import Name, Row, State, total_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from redislock._relay.database import Database

_MEMO: Final = "rebuild"
_EXPIRY_TOLERANCE: Final = timedelta(seconds=1)  # the application's user computes the time from PTTL
_PLACEHOLDER_LIFETIME: Final = timedelta(seconds=5)
_PAUSE: Final = 0.2  # seconds

Action = Literal["keep", "init", "delete", "by_hand"]


class UnknownEntryError(ValueError):
    """An entry that should be skipped is not among the late ones."""


class Note(NamedTuple):
    """A late row that a person must see. Of these, only the rows marked with `check` count."""

    mark: Literal["check", "ignored", "skipped"]
    row: Row


class Value(NamedTuple):
    """An account in Redis or in the plan."""

    state: Literal["exists", "missing", "unknown"]
    total: int | None = None
    expires_at: datetime | None = None

    def matches(self, other: Value) -> bool:
        """Return whether both are equal, apart from a small difference in their expiry."""
        if self.expires_at is None or other.expires_at is None:
            return self == other
        return self.total == other.total and abs(self.expires_at - other.expires_at) <= _EXPIRY_TOLERANCE


class Step(NamedTuple):
    """What the rebuild does with one account or stock."""

    name: Name
    action: Action
    planned: Value
    redis: Value


class Plan(NamedTuple):
    """All that a rebuild would do."""

    notes: list[Note]
    steps: list[Step]
    uncopied: int
    """The entries in the stream before the table was read."""
    row_count: int
    """The size of the table before it was read."""

    @property
    def writes(self) -> list[Step]:
        """The steps that change Redis."""
        return [step for step in self.steps if step.action in ("init", "delete")]


class _Request(NamedTuple):
    """What the row of a repeated request has in common with that of the first one."""

    name: Name
    action: str | None
    amount: int | None
    id: str | None

    @classmethod
    def of(cls, row: Row) -> _Request:
        amount = None if row.action == "confirm" else row.amount  # repeated work can have another price
        return cls(row.name, row.action, amount, row.request)


@dataclasses.dataclass(slots=True)
class _Account:
    """What the rows say about an account or a stock."""

    planned: State = dataclasses.field(default_factory=State)
    audited: State = dataclasses.field(default_factory=State)
    """From all rows with their balances, as in the audit."""
    has_late_gap: bool = False

    def add_early(self, row: Row) -> None:
        self.planned = self.audited = self.audited.after(row)

    def add_late(self, row: Row, *, counts: bool) -> None:
        if row.closes_gaps:
            self.has_late_gap = False
        elif self.audited.gap_at(row):
            self.has_late_gap = True
        self.audited = self.audited.after(row)
        if counts:
            self.planned = self.planned.after(row if row.starts_afresh else row._replace(balance=None))

    def ignores(self, row: Row) -> bool:
        """Return whether this late row could only be written because of the loss."""
        if row.closes_gaps or not self.planned.has_rows:
            return False
        has_ended = self.planned.has_ended(row.at or 0)
        return not has_ended if row.action == "create" else has_ended

    def choose_action(self, in_redis: Value, now: int) -> Action:
        """Keep a right account, because `init` discards its reservations and history.

        Its rows must be right, too. Otherwise an audit or a later rebuild would use the wrong ones.
        """
        planned, audited = _to_value(self.planned, now), _to_value(self.audited, now)
        if planned.state == "unknown":
            return "by_hand"
        if planned.matches(in_redis) and audited.total == planned.total and not self.has_late_gap:
            return "keep"
        return "delete" if planned.state == "missing" else "init"


def _to_value(state: State, now: int) -> Value:
    if state.has_ended(now):
        return Value("missing")
    expires_at = None if state.ends_at is None else from_milliseconds(state.ends_at)
    return Value("unknown" if state.total is None else "exists", state.total, expires_at)


class _Replay:
    """Takes all rows in their order. It remembers only those requests that late rows have, too."""

    def __init__(self, late_requests: set[_Request], skip: Collection[str]) -> None:
        self.accounts: defaultdict[Name, _Account] = defaultdict(_Account)
        self.notes: list[Note] = []
        self._late_requests = late_requests
        self._seen_requests: set[_Request] = set()
        self._skip = skip

    def add_early(self, row: Row) -> None:
        self.accounts[row.name].add_early(row)
        if row.request and _Request.of(row) in self._late_requests:
            self._seen_requests.add(_Request.of(row))

    def add_late(self, row: Row) -> None:
        if note := self._note_for(row):
            self.notes.append(note)
        self.accounts[row.name].add_late(row, counts=note is None or note.mark == "check")
        if row.request:
            self._seen_requests.add(_Request.of(row))

    def _note_for(self, row: Row) -> Note | None:
        if row.entry in self._skip:
            return Note("skipped", row)
        if self.accounts[row.name].ignores(row):
            return Note("ignored", row)
        # The table lacks the idempotency keys of refunds, so each of them may be a repetition.
        if row.action == "refund" or _Request.of(row) in self._seen_requests:
            return Note("check", row)
        return None


class Rebuild:
    """Plans and writes the totals, with the rights of the application's user.

    Args:
        client: reads and writes the accounts. It must have the change stream.
        database: has the table of changes.
        show_progress: is called with the name of a step, and with how much of it is done.
    """

    def __init__(
        self, client: redislock.Client, database: Database, show_progress: Callable[[str, int, int], None]
    ) -> None:
        self._client = client
        self._stream = Stream(client)
        self._rows = Rows(database, self._stream.key, show_progress)
        self._show_progress = show_progress

    def wait_for_relay(self, seconds: float) -> None:
        """Wait until the stream is empty. Raise `redislock.Error` if this takes too long."""
        deadline = time.monotonic() + seconds
        while count := self._count_uncopied():
            if time.monotonic() > deadline:
                raise redislock.Error(
                    f"the stream is not empty after {seconds:g} s (entries: {count:,}), so nothing was "
                    "written; stop the application, and start a relay or increase --wait"
                )
            self._show_progress("waiting for the relay", 0, 0)
            time.sleep(_PAUSE)

    def _count_uncopied(self) -> int:
        return sum(self._stream.lengths().of_all().values())

    # ---- The plan

    def plan(self, before: int, skip: Collection[str] = ()) -> Plan:
        """Return the plan, and write nothing. `skip` contains values of `Row.entry`."""
        uncopied, row_count = self._count_uncopied(), self._rows.count()
        if not row_count:
            raise redislock.Error(
                f"the table has no row of the stream {self._stream.key}; check --database and --prefix"
            )
        replay = self._replay(before, set(skip))
        if unknown := set(skip) - {note.row.entry for note in replay.notes}:
            raise UnknownEntryError(min(unknown))
        steps = []
        for name in sorted(replay.accounts):
            steps.append(self._make_step(name, replay.accounts[name]))
            self._show_progress("reading Redis", len(steps), len(replay.accounts))
        return Plan(replay.notes, steps, uncopied, row_count)

    def _replay(self, before: int, skip: Collection[str]) -> _Replay:
        first_late_id = self._rows.first_id_after(before)  # ids keep growing when a clock steps back
        late_rows = self._rows.read(account_changes.c.entry_id >= first_late_id) if first_late_id else ()
        replay = _Replay({_Request.of(row) for row in late_rows if row.request}, skip)
        for row in self._rows.read():
            if first_late_id and row.entry_id >= first_late_id:
                replay.add_late(row)
            else:
                replay.add_early(row)
        return replay

    def _make_step(self, name: Name, account: _Account) -> Step:
        now = time.time_ns() // 1_000_000
        planned = _to_value(account.planned, now)
        try:
            in_redis = self._read(name)
        except (redislock.CorruptBalanceError, redislock.WrongTypeError):
            in_redis = Value("unknown")
        except redislock.Error:
            raise
        except ValueError:  # the table has an invalid name
            return Step(name, "by_hand", planned, redis=Value("unknown"))
        if "\\0" in name.account and in_redis.state == "missing":  # the real name may have a zero byte
            return Step(name, "by_hand", planned, in_redis)
        return Step(name, account.choose_action(in_redis, now), planned, in_redis)

    def _read(self, name: Name) -> Value:
        """The application is stopped, so several pages of reservations also give the exact total."""
        budget = name.budget(self._client)
        total = total_of(self._client.reservations(budget))
        return Value("missing") if total is None else Value("exists", total, self._client.expires_at(budget))

    # ---- Writing

    def write(self, plan: Plan) -> None:
        """Carry out a plan. Raise `redislock.Error` before the first write if the plan may lack a change."""
        # In this order, because a relay stores an entry's rows before it deletes the entry.
        if plan.uncopied or self._count_uncopied() or self._rows.count() != plan.row_count:
            raise redislock.Error(
                "changes have arrived while the plan was made, so nothing was written; "
                "stop the application, and repeat the command"
            )
        steps = plan.writes
        for done, step in enumerate(steps):
            self._show_progress("writing", done, len(steps))
            try:
                self._write_step(step)
            except redislock.Error as error:
                raise redislock.Error(
                    f"it has stopped at the {step.name.kind} {step.name.account}, after {done:,} of "
                    f"{len(steps):,} writes; repeat the command with the same arguments ({error})"
                ) from error

    def _write_step(self, step: Step) -> None:
        budget = step.name.budget(self._client)
        if step.planned.total is None or not self._init(budget, step.planned.total, step.planned.expires_at):
            self._end(budget)

    def _end(self, budget: str | redislock.Stock) -> None:
        """End an account in Redis and in the table. `delete` writes a row only if the account exists."""
        if not self._delete(budget):
            # If the rebuild is interrupted here, the account expires before the application starts.
            self._init(budget, 0, datetime.now(UTC) + _PLACEHOLDER_LIFETIME)
            self._delete(budget)

    def _init(self, budget: str | redislock.Stock, total: int, expires_at: datetime | None) -> bool:
        return _was_written(self._client.init(budget, total, expires_at=expires_at, memo=_MEMO))

    def _delete(self, budget: str | redislock.Stock) -> bool:
        return _was_written(self._client.delete(budget, memo=_MEMO))


def _was_written(result: redislock.Result) -> bool:
    if result.status not in ("ok", "missing"):
        raise redislock.Error(f"the status was {result.status}; check that a relay runs")
    return result.status == "ok"
