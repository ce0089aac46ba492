"""The client of a Locust user: each call is one request in Locust's statistics."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from locust.exception import RescheduleTask

import redislock
from redislock import BudgetName, Result

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import datetime
    from typing import Self, TypeAlias

    from redislock._base.durations import Seconds
    from redislock._base.strategies import Strategy
    from redislock._base.text import Id
    from redislock.locust._meter import Changes, Meter

    AccountOrStock: TypeAlias = Id | BudgetName
    Budget: TypeAlias = AccountOrStock | tuple[Any, ...]

P = ParamSpec("P")
R = TypeVar("R")


# Each of these functions has the arguments of a request, and returns the changes of a successful one.


def _withdrawal(user: AccountOrStock, amount: int, **_: Any) -> Changes:
    return {user: -amount}


def _deposit(user: AccountOrStock, amount: int, **_: Any) -> Changes:
    return {user: amount}


def _transfer(source: Id, target: Id, amount: int, **_: Any) -> Changes:
    return {source: -amount, target: amount}


def _move(changes: Changes, **_: Any) -> Changes:
    return changes


def _reset(user: AccountOrStock, *_: Any, **__: Any) -> Changes:
    return {user: None}


def _expiry(user: AccountOrStock, at: datetime | None, **_: Any) -> Changes:
    return {} if at is None else {user: None}  # the account may be gone before the check


def _no_change(*_: Any, **__: Any) -> Changes:
    return {}


class NotReservedError(redislock.ReservationError, RescheduleTask):
    """Ends the current task, because nothing was reserved. Locust does not report it as an error."""


def _measured(
    method: Callable[Concatenate[Any, P], R], changes: Callable[..., Changes] | None = None, prefix: str = ""
) -> Callable[Concatenate[Any, P], R | None]:
    """Return a method that calls `method` of `self._target` as one request."""
    name = prefix + method.__name__

    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> R | None:
        request = partial(method, self._target, *args, **kwargs)
        bound_changes = None if changes is None else partial(changes, *args, **kwargs)
        result: R | None = self._meter.call(name, request, bound_changes, **kwargs)
        return result

    return call


class MeasuredClient:
    """The methods of `redislock.Client`; each call is one request in Locust's statistics.

    A request has the name of its method. A `redislock.Error` is reported as the request's exception, and the
    method returns None. Invalid arguments are bugs of the locustfile, and raise an exception. If a user is
    killed while a request changes something, the outcome is unknown: the request is reported with
    `StoppedError` and without a duration. Interrupted reads are not reported. This happens only if a call
    takes too long, because a user that is stopped first finishes its calls.
    """

    def __init__(self, client: redislock.Client, meter: Meter) -> None:
        self._target = client
        self._meter = meter

    create = _measured(redislock.Client.create, _no_change)  # checked accounts exist from the start
    init = _measured(redislock.Client.init, _reset)
    balance = _measured(redislock.Client.balance)
    deposit = _measured(redislock.Client.deposit, _deposit)
    deposit_naive = _measured(redislock.Client.deposit_naive, _deposit)
    withdraw_lua = _measured(redislock.Client.withdraw_lua, _withdrawal)
    withdraw_lock = _measured(redislock.Client.withdraw_lock, _withdrawal)
    withdraw_watch = _measured(redislock.Client.withdraw_watch, _withdrawal)
    withdraw_naive = _measured(redislock.Client.withdraw_naive, _withdrawal)
    transfer = _measured(redislock.Client.transfer, _transfer)
    move = _measured(redislock.Client.move, _move)
    cancel = _measured(redislock.Client.cancel, _no_change)
    extend = _measured(redislock.Client.extend, _no_change)
    reservations = _measured(redislock.Client.reservations)
    history = _measured(redislock.Client.history)
    outcome = _measured(redislock.Client.outcome)
    health = _measured(redislock.Client.health)
    delete = _measured(redislock.Client.delete, _reset)
    expire = _measured(redislock.Client.expire, _expiry)
    expires_at = _measured(redislock.Client.expires_at)

    def withdraw(
        self, user: AccountOrStock, amount: int, *, strategy: Strategy = "lua", **options: Any
    ) -> Result | None:
        """Withdraw with any strategy; the request is called ``withdraw_<strategy>``."""
        request = partial(self._target.withdraw, user, amount, strategy=strategy, **options)
        return self._meter.call(f"withdraw_{strategy}", request, lambda: {user: -amount}, **options)

    def change(self, user: AccountOrStock, rule: Callable[[Any], int], **options: Any) -> Result | None:
        """Change a balance by the amount that `rule` returns, as `redislock.Client.change` does."""
        amounts: list[int] = []

        def recorded_rule(account: Any) -> int:
            amounts.append(rule(account))
            return amounts[-1]

        def changes() -> Changes:
            return {user: amounts[-1] if amounts else None}

        request = partial(self._target.change, user, recorded_rule, **options)
        return self._meter.call("change", request, changes, **options)

    def reserve(
        self, budget: Budget | Mapping[Any, int], amount: Any, request_id: Any = None, **options: Any
    ) -> MeasuredReservation:
        """Reserve, as `redislock.Client.reserve` does. The reservation is also false after an error."""
        reserve: Callable[..., redislock.Reservation] = self._target.reserve
        request = partial(reserve, budget, amount, request_id, **options)
        if isinstance(budget, Mapping):  # the second argument is the id
            return MeasuredReservation(self._meter, "reserve", request, budget, amount)
        return MeasuredReservation(self._meter, "reserve", request, {budget: amount}, request_id)

    def confirm(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
        amount: int | Mapping[Any, int] | None = None,
        **options: Any,
    ) -> Result | None:
        """Charge a reservation, as `redislock.Client.confirm` does."""
        request = partial(self._target.confirm, budget, request_id, amount, **options)
        return self._meter.confirm(request, budget, request_id, amount, options.get("floor"))

    def refund(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
        amount: int | Mapping[Any, int] | None = None,
        *,
        idempotency_key: Id,
        **options: Any,
    ) -> Result | None:
        """Give back what a request has charged, as `redislock.Client.refund` does."""
        options["idempotency_key"] = idempotency_key

        def changes() -> Changes:
            if isinstance(amount, Mapping):
                return amount
            return self._meter.largest_changes(budget, request_id, amount, 1)

        request = partial(self._target.refund, budget, request_id, amount, **options)
        return self._meter.call("refund", request, changes, request_id=request_id, **options)

    def stock(self, sku: Id) -> MeasuredStock:
        """Return the stock of an item, as `redislock.Client.stock` does."""
        return MeasuredStock(self._target.stock(sku), self._meter)

    def keys(self, user: AccountOrStock) -> dict[str, str]:
        """Return the keys of an account or a stock, without a request."""
        return self._target.keys(user)


class MeasuredStock(BudgetName):
    """The methods of `redislock.Stock`; each call is one request, e.g. ``stock_order``.

    It is also a budget for the methods of `MeasuredClient`.
    """

    def __init__(self, target: redislock.Stock, meter: Meter) -> None:
        super().__init__(target.name, target.kind)
        self._target = target
        self._meter = meter
        self.limit = target.limit

    create = _measured(redislock.Stock.create, _no_change, prefix="stock_")
    set = _measured(redislock.Stock.set, _no_change, prefix="stock_")
    add = _measured(redislock.Stock.add, _no_change, prefix="stock_")
    delete = _measured(redislock.Stock.delete, _no_change, prefix="stock_")
    level = _measured(redislock.Stock.level, prefix="stock_")

    def order(self, qty: int, request_id: Id, **options: Any) -> Result | None:
        """Take units permanently, as `redislock.Stock.order` does."""
        self._meter.add_reservation({self: qty}, request_id)  # so a later `refund` changes no account
        request = partial(self._target.order, qty, request_id, **options)
        return self._meter.call("stock_order", request, _no_change)

    def reserve(self, qty: int, request_id: Id, **options: Any) -> MeasuredReservation:
        """Reserve units, as `redislock.Stock.reserve` does."""
        request = partial(self._target.reserve, qty, request_id, **options)
        return MeasuredReservation(self._meter, "stock_reserve", request, {self: qty}, request_id)


class MeasuredReservation:
    """Reserves with `request`. The methods of the reservation are requests in Locust's statistics, too.

    If nothing is reserved, or the id is a repetition, a `with` block ends the current task like ``return``.
    The result or error is already in the statistics. After an error, `result` is None.
    """

    _reservation: Any = None
    _has_ended = False  # whether `confirm` or `cancel` was called

    def __init__(
        self, meter: Meter, name: str, request: Callable[[], Any], budgets: Mapping[Any, int], request_id: Any
    ) -> None:
        meter.add_reservation(budgets, request_id)
        self._meter = meter
        self._budgets = dict(budgets)
        self._id = request_id
        self._reservation = meter.call(name, request, _no_change)
        self.result: Any = getattr(self._reservation, "result", None)

    def confirm(self, amount: int | Mapping[Any, int] | None = None, **options: Any) -> Result | None:
        """Charge the budgets, as `redislock.Reservation.confirm` does."""
        self._has_ended = True
        request = partial(self._reservation.confirm, amount, **options)
        return self._meter.confirm(request, self._budgets, self._id, amount, options.get("floor"))

    def cancel(self, **options: Any) -> Result | None:
        """Return what is reserved."""
        self._has_ended = True
        return self._meter.call("cancel", partial(self._reservation.cancel, **options), _no_change)

    def extend(self, hold: Seconds, **options: Any) -> Result | None:
        """Let the reservation last for at least `hold` seconds from now."""
        return self._meter.call("extend", partial(self._reservation.extend, hold, **options), _no_change)

    def __bool__(self) -> bool:
        return bool(self._reservation)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reservation, name)

    def __enter__(self) -> Self:
        if self and self.result.state == "reserved" and not self.result.replayed:
            return self
        error = NotReservedError("this call has reserved nothing")
        error.result = self.result
        raise error

    def __exit__(self, *error: object) -> None:
        if self._has_ended or self._reservation._is_being_confirmed():  # noqa: SLF001
            self._reservation.__exit__(*error)
        else:  # not `cancel`, after which the id of an order could not be used again
            self._meter.call("cancel", self._reservation._cancel_own, _no_change)  # noqa: SLF001
