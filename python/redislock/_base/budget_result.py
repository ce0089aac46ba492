"""The result of a request that concerns one or more budgets, on Redis and in SQL databases."""

from __future__ import annotations

import operator
from typing import TYPE_CHECKING, Any, NamedTuple

from redislock._base.limits import MAX_AMOUNT

if TYPE_CHECKING:
    from redislock._base.status import Status


class BudgetResult(NamedTuple):
    """The result of a request that concerns one or more budgets. True if its status is ``ok``.

    A budget is an account, a quota, or a tuple of them.
    """

    status: Status
    """``ok``, ``insufficient``, ``partial``, ``missing`` (no such account or reservation), ``overflow`` or
    ``retry_later``. From a SQL database also ``lock_busy``, ``lock_lost`` or ``conflict``."""
    balances: dict[Any, int]
    """The balance of each budget after the request; of a quota or a tuple, what it can still pay. After a
    refusal, all budgets that exist."""
    amounts: dict[Any, int] = {}  # noqa: RUF012 - nothing changes it
    """What each account and quota has reserved or paid, also those inside tuples. After `move`, the
    changes."""
    shortfalls: dict[Any, int] = {}  # noqa: RUF012
    """What budgets did not pay, because they were too low."""
    refused_by: Any = None
    """One of the budgets that refused."""
    state: str | None = None
    """Of the reservation: ``reserved``, ``confirmed``, ``cancelled`` or ``expired``."""
    attempts: int = 1
    elapsed: float = 0.0
    """Seconds from the call to its outcome."""
    replayed: bool = False
    """Whether this is the stored result of an earlier call."""

    def __bool__(self) -> bool:
        return self.status == "ok"

    @property
    def balance(self) -> int | None:
        """The balance if there is only one budget; None if it is not known, or if there are several."""
        return next(iter(self.balances.values())) if len(self.balances) == 1 else None

    @property
    def shortfall(self) -> int:
        """The sum of what was not paid. Use `shortfalls` if the budgets have different units."""
        return sum(self.shortfalls.values())

    def as_dict(self) -> dict[str, Any]:
        """Return the fields as a new dict."""
        return self._asdict()


def transfer_changes(source: str | int, target: str | int, amount: int) -> dict[str | int, int]:
    """Return the changes of a transfer. Raise an error if they are invalid."""
    kind = type(amount).__name__
    if kind in ("bool", "bool_") or not hasattr(amount, "__index__"):  # Python's and NumPy's booleans
        raise TypeError(f"amount must be an int in the smallest unit, like cents, not {kind}")
    number = operator.index(amount)
    if number < 1:
        raise ValueError("amount must be at least 1")
    if number > MAX_AMOUNT:
        raise OverflowError("amount must be at most 10^15-1")
    if str(source) == str(target):
        raise ValueError("source and target must be two accounts")
    return {source: -number, target: number}
