"""Counts the results of requests in each process, and adds up the counts of several processes.

Latencies are stored in HDR histograms, which can be merged without error, so percentiles over several
processes are exact.
"""

from __future__ import annotations

import dataclasses
import time
from collections import Counter, defaultdict, deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from redislock import Status, _core
from redislock.load._report import Latency
from redislock.locust._turns import Turns

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from redislock._base.text import Id


UNKNOWN: Final = "unknown"
STOPPED: Final = "stopped"
"""The outcome is unknown, because the user was stopped during the request."""
ERROR: Final = "error"
EXPECTED: Final = tuple(status.value for status in Status)
SUCCESSFUL: Final = ("ok", "partial")
STATUSES: Final = (*EXPECTED, UNKNOWN, STOPPED, ERROR)
TIMED_OUT: Final = "timed_out"
"""Counted in addition to the status, which is `ERROR` or `UNKNOWN`."""
ANY_ACCOUNT: Final = ""
"""Stands for the account if it is not known which ones a request may have changed."""

# Remembered idempotency keys and payments. A repetition of an older one counts as unknown.
_MAX_KEYS: Final = 100_000
_MAX_SAMPLES: Final = 900  # for the charts, one per second
_MIN_SPAN: Final = 0.5  # seconds; the rate of a shorter sample would be inexact


@dataclasses.dataclass
class Money:
    """The changes of one account by the users of one class."""

    ok: int = 0
    unknown: int = 0
    unknown_count: int = 0
    deposits: int = 0
    reset: int = 0
    """How often a user has set or deleted the balance, or changed it by an unknown amount. If this is not 0,
    the balance cannot be checked."""
    reservations: int = 0
    """How often a user has tried to reserve money."""
    floor: int = 0
    """The lowest balance that a call allowed."""

    def add_change(self, amount: int | None, *, known: bool) -> None:
        """Add a change by `amount`; None: by any amount. Unless it is `known`, it may not have happened."""
        if amount is None:
            self.reset += 1
            return
        self.deposits += max(0, amount)
        if known:
            self.ok += max(0, -amount)
        else:
            # An unknown deposit is in both sums, so the check accepts the balance with and without it.
            self.unknown += abs(amount)
            self.unknown_count += 1

    def add(self, other: Money) -> None:
        """Add the changes of others."""
        floor = min(self.floor, other.floor)
        for name, number in vars(other).items():
            setattr(self, name, getattr(self, name) + number)
        self.floor = floor


class _Counts:
    """The requests of one name: their statuses and latencies."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.latency = _core.Histogram()

    def add(self, counts: dict[str, int], encoded: bytes) -> None:
        """Count many requests; `encoded` is the histogram of their latencies."""
        self.counts.update(counts)
        self.latency.merge(encoded)


class Recorder:
    """Counts the requests of one process until `take` is called."""

    def __init__(self) -> None:
        self._counts: dict[str, _Counts] = {}
        self._keys: dict[tuple[str, str, str], None] = {}  # the oldest first
        self._payments: dict[tuple[str, object, str], Mapping[Any, int]] = {}  # the oldest first
        self._money: defaultdict[str, defaultdict[str, Money]] = defaultdict(lambda: defaultdict(Money))
        self._empty: dict[str, float] = {}
        self._started_at = time.monotonic()
        self.turns: Sequence[str] = ()
        """The strategies that take turns."""

    def restart_clock(self) -> None:
        """Count times from now."""
        self._started_at = time.monotonic()

    def add_empty(self, user: str) -> None:
        """Record that the balance of an account is too low for a withdrawal."""
        self._empty.setdefault(user, time.monotonic() - self._started_at)

    def count(self, name: str, status: str, seconds: float | None) -> None:
        """Count one request; `seconds` is None if its duration has no meaning."""
        counted = self._counts.get(name)
        if counted is None:
            counted = self._counts[name] = _Counts()
        counted.counts[status] += 1
        if seconds is not None:
            counted.latency.record(seconds)

    def money(self, owner: str, user: str) -> Money:
        """Return the object that records the changes of an account by a class."""
        return self._money[owner][user]

    def add_key(self, owner: str, user: str, key: str) -> bool:
        """Record an idempotency key; return whether it is new."""
        entry = (owner, user, key)
        if entry in self._keys:
            return False
        self._keys[entry] = None
        if len(self._keys) > _MAX_KEYS:
            del self._keys[next(iter(self._keys))]
        return True

    def add_payments(self, owner: str, request_id: Id, amounts: Mapping[Any, int]) -> None:
        """Record how much each account, stock and quota reserves or pays for a request, at most."""
        for source in amounts:
            self._payments[owner, source, str(request_id)] = amounts
            if len(self._payments) > _MAX_KEYS:
                del self._payments[next(iter(self._payments))]

    def payments(self, owner: str, source: object, request_id: Id) -> Mapping[Any, int] | None:
        """Return the amounts of a request of this process. `source` is one of their keys."""
        return self._payments.get((owner, source, str(request_id)))

    def take(self) -> dict[str, Any]:
        """Return the counts since the last call as plain data, and reset them."""
        names = {
            name: [dict(counted.counts), counted.latency.encode()]
            for name, counted in self._counts.items()
            if counted.counts
        }
        for name in names:
            self._counts[name].counts.clear()
            self._counts[name].latency.clear()
        money = [
            # As text, because the message format of Locust only has 64-bit integers.
            [owner, user, *map(str, vars(changes).values())]
            for owner, accounts in self._money.items()
            for user, changes in accounts.items()
        ]
        self._money.clear()
        empty, self._empty = self._empty, {}
        turns, self.turns = [f"withdraw_{strategy}" for strategy in self.turns], ()
        return {"names": names, "money": money, "empty": empty, "turns": turns}


class _Total(_Counts):
    def __init__(self, sampled_at: float) -> None:
        super().__init__()
        self.sampled_ok = 0
        self.sampled_at = sampled_at
        self.recent = _core.Histogram()  # since the last sample


class Sample(NamedTuple):
    """One second of a run."""

    at: float
    """Seconds since the run was started."""
    ok: dict[str, float]
    """Successful requests per second, by name."""
    p99: dict[str, float]
    """99th percentile of this second's latencies, in seconds, by name."""


class Totals:
    """The counts of all processes in one run."""

    def __init__(self) -> None:
        self._totals: dict[str, _Total] = {}
        self._money: dict[tuple[str, str], Money] = {}
        self._sampled_at = 0.0
        self.turns = Turns()
        self.has_successes = False
        """Whether any request succeeded, also before a reset."""
        self.empty: dict[str, float] = {}
        """Accounts whose balance became too low for a withdrawal, and seconds since the start of the run."""
        self.samples: deque[Sample] = deque(maxlen=_MAX_SAMPLES)

    def reset(self, at: float) -> None:
        """Clear the table and the charts, `at` seconds after the start. Keep what the check needs."""
        self._totals.clear()
        self.samples.clear()
        self._sampled_at = at

    def merge(self, delta: dict[str, Any], *, before_reset: bool = False) -> None:
        """Add the counts of a `Recorder`. Those from before a reset only count for the consistency check."""
        self.turns.names = delta["turns"] or self.turns.names
        for name, (counts, encoded) in delta["names"].items():
            self.has_successes |= bool(counts.get("ok"))
            if before_reset:
                continue
            total = self._totals.setdefault(name, _Total(self._sampled_at))
            total.add(counts, encoded)
            total.recent.merge(encoded)
        for owner, user, *numbers in delta["money"]:
            self._money.setdefault((owner, user), Money()).add(Money(*map(int, numbers)))
        for user, seconds in delta["empty"].items():
            self.empty[user] = min(seconds, self.empty.get(user, seconds))

    def sample(self, at: float) -> None:
        """Add a point to the charts. If requests take turns, only the turn that has just ended gets one."""
        totals = self._totals
        if len(self.turns.names) > 1:
            ended, at = self.turns.last_ended(at)
            totals = {name: total for name, total in totals.items() if name == ended}
        if at - self._sampled_at < _MIN_SPAN:
            return
        ok_rates: dict[str, float] = {}
        p99: dict[str, float] = {}
        for name, total in totals.items():
            ok = total.counts["ok"]
            ok_rates[name] = (ok - total.sampled_ok) / self.turns.seconds(name, total.sampled_at, at)
            total.sampled_ok, total.sampled_at = ok, at
            recent = Latency(**total.recent.summary())
            if recent.count:
                p99[name] = recent.p99
            total.recent.clear()
        self._sampled_at = at
        self.samples.append(Sample(round(at, 3), ok_rates, p99))

    def money(self, owners: Iterator[str], user: str) -> Money:
        """Return the sum of the changes of an account by these classes."""
        money = Money()
        for owner in owners:
            for account in (user, ANY_ACCOUNT):
                money.add(self._money.get((owner, account), Money()))
        return money

    @property
    def has_changes(self) -> bool:
        """Whether any change of a balance succeeded."""
        return any(money.ok or money.deposits or money.reset for money in self._money.values())

    def withdrawn(self, user: str) -> int:
        """Return the sum of the successful withdrawals from an account."""
        return sum(money.ok for (_, account), money in self._money.items() if account == user)

    def rows(self) -> list[tuple[str, dict[str, int], Latency]]:
        """Return name, counts and latency of each kind of request, sorted by name."""
        return [
            (name, dict(total.counts), Latency(**total.latency.summary()))
            for name, total in sorted(self._totals.items())
        ]

    def count(self, status: str) -> int:
        """Return the number of requests with this status."""
        return sum(total.counts[status] for total in self._totals.values())
