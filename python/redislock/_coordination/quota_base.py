"""The common base of the blocking and the asyncio quota: finds calendar periods, and reads results."""

from __future__ import annotations

import operator
import time
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeAlias, get_args

from redislock._base.limits import MAX_AMOUNT
from redislock._base.pickling import OnlyCopyable

if TYPE_CHECKING:
    from datetime import tzinfo

    from redislock._core import Accounts, BudgetReply

PeriodUnit: TypeAlias = Literal["day", "week", "month", "year"]

_MONDAY = date(2001, 1, 1)  # the first period begins here or any number of periods earlier
_DAYS = {"day": 1, "week": 7}
_MONTHS = {"month": 1, "year": 12}


class QuotaResult(NamedTuple):
    """The result of a request to a quota. True if the call was allowed. Durations are in seconds."""

    allowed: bool
    """Whether the call was allowed, and counted."""
    remaining: int
    """How much is left in this period."""
    retry_after: float
    """Time until the next period begins; 0 if the call was allowed."""
    reset_after: float
    """Time until the next period begins."""
    reset_at: datetime
    """When the next period begins, in the time zone of the quota."""

    def __bool__(self) -> bool:
        return self.allowed


class QuotaName:
    """Stands for a quota in results, if the caller did not name the quota. It is equal to this quota."""

    def __init__(self, name: str, per: str) -> None:
        self.name = name
        self.per = per

    def __eq__(self, other: object) -> bool:
        if isinstance(other, (QuotaName, BaseQuota)):
            return (self.name, self.per) == (other.name, other.per)
        return NotImplemented

    def __hash__(self) -> int:
        return hash((self.name, self.per))

    def __repr__(self) -> str:
        return f"QuotaName({self.name!r}, {self.per!r})"


class Period(NamedTuple):
    """From `begin` to before `end`, in seconds since 1970."""

    begin: int
    end: int


class QuotaSource(NamedTuple):
    """A quota in one period, as the native core reads it."""

    name: str
    per: str
    begin: int
    end: int
    limit: int


class QuotaAt:
    """Stands for a quota in a request, but keeps its period."""

    def __init__(self, source: QuotaSource) -> None:
        self._source = source


def find_period(per: PeriodUnit, zone: tzinfo, at: int, start: date | None = None) -> Period:
    """Return the period that contains a time, in seconds since 1970. See `Quota` for `start`."""
    first = start or _MONDAY

    def first_day(number: int) -> date:
        if per in _DAYS:
            return first + timedelta(days=number * _DAYS[per])
        months = first.year * 12 + first.month - 1 + number * _MONTHS[per]
        following = date((months + 1) // 12, (months + 1) % 12 + 1, 1)
        days = (following - timedelta(days=1)).day  # in this month
        return date(months // 12, months % 12 + 1, min(first.day, days))

    def begin(number: int) -> int:  # if daylight saving time skips midnight, this is the end of the gap
        day = first_day(number)
        return int(datetime(day.year, day.month, day.day, tzinfo=zone).timestamp())

    today = datetime.fromtimestamp(at, zone).date()
    if per in _DAYS:
        number = (today - first).days // _DAYS[per]
    else:
        number = ((today.year - first.year) * 12 + today.month - first.month) // _MONTHS[per]
    while begin(number) > at:
        number -= 1
    # If clocks are set back just after midnight, they show the previous day again. It does not begin again.
    while begin(number + 1) <= at:
        number += 1
    return Period(begin(number), begin(number + 1))


def find_zone(tz: str) -> tzinfo:
    """Return a time zone. "UTC" does not need the time zone database."""
    if not isinstance(tz, str):
        raise TypeError(f"tz must be a name like 'Europe/Berlin', not {type(tz).__name__}")
    if tz == "UTC":
        return UTC
    from zoneinfo import ZoneInfo

    try:
        return ZoneInfo(tz)
    except (KeyError, ValueError, OSError):  # OSError: the name of a folder, such as "Europe"
        raise ValueError(
            f"tz={tz!r} is not in this machine's time zone database. If the name is correct, the database is "
            "missing or old: pip install tzdata"
        ) from None


class BaseQuota(OnlyCopyable):
    """The methods of a quota that send nothing."""

    def __init__(
        self, client: Any, name: str | int, limit: int, per: PeriodUnit, *, start: date | None, tz: str
    ) -> None:
        if per not in get_args(PeriodUnit):
            raise ValueError(f"per must be 'day', 'week', 'month' or 'year', not {per!r}")
        if type(start) not in (date, type(None)):
            raise TypeError(f"start must be a datetime.date, not {type(start).__name__}")
        if type(limit) is not int:
            raise TypeError(f"limit must be an int, not {type(limit).__name__}")
        if not 0 <= limit <= MAX_AMOUNT:
            raise ValueError("limit must be from 0 to 10^15-1")
        self._accounts: Accounts = client._accounts
        self._run = client._run
        self._name = name if isinstance(name, str) else str(operator.index(name))  # as for accounts
        self._limit = limit
        self._per = per
        self._start = start
        self._zone = find_zone(tz)
        # By the clock of this machine. If it is wrong, the server's first reply corrects the period.
        self._set_time(int(time.time()))
        self._accounts.quota(self)  # only checks the name: nothing is sent

    @property
    def name(self) -> str:
        """The name of the quota."""
        return self._name

    @property
    def per(self) -> PeriodUnit:
        """The length of a period."""
        return self._per

    @property
    def limit(self) -> int:
        """How much may be used in each period."""
        return self._limit

    def __eq__(self, other: object) -> bool:
        return QuotaName(self._name, self._per) == other

    def __hash__(self) -> int:
        return hash((self._name, self._per))

    def __repr__(self) -> str:
        start = "" if self._start is None else f" from {self._start}"
        return (
            f"<{type(self).__qualname__} {self._name!r}: {self._limit} per {self._per}{start}, {self._zone}>"
        )

    def _set_time(self, seconds: int) -> None:
        """Set the time that decides which period is the current one."""
        period = find_period(self._per, self._zone, seconds, self._start)
        self._source = QuotaSource(self._name, self._per, period.begin, period.end, self._limit)

    def _at(self, period: tuple[int, int]) -> QuotaAt:
        return QuotaAt(QuotaSource(self._name, self._per, *period, self._limit))

    def _period_of(self, call: QuotaResult) -> Period:
        if not call.allowed:
            raise ValueError("call was refused, so nothing was counted; adjust only calls that were allowed")
        return find_period(self._per, self._zone, int(call.reset_at.timestamp()) - 1, self._start)

    def _to_result(self, reply: BudgetReply) -> QuotaResult | None:
        """Return the result. If the quota has another period now, return None; the next request uses it."""
        now, allowed = reply.server_ms // 1000, reply.status == "ok"
        if reply.has_other_period:
            self._set_time(now)
            return None
        [remaining] = reply.balances  # None: a repeated request has arrived after the end of the period
        left = float(max(0, self._source.end - now))
        return QuotaResult(
            allowed=allowed,
            remaining=self._limit if remaining is None else min(self._limit, remaining),
            retry_after=0.0 if allowed else left,
            reset_after=left,
            reset_at=datetime.fromtimestamp(self._source.end, self._zone),
        )
