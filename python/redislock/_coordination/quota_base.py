"""The common base of the blocking and the asyncio quota: finds calendar periods, and reads results."""

from __future__ import annotations

import math
import time
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias, get_args

from redislock._base.import_lock import import_lock
from redislock._base.limits import MAX_AMOUNT
from redislock._base.pickling import OnlyCopyable
from redislock._base.result import BudgetName, Source
from redislock._base.text import to_name

if TYPE_CHECKING:
    from datetime import tzinfo

    from redislock._base.client_parts import ClientParts
    from redislock._core import BudgetReply

PeriodUnit: TypeAlias = Literal["hour", "day", "week", "month", "year"]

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
    reset_at: datetime | None
    """When the next period begins, in the time zone of the quota. None if it never does; then the durations
    are infinite."""
    used: int
    """The usage in this period, with what is reserved. It exceeds the limit if `confirm` has charged more, or
    if the limit was lowered."""

    def __bool__(self) -> bool:
        return self.allowed


class Period(NamedTuple):
    """From `begin` to before `end`, in seconds since 1970."""

    begin: int
    end: int


def find_period(per: PeriodUnit, zone: tzinfo, at: int, start: date | None = None) -> Period:
    """Return the period that contains a time, in seconds since 1970. See `Quota` for `start`."""
    if per == "hour":  # by standard time, because daylight saving time can shift clocks by half an hour
        local = datetime.fromtimestamp(at, zone)
        offset = (local.utcoffset() or timedelta()) - (local.dst() or timedelta())
        hour = at - (at + int(offset.total_seconds())) % 3600
        return Period(hour, hour + 3600)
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
    try:
        with import_lock:  # `ZoneInfo` can import tzdata
            from zoneinfo import ZoneInfo

            return ZoneInfo(tz)
    except (KeyError, ValueError, OSError):  # OSError: the name of a folder, such as "Europe"
        raise ValueError(
            f"tz={tz!r} is not in this machine's time zone database. If the name is correct, the database is "
            "missing or old: pip install tzdata"
        ) from None


class BaseQuota(OnlyCopyable, BudgetName):
    """The methods of a quota that send nothing. With a `buyer`, it is a limit in the stock `name`."""

    def __init__(
        self,
        client: ClientParts,
        name: str | int,
        limit: int,
        per: PeriodUnit | None,
        *,
        start: date | None,
        tz: str,
        buyer: str | None = None,
    ) -> None:
        if per not in get_args(PeriodUnit) and (per is not None or buyer is None):
            raise ValueError(f"per must be 'hour', 'day', 'week', 'month' or 'year', not {per!r}")
        if type(start) not in (date, type(None)):
            raise TypeError(f"start must be a datetime.date, not {type(start).__name__}")
        if type(limit) is not int:
            raise TypeError(f"limit must be an int, not {type(limit).__name__}")
        if not 0 <= limit <= MAX_AMOUNT:
            raise ValueError("limit must be from 0 to 10^15-1")
        self._accounts = client._accounts
        self._run = client._run
        unit = to_name("per", per or "ever")
        kind = f"quota:{unit}" if buyer is None else f"limit:{unit}:{buyer}"
        self._source = Source(to_name("the name of a quota", name), kind, limit=limit)
        self._per = per
        self._start = start
        self._zone = find_zone(tz)
        # By the clock of this machine. If it is wrong, the server's first reply corrects the period.
        self._set_time(int(time.time()))
        self._accounts.check_quota(self)

    @property
    def per(self) -> PeriodUnit | None:
        """The length of a period. None for a buyer's limit that never begins anew."""
        return self._per

    @property
    def limit(self) -> int:
        """How much may be used in each period."""
        return self._source.limit

    def __repr__(self) -> str:
        _, *buyer = self.kind.split(":", 2)[1:]
        name = " for ".join(map(repr, [self.name, *buyer]))
        start = "" if self._start is None else f" from {self._start}"
        period = "" if self._per is None else f" per {self._per}{start}, {self._zone}"
        return f"<{type(self).__qualname__} {name}: {self.limit}{period}>"

    def _set_time(self, seconds: int) -> None:
        """Set the time that decides which period is the current one."""
        if self._per is not None:
            period = find_period(self._per, self._zone, seconds, self._start)
            self._source = self._source._replace(begin=period.begin, end=period.end)

    def _to_result(self, reply: BudgetReply, end: int) -> QuotaResult | None:
        """Return the result of a request for the period with this end.

        If the quota has another period now, return None; the next request uses it.
        """
        now, allowed = reply.server_ms // 1000, reply.status == "ok"
        if reply.has_other_period:
            self._set_time(now)
            return None
        left = float(max(0, end - now)) if end else math.inf
        return QuotaResult(
            allowed=allowed,
            remaining=max(0, self.limit - reply.used),
            retry_after=0.0 if allowed else left,
            reset_after=left,
            reset_at=datetime.fromtimestamp(end, self._zone) if end else None,
            used=reply.used,
        )
