"""The command that shows or resets a quota."""

from __future__ import annotations

from datetime import date, datetime
from typing import TYPE_CHECKING, Annotated, Any, Final, cast

import typer

from redislock._base.limits import MAX_AMOUNT
from redislock.cli._common import Output, argument, choice, flag, integer, option, with_accounts
from redislock.cli._group import AmountCommand

if TYPE_CHECKING:
    import redislock

app = typer.Typer()

_PERIODS: Final = ("hour", "day", "week", "month", "year")


def _read_date(value: object) -> date:
    try:
        return date.fromisoformat(str(value))
    except ValueError:
        raise typer.BadParameter(f"must be a date like 2026-01-17, not {value!r}") from None


@app.command(cls=AmountCommand)
@with_accounts
def quota(
    client: redislock.Client,
    name: Annotated[str, argument("NAME", "Name of the quota.")],
    limit: Annotated[int, argument("LIMIT", "How much may be used in each period.", integer(0, MAX_AMOUNT))],
    *,
    per: Annotated[str, option("PERIOD", "hour, day, week, month or year.", choice(*_PERIODS))] = "month",
    start: Annotated[
        date | None,
        option("DATE", "First day of any period. Default: a Monday, the 1st, or January 1st.", _read_date),
    ] = None,
    tz: Annotated[str, option("ZONE", "Time zone in which the days begin, e.g. Europe/Berlin.")] = "UTC",
    reset: Annotated[
        bool, flag("Set the usage in this period to 0, and end what is reserved.", "--reset")
    ] = False,
) -> Output:
    """Show what is left of a quota, and when the next period begins.

    Use the same --per, --start and --tz as your program. Otherwise, you see another period.

    Examples:
        redislock quota acme:tokens 1000000
        redislock quota acme:tokens 1000000 --tz Europe/Berlin --json
        redislock quota acme:calls 500 --per day --reset
    """
    period: Any = per
    chosen = client.quota(name, limit, period, start=start, tz=tz)
    if reset:
        chosen.reset()
    found = chosen.peek()
    reset_at = cast("datetime", found.reset_at)  # only the limit of a buyer can have no period
    begins = reset_at.isoformat(sep=" ", timespec="minutes")
    data = {
        "name": name,
        "limit": limit,
        "used": found.used,
        "remaining": found.remaining,
        "reset_after": found.reset_after,
        "reset_at": reset_at.isoformat(),
    }
    text = f"{name} has {found.remaining:,} of {limit:,} left; the next {per} begins {begins}"
    return Output(data, text)
