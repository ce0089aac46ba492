"""Reads the total of an account or a stock, even while thousands of its reservations expire."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import redislock
from redislock import Client, OpenReservation, OpenReservations
from redislock.locust._classes import Balances, ConsistencyError

_MAX_READS: Final = 20  # of an account that calls keep changing
_READ_TIMEOUT: Final = 120  # seconds to read the reservations of an account; there can be millions
_PAGE: Final = 1000  # see `Client.reservations`


class Total(NamedTuple):
    """A balance plus its open reservations."""

    amount: int | None
    """None if the budget does not exist."""
    reserved: int = 0


def read_total(client: Balances, user: Any) -> Total:
    """Return the total of an account or a stock.

    A reading of several pages returns the balance at its start, and can miss reservations that expire while
    it runs. So the total is its balance, plus those reservations of the previous reading that were still open
    at its start. This sum can be wrong if the last reservation expires meanwhile, or if a call changes the
    account. So the next reading must give the same total.
    """
    if not isinstance(client, Client):
        return Total(client.balance(user))
    previous: Sequence[OpenReservation] = ()
    previous_total = None
    for _ in range(_MAX_READS):
        found = _read_reservations(client, user)
        if found.balance is None:
            return Total(None)
        if len(found.open) < _PAGE:  # one page comes from one moment
            return Total(found.balance + found.reserved, found.reserved)
        if previous:
            total = found.balance + _sum_still_open(previous, found.open)
            if total == previous_total:
                return Total(total, total - found.balance)
            previous_total = total
        previous = found.open
    raise ConsistencyError(f"the reservations of {user} keep changing")


def _read_reservations(client: Client, user: Any) -> OpenReservations:
    """Exceed the client's timeout only if the server replies, so that a dead one ends the check soon."""
    try:
        return client.reservations(user)
    except redislock.TimeoutError:
        client.expires_at(user)  # any short call to the account's server
        return client.reservations(user, timeout=_READ_TIMEOUT)


def _sum_still_open(earlier: Sequence[OpenReservation], later: Sequence[OpenReservation]) -> int:
    """Return the sum of the reservations in `earlier` that were still open when the `later` reading began.

    Both readings must end with the same reservation. The decrease of its `expires_in` is the time between
    them. Ids are not unique: ``("promo", "ann")`` and ``("promo", "bob")`` can use the same id in `promo`.
    """
    elapsed_ms = _ms_left(earlier[-1]) - _ms_left(later[-1])
    return sum(each.amount for each in earlier if _ms_left(each) > elapsed_ms)


def _ms_left(reservation: OpenReservation) -> int:
    """Return whole milliseconds, as the server counts them, so that comparisons are exact."""
    return round(reservation.expires_in * 1000)
