"""The commands that reserve money on an account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from redislock._base.durations import DEFAULT_HOLD
from redislock._base.limits import MAX_AMOUNT
from redislock._base.text import brief_duration
from redislock.cli._common import (
    Hold,
    Output,
    argument,
    integer,
    list_amounts,
    print_table,
    why_missing,
    with_accounts,
)
from redislock.cli._group import AmountCommand, print_text
from redislock.cli.accounts import Amount, Floor, User, no_account, show_change

if TYPE_CHECKING:
    import redislock

ReservationId = Annotated[str, argument("ID", "Id of the reservation.")]

app = typer.Typer()


@app.command(cls=AmountCommand)
@with_accounts
def reserve(
    client: redislock.Client,
    user: User,
    amount: Amount,
    reservation_id: ReservationId,
    *,
    hold: Hold = DEFAULT_HOLD,
    floor: Floor = None,
) -> Output:
    """Reserve a part of a balance, until it is confirmed or cancelled or expires.

    The same id reserves only once.

    Examples:
        redislock reserve alice 500 req-81
        redislock reserve alice 500 req-81 --hold 120 --floor -1000
    """
    result = client.reserve(user, amount, reservation_id, hold=hold, floor=floor).result
    return show_change(result, user, _describe(result, reservation_id))


@app.command(cls=AmountCommand)
@with_accounts
def confirm(
    client: redislock.Client,
    user: User,
    reservation_id: ReservationId,
    amount: Annotated[
        int | None,
        argument("AMOUNT", "Amount to charge. Default: the reserved amount.", integer(0, MAX_AMOUNT)),
    ] = None,
) -> Output:
    """Charge a reservation, even if it has expired, and return what is left of it.

    Exit code 1 if the balance was sufficient only for a part of the amount, or if nothing was charged.

    Examples:
        redislock confirm alice req-81
        redislock confirm alice req-81 312
    """
    result = client.confirm(user, reservation_id, amount)
    return _show_reservation(client, result, user, reservation_id)


@app.command()
@with_accounts
def cancel(client: redislock.Client, user: User, reservation_id: ReservationId) -> Output:
    """Return the money of a reservation to the balance.

    Exit code 1 if there is no such reservation.

    Examples:
        redislock cancel alice req-81
    """
    result = client.cancel(user, reservation_id)
    return _show_reservation(client, result, user, reservation_id)


@app.command()
@with_accounts
def extend(
    client: redislock.Client, user: User, reservation_id: ReservationId, hold: Hold = DEFAULT_HOLD
) -> Output:
    """Let a reservation last longer.

    Exit code 1 if there is no such reservation.

    Examples:
        redislock extend alice req-81 --hold 120
    """
    result = client.extend(user, reservation_id, hold)
    return _show_reservation(client, result, user, reservation_id)


@app.command()
@with_accounts
def reservations(client: redislock.Client, user: User) -> Output:
    """List the open reservations of an account, and their total.

    Examples:
        redislock reservations alice
        redislock reservations alice --json
    """
    found = client.reservations(user)
    missing = not found and client.balance(user) is None

    def print_reservations() -> None:
        rows = ((f"{each.amount:,}", brief_duration(each.expires_in), each.id) for each in found)
        print_table(("reserved", "expires in"), ("id",), rows)
        print_text(f"{found.total:,} in total")

    data = {"user": user, "total": found.total, "reservations": [each._asdict() for each in found]}
    text = print_reservations if found else f"{user} has no open reservations"
    return Output(data, text, no_account(user) if missing else "")


def _describe(result: redislock.Result, reservation_id: str) -> str:
    return f"reservation {reservation_id} is {result.state}"


def _show_reservation(
    client: redislock.Client, result: redislock.Result, user: str, reservation_id: str
) -> Output:
    """Return the output for a change of a reservation."""
    change = _describe(result, reservation_id)
    too_low = list_amounts(result.shortfalls, "{name} had {amount:,} too little")
    has_account = result or client.balance(user) is not None
    return show_change(
        result,
        user,
        change,
        partial=f"{change}, but {too_low}",
        missing=why_missing(user, reservation_id, result.state) if has_account else no_account(user),
    )
