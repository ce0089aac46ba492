"""Makes the requests of a Locust user, and records them for the statistics and the consistency check."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Mapping
from functools import partial
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

import redislock
from redislock import BudgetName, Error, Result
from redislock.locust._call_gate import CallGate
from redislock.locust._outcomes import ANY_ACCOUNT, ERROR, EXPECTED, STOPPED, SUCCESSFUL, TIMED_OUT, UNKNOWN

if TYPE_CHECKING:
    from locust import User

    from redislock._base.text import Id
    from redislock.locust._outcomes import Recorder

R = TypeVar("R")

Changes: TypeAlias = Mapping[Any, int | None]
"""The changes of balances by budget. None: by an unknown amount, or the balance was set."""

REQUEST_TYPE: Final = "redislock"

# Statuses after a conflict with another user. They count as failed requests, but do not fail the run.
CONTENTION: Final = ("conflict", "lock_busy", "lock_lost")

# Only the results of these requests show how each account has changed: by their `amounts` with this sign.
_SIGNS: Final = {"move": 1, "confirm": -1, "refund": 1}


def _by_source(amounts: Mapping[Any, R]) -> dict[str | BudgetName, R]:
    """Return the amount for each account, stock and quota. Each member of a tuple may pay all of it."""
    return {
        source if isinstance(source, BudgetName) else str(source): amount
        for budget, amount in amounts.items()
        for source in (budget if isinstance(budget, tuple) else (budget,))
    }


def _key_of(name: str, options: Mapping[str, Any]) -> str | None:
    """Return what a repetition of this request has in common with it, or None if there can be none."""
    key = options.get("idempotency_key")
    if name == "refund":  # its key belongs to the charge
        return f"refund\0{options['request_id']}\0{key}"
    key = options.get("request_id", key)
    return None if key is None else str(key)


def _is_timeout(error: Exception) -> bool:
    if isinstance(error, redislock.OutcomeUnknownError):  # only its message names the cause
        return "timed out after" in str(error)
    return isinstance(error, redislock.TimeoutError)


class RefusedError(Exception):
    """Marks a request as failed. The argument is its status."""


class StoppedError(redislock.OutcomeUnknownError):
    """A user was stopped during a request, which may or may not have been applied."""


# One exception per status. Locust stores them, and counts errors by their text.
REFUSED_ERRORS: Final = {status: RefusedError(status) for status in EXPECTED}
_stopped: Final = StoppedError("the user was stopped before the reply arrived")


class Meter:
    """Measures the requests of one user."""

    def __init__(self, user: User, failure_statuses: Collection[str], recorder: Recorder) -> None:
        self._user = user
        self._owner = type(user).__name__
        self._failure_statuses = failure_statuses
        self._recorder = recorder
        self._fire: Callable[..., None] = user.environment.events.request.fire
        self._raises = False
        self.gate = CallGate()

    def raising(self) -> Meter:
        """Return a meter for the same user that raises each `redislock.Error` after recording it."""
        meter = copy.copy(self)
        meter._raises = True  # noqa: SLF001  # of the same class
        return meter

    def call(
        self, name: str, request: Callable[[], R], changes: Callable[[], Changes] | None, /, **options: Any
    ) -> R | None:
        """Make a request, and return its result, or None after a `redislock.Error`.

        `changes` returns how a successful request changes the balances. It is None if the request only reads.
        `options` are those arguments of the request that name its idempotency key or id, and its floor.
        """
        # Record the money before firing Locust's event `request`, because a listener may stop the user.
        with self.gate:
            begin = perf_counter()
            try:
                result = self.gate.send(request)
            except Error as error:
                unknown = changes is not None and error.outcome_unknown
                if changes is not None and unknown:
                    self._add_money(name, changes(), options, None)
                self._report(name, UNKNOWN if unknown else ERROR, perf_counter() - begin, error=error)
                if self._raises:
                    raise
                return None
            except Exception:  # a wrong argument
                raise
            except BaseException:  # the greenlet is killed
                if changes is not None:
                    self._add_money(name, changes(), options, None)
                    self._report(name, STOPPED, perf_counter() - begin, error=_stopped)
                raise
            found: Any = getattr(result, "result", result)  # of a reservation
            if changes is not None and found.status in SUCCESSFUL:
                self._add_money(name, changes(), options, found)
            elif changes is not None and found.status == "insufficient" and name != "refund":
                self._add_empty(found.refused_by)
            self._report_result(name, perf_counter() - begin, found)
            return result

    def confirm(
        self,
        request: Callable[[], Result],
        budget: Any,
        request_id: Id,
        amount: Any,
        floor: int | None,
    ) -> Result | None:
        """Make a request that charges a reservation."""
        changes = partial(self.largest_changes, budget, request_id, amount, -1)
        return self.call("confirm", request, changes, request_id=request_id, floor=floor)

    def add_reservation(self, budgets: Mapping[Any, int], request_id: Id) -> None:
        """Record which budgets a later `confirm` or `refund` of this request can change."""
        amounts = _by_source(budgets)
        self._recorder.add_payments(self._owner, request_id, amounts)
        for user in amounts:
            if isinstance(user, str):
                self._recorder.money(self._owner, user).reservations += 1

    def largest_changes(self, budget: Any, request_id: Id, amount: Any, sign: int) -> Changes:
        """Return by how much `confirm` or `refund` may have changed the budgets of a request."""
        source, *_ = _by_source(budget if isinstance(budget, Mapping) else {budget: 0})
        amounts = self._recorder.payments(self._owner, source, request_id)
        if amounts is None:  # another process has sent the request
            return {ANY_ACCOUNT: None}
        if isinstance(amount, Mapping):
            amounts = {**amounts, **_by_source(amount)}
        elif amount is not None:
            amounts = {source: amount if paid > 0 else -amount for source, paid in amounts.items()}
        return {source: sign * paid for source, paid in amounts.items()}

    def _add_empty(self, budget: Any) -> None:
        for user in _by_source({budget: 0}):
            if isinstance(user, str):
                self._recorder.add_empty(user)

    def _add_money(self, name: str, changes: Changes, options: Mapping[str, Any], result: Any) -> None:
        """Record changes of accounts. If `result` is None, it is unknown whether they were applied."""
        if result is not None and name in _SIGNS:
            changes = {source: _SIGNS[name] * amount for source, amount in result.amounts.items()}
        changes, key = _by_source(changes), _key_of(name, options)
        if key is not None and name != "refund":
            paid = {source: -change for source, change in changes.items() if change}  # negative if received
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
        if status != "ok" and status in self._failure_statuses:
            error = REFUSED_ERRORS[status]
        self._report(name, status, seconds, result, error)

    def _report(
        self, name: str, status: str, seconds: float, response: object = None, error: Exception | None = None
    ) -> None:
        """Add a request to the statistics. Only successful requests count in redislock's latencies.

        Refusals are cheaper than successes. If an account were empty, they would make a strategy look fast.
        Locust also gets the duration of failures, because its metrics omit requests without one.
        """
        duration = seconds if status in SUCCESSFUL else None
        self._recorder.count(name, status, duration)
        if error is not None and _is_timeout(error):
            self._recorder.count(name, TIMED_OUT, None)
        self._fire(
            request_type=REQUEST_TYPE,
            name=name,
            response_time=None if duration is None and error is None else seconds * 1000,
            response_length=0,
            response=response,
            context=self._user.context(),
            exception=error,
        )
