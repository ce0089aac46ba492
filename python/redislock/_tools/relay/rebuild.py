"""The steps of `redislock rebuild`, which restores the totals in Redis from the table of changes.

After a loss of data, the application may have continued with wrong balances. So a person names a time before
the loss. The first row after this time and all that follow it are *late*: their amounts count, but their
balances do not. Times are milliseconds since 1970.

The rebuild writes only with `init` and `delete`, and puts its time into their memos. A run may have had wrong
arguments, or may have overwritten a payment. So a run with the same time, or an earlier one, leaves out these
rows, and computes the totals again.

The order of the rows is that of their ids. A loss of data also loses the stream's last id, and the server's
clock may have been ahead when it made the table's greatest one. So a rebuild first moves the stream past it.
It does not write an account whose total depends on rows that are already out of order.
"""

import dataclasses
import time
from collections import defaultdict
from collections.abc import Collection, Mapping
from datetime import UTC, datetime, timedelta
from typing import Final, Literal, NamedTuple

import redislock
from redislock._base.durations import from_milliseconds
from redislock._tools.relay.advancing_stream import advance
from redislock._tools.relay.database import Database
from redislock._tools.relay.in_flight import InFlight
from redislock._tools.relay.record_memo import check_balance_key
from redislock._tools.relay.row_order import RowOrder
from redislock._tools.relay.rows import Rows
from redislock._tools.relay.schema import account_changes
from redislock._tools.relay.stream import Stream
from redislock._tools.relay.totals import REBUILD_MEMO, Gap, Name, Row, State, total_of
from redislock.asyncio import Stock

_EXPIRY_TOLERANCE: Final = timedelta(seconds=1)  # the application's user computes the time from PTTL
_PLACEHOLDER_LIFETIME: Final = timedelta(seconds=5)
_PAUSE: Final = 0.05  # seconds

type Action = Literal["keep", "init", "delete", "by_hand"]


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

    @property
    def writes(self) -> bool:
        """Whether it changes Redis."""
        return self.action in ("init", "delete")


class RowCounts(NamedTuple):
    """How many rows the stream has in the table."""

    all: int
    own: int
    """The rows of all rebuilds with this one's time."""


class Plan(NamedTuple):
    """All that a rebuild would do."""

    memo: str
    """The memo of the rows that it writes."""
    notes: list[Note]
    holes: list[Gap]
    """The late ones. The plan undoes the change that has caused a hole."""
    steps: list[Step]
    uncopied: int
    """The entries in the stream before the table was read."""
    row_counts: RowCounts
    """The size of the table before it was read."""
    last_ids: dict[Name, str]
    """The greatest id among the rows of each account."""
    example_keys: dict[Name, str]
    """The keys of one account and of one stock that it writes, if there are any."""

    @property
    def writes(self) -> list[Step]:
        """The steps that change Redis."""
        return [step for step in self.steps if step.writes]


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
    late_gaps: list[Gap] = dataclasses.field(default_factory=list)
    order: RowOrder = dataclasses.field(default_factory=RowOrder)

    def add_early(self, row: Row) -> None:
        self.planned = self.audited = self.audited.after(row)

    def add_late(self, row: Row, *, counts: bool) -> None:
        self.audited.update_gaps(self.late_gaps, row)
        self.audited = self.audited.after(row)
        if counts:
            self.planned = self.planned.after(row if row.starts_afresh else row._replace(balance=None))

    def ignores(self, row: Row) -> bool:
        """Return whether this late row could only be written because of the loss."""
        if row.replaces_total or not self.planned.has_rows:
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
        if planned.matches(in_redis) and planned.matches(audited) and not self.late_gaps:
            return "keep"
        if self.order.is_in_doubt:
            return "by_hand"
        return "delete" if planned.state == "missing" else "init"


def _to_value(state: State, now: int) -> Value:
    if state.has_ended(now):
        return Value("missing")
    expires_at = None if state.ends_at is None else from_milliseconds(state.ends_at)
    return Value("unknown" if state.total is None else "exists", state.total, expires_at)


class _Replay:
    """Takes all rows in their order. It remembers only those requests that late rows have, too."""

    def __init__(self, before: int, late_requests: set[_Request], skip: Collection[str]) -> None:
        self.accounts: defaultdict[Name, _Account] = defaultdict(_Account)
        self.notes: list[Note] = []
        self.holes: list[Gap] = []
        self.last_ids: dict[Name, str] = {}
        self._before = before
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
        if (gap := self.accounts[row.name].audited.gap_at(row)) and gap.problem == "hole":
            self.holes.append(gap)
        counts = note.mark == "check" if note else not self._computes_again(row)
        self.accounts[row.name].add_late(row, counts=counts)
        if counts or (note and note.mark == "ignored"):  # in another order, an ignored row may count
            self.accounts[row.name].order.add(row, counts=counts)
        if row.request:
            self._seen_requests.add(_Request.of(row))

    def _computes_again(self, row: Row) -> bool:
        """Return whether this late row is the result of another rebuild, which this one replaces."""
        if row.rebuilt_from is None:
            return False
        if row.rebuilt_from < self._before:  # it may have corrected balances that this run would trust
            return False
        return self.accounts[row.name].audited.has_rows  # otherwise, the rows that it has used were deleted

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
        client: its prefix names the stream.
        calls: reads and writes the accounts. Its client must have the change stream.
        database: has the table of changes.
        wait: seconds to wait for the relay each time.
    """

    def __init__(self, client: redislock.Client, calls: InFlight, database: Database, *, wait: float) -> None:
        self._calls = calls
        self._client = calls.client
        self._wait = wait
        self._stream = Stream(client, calls)
        self._rows = Rows(database, self._stream.key, calls.show_progress)

    def wait_for_relay(self) -> None:
        """Wait until the stream is empty. Raise `redislock.Error` if this takes too long."""
        deadline = time.monotonic() + self._wait
        while count := self._count_uncopied():
            if time.monotonic() > deadline:
                raise redislock.Error(
                    f"the stream is not empty after {self._wait:g} s (entries: {count:,}); "
                    "stop the application, and start a relay or increase --wait"
                )
            self._calls.show_progress("waiting for the relay", 0, 0)
            time.sleep(_PAUSE)

    def _count_uncopied(self) -> int:
        return sum(self._stream.lengths().of_all().values())

    def _count_rows(self, memo: str) -> RowCounts:
        return RowCounts(all=self._rows.count(), own=self._rows.count(account_changes.c.memo == memo))

    # ---- The plan

    def check_keys(self) -> None:
        """Raise `redislock.Error` if the latest recording has used another `balance_key`."""
        check_balance_key(self._client, self._rows)

    def plan(self, before: int, skip: Collection[str] = ()) -> Plan:
        """Return the plan, and write nothing. `skip` contains values of `Row.entry`."""
        memo = REBUILD_MEMO.format(before)
        uncopied, row_counts = self._count_uncopied(), self._count_rows(memo)
        if not row_counts.all:
            raise redislock.Error(
                f"the table has no row of the stream {self._stream.key}; check --database and --prefix"
            )
        replay = self._replay(before, set(skip))
        if unknown := set(skip) - {note.row.entry for note in replay.notes}:
            raise UnknownEntryError(min(unknown))
        accounts = replay.accounts
        steps = self._calls.for_each(
            "reading Redis", lambda name: self._make_step(name, accounts[name]), sorted(accounts)
        )
        examples = self._example_keys(steps)
        return Plan(memo, replay.notes, replay.holes, steps, uncopied, row_counts, replay.last_ids, examples)

    def _example_keys(self, steps: list[Step]) -> dict[Name, str]:
        first_of_kind: dict[str, Name] = {}
        for step in steps:
            if step.writes:
                first_of_kind.setdefault(step.name.kind, step.name)
        return {name: self._key_of(name) for name in first_of_kind.values()}

    def _key_of(self, name: Name) -> str:
        return self._client.keys(name.budget(self._client))["balance"]

    def _replay(self, before: int, skip: Collection[str]) -> _Replay:
        first_late_id = self._rows.first_id_after(before)  # ids keep growing when a clock steps back
        late_rows = self._rows.read(account_changes.c.entry_id >= first_late_id) if first_late_id else ()
        replay = _Replay(before, {_Request.of(row) for row in late_rows if row.request}, skip)
        for row in self._rows.read():
            replay.last_ids[row.name] = row.entry_id
            if first_late_id and row.entry_id >= first_late_id:
                replay.add_late(row)
            else:
                replay.add_early(row)
        return replay

    async def _make_step(self, name: Name, account: _Account) -> Step:
        now = time.time_ns() // 1_000_000
        planned = _to_value(account.planned, now)
        try:
            in_redis = await self._read(name)
        except redislock.CorruptBalanceError, redislock.WrongTypeError:
            in_redis = Value("unknown")
        except redislock.Error:
            raise
        except ValueError:  # the table has an invalid name
            return Step(name, "by_hand", planned, redis=Value("unknown"))
        if "\\0" in name.account and in_redis.state == "missing":  # the real name may have a zero byte
            return Step(name, "by_hand", planned, in_redis)
        action = account.choose_action(in_redis, now)
        return Step(name, action, Value("unknown") if action == "by_hand" else planned, in_redis)

    async def _read(self, name: Name) -> Value:
        """The application is stopped, so several pages of reservations also give the exact total."""
        budget = name.budget(self._client)
        total = total_of(await self._client.reservations(budget))
        if total is None:
            return Value("missing")
        return Value("exists", total, await self._client.expires_at(budget))

    # ---- Writing

    def write(self, plan: Plan) -> None:
        """Carry out a plan. Raise `redislock.Error`, with what to correct, if a total may be wrong."""
        # In this order, because a relay stores an entry's rows before it deletes the entry.
        if plan.uncopied or self._count_uncopied() or self._rows.count() != plan.row_counts.all:
            raise redislock.Error(
                "changes have arrived while the plan was made, so nothing was written; stop the application"
            )
        self._advance_stream(plan.last_ids)
        if not plan.writes:
            self.wait_for_relay()  # with `acks`, it waits until the replicas have the new ids
            return
        first, *others = plan.writes
        written = self._write_steps([first], plan.memo)
        try:  # before a wrong table can change further accounts
            self._check_table(plan, written)
        except redislock.Error as error:
            raise redislock.Error(
                f"it has written only the {first.name.kind} {first.name.account}, "
                f"which you must check by hand after the repetition, because {error}"
            ) from error
        if others:
            written += self._write_steps(others, plan.memo)
            self._check_table(plan, written)

    def _advance_stream(self, last_ids: Mapping[Name, str]) -> None:
        """Let all new entries sort after the rows of their accounts."""
        greatest: dict[str, str] = {}
        for name, entry_id in last_ids.items():
            part = self._part_of(name)
            greatest[part] = max(entry_id, greatest.get(part, ""))
        try:
            self._calls.for_each(
                "preparing the stream", lambda part: advance(self._client, part, greatest[part]), [*greatest]
            )
        except redislock.Error as error:
            raise redislock.Error(
                f"it cannot add to the stream ({error}), so no account was written; correct the cause"
            ) from error

    def _part_of(self, name: Name) -> str:
        try:
            return self._stream.part_of(self._key_of(name))
        except ValueError:  # the table has an invalid name
            return self._stream.key

    def _check_table(self, plan: Plan, written: int) -> None:
        """Wait for the relay. Raise an error unless the table has gained exactly the `written` rows."""
        self.wait_for_relay()
        counts = self._count_rows(plan.memo)
        if counts.own < plan.row_counts.own + written:
            raise redislock.Error(
                "the table has not received the rebuild's rows; "
                "check that --database names the database of all relays, and no copy"
            )
        if counts.all != plan.row_counts.all + written:
            raise redislock.Error(
                "other changes have arrived meanwhile, and may have been overwritten; "
                "stop the application, with all its workers"
            )

    def _write_steps(self, steps: list[Step], memo: str) -> int:
        return sum(self._calls.for_each("writing", lambda step: self._write_step(step, memo), steps))

    async def _write_step(self, step: Step, memo: str) -> int:
        """Write one account, and return the number of rows that this adds to the table."""
        budget, planned = step.name.budget(self._client), step.planned
        try:
            if planned.total is not None and await self._init(
                budget, planned.total, planned.expires_at, memo
            ):
                return 1
            return await self._end(budget, memo)
        except redislock.Error as error:
            raise redislock.Error(
                f"it has stopped at the {step.name.kind} {step.name.account} ({error}); correct the cause"
            ) from error

    async def _end(self, budget: str | Stock, memo: str) -> int:
        """End an account in Redis and in the table, and return the number of rows."""
        if await self._delete(budget, memo):
            return 1
        # `delete` writes a row only if the account exists. If the rebuild is interrupted between the next two
        # calls, the account expires before the application starts.
        placeholder_end = datetime.now(UTC) + _PLACEHOLDER_LIFETIME
        return sum([await self._init(budget, 0, placeholder_end, memo), await self._delete(budget, memo)])

    async def _init(self, budget: str | Stock, total: int, expires_at: datetime | None, memo: str) -> bool:
        return _was_written(await self._client.init(budget, total, expires_at=expires_at, memo=memo))

    async def _delete(self, budget: str | Stock, memo: str) -> bool:
        return _was_written(await self._client.delete(budget, memo=memo))


def _was_written(result: redislock.Result) -> bool:
    if result.status not in ("ok", "missing"):
        raise redislock.Error(f"the status was {result.status}; check that a relay runs")
    return result.status == "ok"
