"""The command that shows or corrects a quota."""

from __future__ import annotations

from datetime import date
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from redislock._base.limits import MAX_AMOUNT
from redislock.cli._common import Output, argument, choice, flag, integer, invalid, option, with_accounts
from redislock.cli._group import AmountCommand
from redislock.cli.accounts import IdempotencyKey, read_change

if TYPE_CHECKING:
    import redislock

app = typer.Typer()

_PERIODS: Final = ("day", "week", "month", "year")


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
    per: Annotated[str, option("PERIOD", "day, week, month or year.", choice(*_PERIODS))] = "month",
    start: Annotated[
        date | None,
        option("DATE", "First day of any period. Default: a Monday, the 1st, or January 1st.", _read_date),
    ] = None,
    tz: Annotated[str, option("ZONE", "Time zone in which the days begin, e.g. Europe/Berlin.")] = "UTC",
    adjust: Annotated[
        str | None,
        option("ID=CHANGE", "Correct what a request has used, e.g. req-81=-900 to give 900 back."),
    ] = None,
    idempotency_key: IdempotencyKey = None,
    reset: Annotated[
        bool, flag("Set the usage in this period to 0, and end what is reserved.", "--reset")
    ] = False,
) -> Output:
    """Show what is left of a quota, and when the next period begins.

    Use the same --per, --start and --tz as your program. Otherwise, you see another period.

    --adjust changes the period in which the request was charged. If this period is over, nothing happens.
    Exit code 1 if nothing was charged for the request.

    Examples:
        redislock quota acme:tokens 1000000
        redislock quota acme:tokens 1000000 --tz Europe/Berlin --json
        redislock quota acme:tokens 1000000 --adjust req-81=-900
        redislock quota acme:calls 500 --per day --reset
    """
    if reset and adjust is not None:
        invalid("--reset", "cannot be used with --adjust")
    if idempotency_key is not None and adjust is None:
        invalid("--idempotency-key", "needs --adjust")
    period: Any = per
    chosen = client.quota(name, limit, period, start=start, tz=tz)
    error = "" if adjust is None else _adjust(chosen, adjust, idempotency_key)
    if reset:
        chosen.reset()
    found = chosen.peek()
    begins = found.reset_at.isoformat(sep=" ", timespec="minutes")
    data = {
        "name": name,
        "limit": limit,
        "remaining": found.remaining,
        "reset_after": found.reset_after,
        "reset_at": found.reset_at.isoformat(),
    }
    text = f"{name} has {found.remaining:,} of {limit:,} left; the next {per} begins {begins}"
    return Output(data, text, error)


def _adjust(chosen: redislock.Quota, text: str, idempotency_key: str | None) -> str:
    """Correct what a request has used. Return an error message if the request is not known."""
    request, change = read_change("--adjust", text, "req-81=-900")
    try:
        chosen.adjust(request, change, idempotency_key=idempotency_key)
    except LookupError as error:
        return str(error)
    return ""
