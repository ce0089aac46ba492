"""The steps of `redislock audit`, which compares the totals in Redis with the table of changes.

Payments continue meanwhile, so a total in Redis belongs to an unknown moment between two entries:

1. Wait until the relay has copied the entries that exist. Read the whole table.
2. Read the position of the stream, some accounts, and the position again. Repeat this for all accounts.
3. Wait until the relay has copied the entries up to the last position. Read the new rows.
4. An account must have the table's total at the first position, or after an entry up to the second one.
   The rows of step 1 always count: a loss of data sets the position back, and the old total would fit.
5. Repeat steps 2 to 4 for the accounts that differ, because a failover can undo what was read.

On a cluster, ids grow only within a part of the stream. So each account has the positions of its own part.
"""

import contextlib
import functools
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, Literal, NamedTuple

import redislock
from redislock._tools.relay.database import Database
from redislock._tools.relay.entries import to_sortable
from redislock._tools.relay.in_flight import InFlight
from redislock._tools.relay.record_memo import check_balance_key
from redislock._tools.relay.repetitions import Repetitions
from redislock._tools.relay.rows import Rows
from redislock._tools.relay.schema import account_changes
from redislock._tools.relay.stream import Position, Stream
from redislock._tools.relay.totals import Gap, Name, Row, State, total_of

_MAX_RESERVATIONS: Final = 999  # `Client.reservations` reads so many at one moment
_PAUSE: Final = 0.05  # seconds
_CLUSTER_PAUSE: Final = 0.5  # seconds between two readings of the positions of many parts
_MAX_CLOCK_DIFFERENCE: Final = 60_000  # milliseconds, between the masters of a cluster


class Difference(NamedTuple):
    """One way in which Redis and the table disagree about an account or a stock."""

    problem: Literal[
        "total", "only_in_table", "only_in_redis", "unreadable", "hole", "opened_again", "repeated"
    ]
    name: Name
    redis: int | None
    """The total in Redis. For a hole or a `create`, the balance in that row."""
    table: int | None
    """The total that the rows give."""
    row: Row | None = None
    """The row that shows a hole, the `create`, or the repetition."""
    first_row: Row | None = None
    """The row that `row` repeats."""


class Report(NamedTuple):
    """The result of an audit."""

    stream: str
    began_at: int
    """The time of the server before any account was read, in milliseconds since 1970."""
    compared: int
    differences: list[Difference]
    not_compared: dict[Name, str]
    """With the reasons."""


class _Reading(NamedTuple):
    """What Redis had at some moment between two positions."""

    total: int | None
    """None if the account does not exist."""
    part: str
    before: Position
    after: Position


class Audit:
    """Compares one stream's accounts once. It changes no total.

    Args:
        client: lists the accounts. Its prefix names the stream to check.
        calls: reads the accounts and the stream. Its client must not have a change stream.
        database: has the table of changes.
        wait: seconds to wait for a relay that makes no progress, and for a failover.
        other_keys: accept another `balance_key` than that of the latest recording.
    """

    def __init__(
        self,
        client: redislock.Client,
        calls: InFlight,
        database: Database,
        *,
        wait: float,
        other_keys: bool = False,
    ) -> None:
        self._client = client
        self._calls = calls
        self._stream = Stream(client, calls)
        self._rows = Rows(database, self._stream.key, calls.show_progress)
        self._repetitions = Repetitions(self._rows)
        self._wait = wait
        self._other_keys = other_keys
        self._escaped: set[Name] = set()  # listed names that may stand for keys that are not UTF-8
        self._states: dict[Name, State] = {}
        self._gaps: defaultdict[Name, list[Gap]] = defaultdict(list)
        self._newest_ids: dict[Name, str] = {}  # of the rows that were read
        self._new_rows_after = ""  # rows that were not read have a greater id
        self._not_compared: dict[Name, str] = {}
        self._unreadable: set[Name] = set()

    def run(
        self, since: int = 0, accepted: Collection[str] = (), accepted_until: int | None = None
    ) -> Report:
        """Return the report, without the holes and reopened accounts before the time `since`.

        `accepted` has the `Row.entry` of repetitions that a person has examined. So are all up to the time
        `accepted_until`.

        Raises `redislock.Error` if the audit is not possible.
        """
        parts = self._stream.existing_parts()
        first = self._stream.positions(parts or [self._stream.key])
        began_at = min(position.now for position in first.values())
        self._wait_for_relay(first)  # otherwise, an account that only the stream has would be missed
        if not self._other_keys:
            check_balance_key(self._client, self._rows)
        for row in self._read_new_rows():
            self._add(row)
        self._new_rows_after = to_sortable(f"{began_at - _MAX_CLOCK_DIFFERENCE}-0")
        if not self._states and not parts:
            raise redislock.Error(
                f"neither Redis nor the table has the stream {self._stream.key}; check --prefix"
            )
        listed = self._retry(self._find_accounts)
        self._escaped = {name for name in listed if name.looks_escaped}
        names = self._states.keys() | listed
        differences = self._compare(names)
        differences = self._compare([difference.name for difference in differences])
        if self._retry(self._stream.is_on_replica):
            raise redislock.Error("the server is a replica, which can lag behind the table; use the master")
        for name in self._unreadable:
            differences.append(Difference("unreadable", name, None, self._states.get(name, State()).total))
        differences += self._list_gaps(since)
        differences += self._list_repetitions(accepted, accepted_until)
        differences.sort(key=lambda difference: difference.name)
        compared = len(names) - len(self._not_compared)
        return Report(
            self._stream.key, began_at, compared, differences, dict(sorted(self._not_compared.items()))
        )

    # ---- The table

    def _read_new_rows(self) -> Iterator[Row]:
        known_ids = dict(self._newest_ids)
        for row in self._rows.read(account_changes.c.entry_id > self._new_rows_after):
            name = row.name
            if row.entry_id > known_ids.get(name, ""):
                self._newest_ids[name] = row.entry_id
                yield row

    def _add(self, row: Row) -> State:
        """Add the next row, and return the new state of its account."""
        self._repetitions.add(row)
        name = row.name
        state = self._states.get(name, State())
        state.update_gaps(self._gaps[name], row)
        state = self._states[name] = state.after(row)
        return state

    def _list_gaps(self, since: int) -> Iterator[Difference]:
        for name, gaps in self._gaps.items():
            for problem, row, expected, _ in gaps:
                if row.at is None or row.at >= since:
                    yield Difference(problem, name, row.balance, expected, row)

    def _list_repetitions(self, accepted: Collection[str], until: int | None) -> Iterator[Difference]:
        for first, again in self._repetitions.find():
            if again.entry not in accepted and (until is None or (again.at or 0) > until):
                yield Difference("repeated", again.name, None, None, again, first)

    # ---- Redis

    def _find_accounts(self) -> set[Name]:
        return {Name("account", account) for account in self._client.accounts()}

    def _read_accounts(self, names: Collection[Name]) -> dict[Name, _Reading]:
        readings: dict[Name, _Reading] = {}
        for batch in self._calls.batches("reading Redis", sorted(names)):
            readings |= self._retry(functools.partial(self._read_batch, batch))
        return readings

    def _read_batch(self, names: Collection[Name]) -> dict[Name, _Reading]:
        parts = self._find_parts(names)
        totals: dict[Name, int | None] = {}

        async def read(name: Name) -> None:
            try:
                totals[name] = await self._read_total(name)
            except redislock.CorruptBalanceError, redislock.WrongTypeError:
                self._unreadable.add(name)
            except ValueError as error:
                self._not_compared[name] = str(error)

        before = self._stream.positions(parts.values())
        self._calls.together(read, parts)
        after = self._stream.positions(parts.values())
        return {
            name: _Reading(totals[name], part, before[part], after[part])
            for name, part in parts.items()
            if name in totals
        }

    def _find_parts(self, names: Collection[Name]) -> dict[Name, str]:
        client, parts = self._calls.client, {}
        for name in names:
            try:
                parts[name] = self._stream.part_of(client.keys(name.budget(client))["balance"])
            except ValueError as error:  # the table has an invalid name
                self._not_compared[name] = str(error)
        return parts

    async def _read_total(self, name: Name) -> int | None:
        client = self._calls.client
        found = await client.reservations(name.budget(client))
        if found.balance is None and name in self._escaped:
            raise ValueError("its key is not UTF-8")
        if found.balance is not None and len(found.open) > _MAX_RESERVATIONS:
            raise ValueError("it has 1,000 or more reservations")
        return total_of(found)

    def _wait_for_relay(self, positions: Mapping[str, Position]) -> None:
        """Wait until the relay has deleted each part's entries up to its position, and so has copied them."""

        def read_oldest_ids() -> dict[str, str]:
            return {
                part: present.oldest_id
                for part, present in self._stream.positions(waiting).items()
                if present.oldest_id and present.oldest_id <= positions[part].last_id
            }

        waiting = {part: position.oldest_id for part, position in positions.items() if position.oldest_id}
        deadline = time.monotonic() + self._wait
        while oldest_ids := self._retry(read_oldest_ids):
            if oldest_ids != waiting:
                waiting, deadline = oldest_ids, time.monotonic() + self._wait
            elif time.monotonic() > deadline:
                raise redislock.Error(
                    f"no relay has copied a change for {self._wait:g} s; redislock health may tell why"
                )
            self._calls.show_progress("waiting for the relay", 0, 0)
            time.sleep(_CLUSTER_PAUSE if self._stream.is_on_cluster else _PAUSE)

    def _retry[T](self, read: Callable[[], T]) -> T:
        """Repeat a reading while Redis cannot be reached, as during a failover."""
        deadline = time.monotonic() + self._wait
        while time.monotonic() < deadline:
            with contextlib.suppress(redislock.ConnectionError, redislock.TimeoutError):
                return read()
            time.sleep(_PAUSE)
        return read()

    # ---- The comparison

    def _compare(self, names: Collection[Name]) -> list[Difference]:
        readings = self._read_accounts(names)
        if not readings:
            return []
        oldest_first = sorted(readings.values(), key=lambda reading: reading.after.last_id)
        self._wait_for_relay({reading.part: reading.after for reading in oldest_first})
        # The states that each account may have had when it was read.
        possible = {name: [self._states.get(name, State())] for name in readings}
        for row in self._read_new_rows():
            name, state = row.name, self._add(row)
            if name in readings and row.entry_id <= readings[name].before.last_id:
                possible[name] = [state]
            elif name in readings and row.entry_id <= readings[name].after.last_id:
                possible[name].append(state)
        found = (self._find_difference(name, reading, possible[name]) for name, reading in readings.items())
        return [difference for difference in found if difference is not None]

    def _find_difference(self, name: Name, reading: _Reading, states: list[State]) -> Difference | None:
        if reading.total is None:
            if any(state.has_ended(reading.after.now) for state in states):
                return None
            return Difference("only_in_table", name, None, states[-1].total)
        # An account still exists in the millisecond in which it expires.
        totals = [state.total for state in states if not state.has_ended(reading.before.now - 1)]
        if not totals:
            return Difference("only_in_redis", name, reading.total, None)
        if reading.total in totals:
            return None
        if None in totals:
            self._not_compared[name] = "no row has its balance"
            return None
        return Difference("total", name, reading.total, totals[-1])
