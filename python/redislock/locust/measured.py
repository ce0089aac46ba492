"""The client of a Locust user: each call is one request in Locust's statistics."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from time import perf_counter
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, Final, ParamSpec, Protocol, TypeVar

from locust.exception import RescheduleTask

import redislock
from redislock import BudgetName, Error, Result
from redislock._client.budgets import sources_of
from redislock.locust.call_gate import CallGate
from redislock.locust.outcomes import ANY_ACCOUNT, ERROR, EXPECTED, STOPPED, SUCCESSFUL, UNKNOWN

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from datetime import datetime
    from typing import Self, TypeAlias

    from locust.env import Environment

    from redislock import _core
    from redislock._base.strategies import Strategy
    from redislock._client.budgets import Budget, Holder
    from redislock.locust.outcomes import Recorder

    # The changes of balances by budget. None: by an unknown amount, or the balance was set.
    Changes: TypeAlias = Mapping[Any, int | None]

__all__ = [
    "CONTENTION",
    "REQUEST_TYPE",
    "MeasuredClient",
    "MeasuredReservation",
    "MeasuredStock",
    "NotReservedError",
    "RefusedError",
    "StoppedError",
    "refused_error",
]

P = ParamSpec("P")
R = TypeVar("R")

REQUEST_TYPE: Final = "redislock"

# Statuses after a conflict with another user. They count as failed requests, but do not fail the run.
CONTENTION: Final = ("conflict", "lock_busy", "lock_lost")

# Only the results of these requests tell how each account has changed: by their `amounts` with this sign.
_SIGNS: Final = {"move": 1, "confirm": -1, "refund": 1}


# Each of these functions has the arguments of a request, and returns the changes of a successful one.


def _withdrawal(user: Holder, amount: int, **_: Any) -> Changes:
    return {user: -amount}


def _deposit(user: Holder, amount: int, **_: Any) -> Changes:
    return {user: amount}


def _transfer(source: str | int, target: str | int, amount: int, **_: Any) -> Changes:
    return {source: -amount, target: amount}


def _move(changes: Changes, **_: Any) -> Changes:
    return changes


def _reset(user: Holder, *_: Any, **__: Any) -> Changes:
    return {user: None}


def _expiry(user: Holder, at: datetime | None, **_: Any) -> Changes:
    return {} if at is None else {user: None}  # the account may be gone before the check


def _no_change(*_: Any, **__: Any) -> Changes:
    return {}


def _by_source(amounts: Mapping[Any, R]) -> dict[str | BudgetName, R]:
    """Return the amount for each account, stock and quota. Each member of a tuple may pay all of it."""
    return {
        source if isinstance(source, BudgetName) else str(source): amount
        for budget, amount in amounts.items()
        for source in sources_of([budget])
    }


def _key_of(name: str, options: Mapping[str, Any]) -> str | None:
    """Return what a repetition of this request has in common with it, or None if there can be none."""
    key = options.get("idempotency_key", options.get("reservation_id"))
    if name == "refund":  # its key belongs to the charge, and it is repeatable without one
        return f"refund\0{options['id']}\0{'' if key is None else key}"
    return None if key is None else str(key)


class RefusedError(Exception):
    """Marks a request as failed. The argument is its status."""


class StoppedError(redislock.OutcomeUnknownError):
    """A user was stopped during a request, which may or may not have been applied."""


class NotReservedError(redislock.ReservationError, RescheduleTask):
    """Ends the current task, because nothing was reserved. Locust does not report it as an error."""


# One exception per status. Locust stores them, and counts errors by their text.
_refused: Final = {status: RefusedError(status) for status in EXPECTED}
_stopped: Final = StoppedError("the user was stopped before the reply arrived")


def refused_error(status: str) -> RefusedError:
    """Return the exception that counts a request as failed because of that status."""
    return _refused[status]


class _Measured:
    """Makes the calls of `_target` and measures them."""

    _target: Any
    _call: Any


def _measured(
    method: Callable[Concatenate[Any, P], R], changes: Callable[..., Changes] | None = None
) -> Callable[Concatenate[Any, P], R | None]:
    name = method.__name__

    @functools.wraps(method)
    def call(self: _Measured, /, *args: P.args, **kwargs: P.kwargs) -> R | None:
        request = functools.partial(method, self._target)
        result: R | None = self._call(name, changes, request, args, kwargs)
        return result

    return call


class MeasuredUser(Protocol):
    """The attributes of a Locust user that `MeasuredClient` needs."""

    environment: Environment
    failure_statuses: ClassVar[Collection[str]]

    def context(self) -> dict[str, Any]:
        """Return the context that Locust attaches to each request."""


class MeasuredClient(_Measured):
    """The methods of `redislock.Client`; each call is one request in Locust's statistics.

    A request has the name of its method. A `redislock.Error` is reported as the request's exception, and the
    method returns None. Invalid arguments are bugs of the locustfile, and raise an exception. If a user is
    killed while a request changes something, the outcome is unknown: the request is reported with
    `StoppedError` and without a duration. Interrupted reads are not reported. `gate` prevents this, unless a
    call takes too long.
    """

    _target: redislock.Client

    def __init__(self, user: MeasuredUser, client: redislock.Client, recorder: Recorder) -> None:
        self._user = user
        self._owner = type(user).__name__
        self._target = client
        self._recorder = recorder
        self.gate = CallGate()
        self._fire: Callable[..., None] = user.environment.events.request.fire

    init = _measured(redislock.Client.init, _reset)
    balance = _measured(redislock.Client.balance)
    deposit = _measured(redislock.Client.deposit, _deposit)
    deposit_naive = _measured(redislock.Client.deposit_naive, _deposit)
    withdraw_lua = _measured(redislock.Client.withdraw_lua, _withdrawal)
    withdraw_lock = _measured(redislock.Client.withdraw_lock, _withdrawal)
    withdraw_watch = _measured(redislock.Client.withdraw_watch, _withdrawal)
    withdraw_increx = _measured(redislock.Client.withdraw_increx, _withdrawal)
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
        self, user: Holder, amount: int, *, strategy: Strategy = "lua", **options: Any
    ) -> Result | None:
        """Withdraw with any strategy; the request is called ``withdraw_<strategy>``."""
        method = functools.partial(self._target.withdraw, strategy=strategy)
        return self._call(f"withdraw_{strategy}", _withdrawal, method, (user, amount), options)

    def change(self, user: Holder, rule: Callable[[Any], int], **options: Any) -> Result | None:
        """Change a balance by the amount that `rule` returns, as `redislock.Client.change` does."""
        amounts: list[int] = []

        def recorded_rule(account: Any) -> int:
            amounts.append(rule(account))
            return amounts[-1]

        def changes(*_: Any, **__: Any) -> Changes:
            return {user: amounts[-1] if amounts else None}

        return self._call("change", changes, self._target.change, (user, recorded_rule), options)

    def reserve(
        self,
        budget: Budget | Mapping[Any, int],
        amount: Any,
        reservation_id: str | int | None = None,
        **options: Any,
    ) -> MeasuredReservation:
        """Reserve, as `redislock.Client.reserve` does. The reservation is also false after an error."""
        if isinstance(budget, Mapping):
            self._add_reservation(budget, amount)  # the second argument is the id
        elif reservation_id is not None:
            self._add_reservation({budget: amount}, reservation_id)
        reserve: Callable[..., Any] = self._target.reserve
        return MeasuredReservation(
            self, self._call("reserve", _no_change, reserve, (budget, amount, reservation_id), options)
        )

    def confirm(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        amount: int | Mapping[Any, int] | None = None,
        **options: Any,
    ) -> Result | None:
        """Charge a reservation, as `redislock.Client.confirm` does."""

        def changes(*_: Any, **__: Any) -> Changes:
            return self._largest_changes(budget, reservation_id, amount, -1)

        arguments = {"reservation_id": reservation_id, "amount": amount, **options}
        return self._call("confirm", changes, self._target.confirm, (budget,), arguments)

    def refund(
        self,
        budget: Budget | Mapping[Any, int],
        id: str | int,  # noqa: A002
        amount: int | Mapping[Any, int] | None = None,
        **options: Any,
    ) -> Result | None:
        """Give back what a request has charged, as `redislock.Client.refund` does."""

        def changes(*_: Any, **__: Any) -> Changes:
            return amount if isinstance(amount, Mapping) else self._largest_changes(budget, id, amount, 1)

        arguments = {"id": id, "amount": amount, **options}
        return self._call("refund", changes, self._target.refund, (budget,), arguments)

    def stock(self, sku: str | int) -> MeasuredStock:
        """Return the stock of an item, as `redislock.Client.stock` does."""
        return MeasuredStock(self, self._target.stock(sku))

    def keys(self, user: Holder) -> dict[str, str]:
        """Return the keys of an account or a stock, without a request."""
        return self._target.keys(user)

    def report(
        self, name: str, status: str, seconds: float, response: object = None, error: Exception | None = None
    ) -> None:
        """Add a request to Locust's statistics. Only successful requests have a duration.

        Refusals are cheaper than successes. If an account were empty, they would make a strategy look fast.
        """
        duration = seconds if status in SUCCESSFUL else None
        self._recorder.count(name, status, duration)
        self._fire(
            request_type=REQUEST_TYPE,
            name=name,
            response_time=None if duration is None else duration * 1000,
            response_length=0,
            response=response,
            context=self._user.context(),
            exception=error,
        )

    def _run(self, operation: _core.Operation) -> Any:
        """Cancel a reservation at the end of its block."""
        return self._call("cancel", _no_change, self._target._run, (operation,), {})  # noqa: SLF001

    def _add_reservation(self, budgets: Mapping[Any, int], reservation_id: str | int) -> None:
        amounts = _by_source(budgets)
        self._recorder.add_payments(self._owner, reservation_id, amounts)
        for user in amounts:
            if isinstance(user, str):
                self._recorder.money(self._owner, user).reservations += 1

    def _largest_changes(self, budget: Any, request_id: str | int, amount: Any, sign: int) -> Changes:
        """Return by how much `confirm` or `refund` may have changed the budgets of a request."""
        source, *_ = _by_source(budget if isinstance(budget, Mapping) else {budget: 0})
        amounts = self._recorder.payments(self._owner, source, request_id)
        if amounts is None:  # another process has sent the request
            return {ANY_ACCOUNT: None}
        if isinstance(amount, Mapping):
            amounts = {**amounts, **_by_source(amount)}
        elif amount is not None:
            amounts = dict.fromkeys(amounts, amount)
        return {source: sign * each for source, each in amounts.items()}

    def _call(
        self,
        name: str,
        changes: Callable[..., Changes] | None,
        method: Callable[..., R],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> R | None:
        """Make a request. `changes` returns its changes of balances; None if it only reads."""
        with self.gate:
            begin = perf_counter()
            try:
                result = method(*args, **kwargs)
            except Error as error:
                unknown = changes is not None and error.outcome_unknown
                self.report(name, UNKNOWN if unknown else ERROR, perf_counter() - begin, error=error)
                if changes is not None and unknown:
                    self._add_money(name, changes(*args, **kwargs), kwargs, None)
                return None
            except Exception:  # a wrong argument
                raise
            except BaseException:  # the greenlet is killed
                if changes is not None:
                    self.report(name, STOPPED, 0, error=_stopped)
                    self._add_money(name, changes(*args, **kwargs), kwargs, None)
                raise
            found: Any = getattr(result, "result", result)  # of a reservation
            if changes is not None and found.status in SUCCESSFUL:
                self._add_money(name, changes(*args, **kwargs), kwargs, found)
            elif changes is not None and found.status == "insufficient" and name != "refund":
                for user in _by_source({found.refused_by: 0}):
                    if isinstance(user, str):
                        self._recorder.add_empty(user)
            self._report_result(name, perf_counter() - begin, found)
            return result

    def _add_money(self, name: str, changes: Changes, options: Mapping[str, Any], result: Any) -> None:
        """Record changes of accounts. If `result` is None, it is unknown whether they were applied."""
        if result is not None and name in _SIGNS:
            changes = {source: _SIGNS[name] * amount for source, amount in result.amounts.items()}
        changes, key = _by_source(changes), _key_of(name, options)
        if key is not None and name != "refund":
            paid = {source: -change for source, change in changes.items() if change and change < 0}
            self._recorder.add_payments(self._owner, key, paid)
        for user, change in changes.items():
            if not isinstance(user, str):  # a stock or a quota
                continue
            known = result is not None
            if key is not None:
                is_new = self._recorder.add_key(self._owner, user, key)
                if known and result.replayed:
                    if not is_new:
                        continue  # the first request was already recorded
                    # It was not recorded here: its reply was lost, or another process sent it.
                    known = False
            money = self._recorder.money(self._owner, user)
            money.floor = min(money.floor, options.get("floor") or 0)
            money.add_change(change, known=known)

    def _report_result(self, name: str, seconds: float, result: object) -> None:
        status = "ok"
        error: Exception | None = None
        # `outcome` returns a result, but only reads.
        if isinstance(result, Result) and name != "outcome":
            seconds, status = result.elapsed, result.status.value
        elif isinstance(result, redislock.Health) and not result.reachable:
            status, error = ERROR, redislock.ConnectionError(result.error)
        elif result is None and name in ("balance", "stock_level"):
            status = "missing"
        if status != "ok" and status in self._user.failure_statuses:
            error = _refused[status]
        self.report(name, status, seconds, result, error)


class MeasuredStock(_Measured, BudgetName):
    """The methods of `redislock.Stock`; each call is one request, e.g. ``stock_order``.

    It is also a budget for the methods of `MeasuredClient`.
    """

    def __init__(self, client: MeasuredClient, target: redislock.Stock) -> None:
        super().__init__(target.name, target.kind)
        self._client = client
        self._target = target
        self._call = lambda name, *rest: client._call(f"stock_{name}", *rest)  # noqa: SLF001
        self.limit = target.limit

    set = _measured(redislock.Stock.set, _no_change)
    add = _measured(redislock.Stock.add, _no_change)
    delete = _measured(redislock.Stock.delete, _no_change)
    level = _measured(redislock.Stock.level)

    def order(self, qty: int, order_id: str | int, **options: Any) -> Result | None:
        """Take units permanently, as `redislock.Stock.order` does."""
        result: Result | None = self._take("order", qty, order_id, options)
        return result

    def reserve(self, qty: int, order_id: str | int, **options: Any) -> MeasuredReservation:
        """Reserve units, as `redislock.Stock.reserve` does."""
        return MeasuredReservation(self._client, self._take("reserve", qty, order_id, options))

    def _take(self, name: str, qty: int, order_id: str | int, options: dict[str, Any]) -> Any:
        # Records that a later `confirm` or `refund` changes no account.
        self._client._add_reservation({self: qty}, order_id)  # noqa: SLF001
        return self._call(name, _no_change, getattr(self._target, name), (qty, order_id), options)


class MeasuredReservation:
    """A reservation whose calls are requests in Locust's statistics, too.

    If nothing is reserved, a `with` block ends the current task like ``return``. The refusal or error is
    already in the statistics. After an error, `result` is None.
    """

    _reservation: Any = None

    def __init__(self, owner: MeasuredClient, reservation: Any) -> None:
        if reservation is not None:
            reservation._owner = owner  # noqa: SLF001 - makes its requests
        self._reservation = reservation
        self.result: Any = getattr(reservation, "result", None)

    def __bool__(self) -> bool:
        return bool(self._reservation)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reservation, name)

    def __enter__(self) -> Self:
        if self and self.result.state == "reserved":
            return self
        error = NotReservedError("nothing is reserved")
        error.result = self.result
        raise error

    def __exit__(self, *error: object) -> None:
        self._reservation.__exit__(*error)
