"""The types of the methods for accounts, and the checks of their arguments that the core does not make."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any, NamedTuple, Self

if TYPE_CHECKING:
    from collections.abc import Iterable


class Account(NamedTuple):
    """An account as a rule of `Client.change` sees it."""

    user: Any
    balance: int


class OpenReservation(NamedTuple):
    """Money that is reserved on an account, or units of a stock."""

    request_id: str
    amount: int
    expires_in: float
    """Seconds until it expires."""


class OpenReservations(tuple[OpenReservation, ...]):  # noqa: SLOT001 - a tuple cannot have a slot for `balance`
    """The open reservations of an account, the first to expire first."""

    balance: int | None
    """What can be spent, or None without an account. `Client.reservations` says when it was read."""

    def __new__(cls, reservations: Iterable[OpenReservation] = (), balance: int | None = None) -> Self:
        self = super().__new__(cls, reservations)
        self.balance = balance
        return self

    @property
    def total(self) -> int:
        """The sum of their amounts."""
        return sum(reservation.amount for reservation in self)


def check_rule(rule: Any, strategy: str, *, awaits: bool) -> None:
    """Raise an error unless `Client.change` can call this rule with this strategy."""
    if strategy not in ("watch", "lock"):
        raise ValueError('strategy must be "watch" or "lock"')
    if not callable(rule):
        raise TypeError(f"rule must be a function, not {type(rule).__name__}")
    if inspect.iscoroutinefunction(rule):
        if not awaits:
            raise TypeError("rule must not be a coroutine function; use redislock.asyncio.Client")
        if strategy == "watch":
            raise TypeError('rule is a coroutine function, which needs strategy="lock"')


def check_supports_acks(strategy: str, acks: object) -> None:
    """Raise ValueError if the strategy cannot wait for the `acks` of a call."""
    if acks and strategy == "naive":
        raise ValueError("the naive strategy does not support acks")
