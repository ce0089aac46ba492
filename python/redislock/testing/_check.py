"""Calls a withdrawal function from many users at the same time, and checks the balances.

All users withdraw from one account until it is empty, then from the next one, until the time has passed. This
finds lost updates as well as two buyers that both get the last unit.
"""

from __future__ import annotations

import asyncio
import inspect
import math
import secrets
import time
from typing import TYPE_CHECKING, Any, Final

from redislock._base.limits import MAX_BALANCE
from redislock.load.consistency import AccountRecord, check_account, combine
from redislock.load.multi_process import count_errors
from redislock.load.report import Latency
from redislock.load.settings import check_integer
from redislock.testing._callables import is_async, name_of, run_in_new_loop, run_in_threads
from redislock.testing._report import LostMoneyError, StrategyReport
from redislock.testing._round import MAX_CALLS, Round

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock.testing._types import Bank

__all__ = ["check_strategy", "check_strategy_async"]

MAX_USERS: Final = 1000
MAX_AMOUNT: Final = MAX_BALANCE // (MAX_CALLS * MAX_USERS + 1)  # so that the initial balance of a round fits
_QUANTILES: Final = {"min": 0.0, "p50": 0.5, "p95": 0.95, "p99": 0.99, "p999": 0.999, "max": 1.0}


def check_strategy(
    fn: Callable[[str, int], Any],
    *,
    bank: Bank,
    users: int = 8,
    duration: float = 1.0,
    amount: int = 3,
) -> StrategyReport:
    """Call `fn` from many users at the same time. Raise `LostMoneyError` if money was lost.

    Args:
        fn: ``fn(user, amount)`` must return True if it has withdrawn the amount and False if not, or a
            `redislock.Result`. If it returns an awaitable, it is called by `users` tasks in a new event loop,
            otherwise by `users` threads, or greenlets if gevent has patched `threading`. After an exception,
            the outcome of the withdrawal is unknown, unless a `redislock.Error` says that nothing was
            applied. An AssertionError ends the check.
        bank: creates the accounts and reads their balances. Either a `redislock.Client`, whose option
            `balance_key` can be set to your keys, or an object with the methods `init(user, balance)` and
            `balance(user)`. The names of the accounts begin with ``check-``. They are deleted if the bank has
            a method `delete`.
        users: number of concurrent users.
        duration: duration of the check in seconds.
        amount: amount of each withdrawal.

    Returns:
        A report with `consistency`, `lost`, `throughput` and `latency`.
    """
    check = _Check(fn, bank, users, duration, amount)
    if is_async(fn) or _returns_awaitable(check):
        return run_in_new_loop(_run_async(check), "check_strategy_async")
    try:
        while check.has_next_round:
            _run_in_threads(fn, check.next_round())
            check.finish_round()
    finally:
        check.delete_account()
    return check.finish()


async def check_strategy_async(
    fn: Callable[[str, int], Any],
    *,
    bank: Bank,
    users: int = 8,
    duration: float = 1.0,
    amount: int = 3,
) -> StrategyReport:
    """Do the same as `check_strategy` in the running event loop, for clients that are bound to it.

    The methods of `bank` block, so they are called in another thread.
    """
    return await _run_async(_Check(fn, bank, users, duration, amount))


async def _run_async(check: _Check) -> StrategyReport:
    try:
        while check.has_next_round:
            await _run_in_tasks(check.fn, await asyncio.to_thread(check.next_round))
            await asyncio.to_thread(check.finish_round)
    finally:
        await asyncio.to_thread(check.delete_account)
    if check.users > 1 and check.overlap == 1:
        check.invalid_reason = (
            "the callable blocks the event loop: no two calls were in flight at the same time"
        )
    return check.finish()


# ---- the users


def _run_in_threads(fn: Callable[[str, int], Any], round_: Round) -> None:
    def work(index: int) -> None:
        more = True
        while more:
            started = round_.begin(index)
            try:
                more = round_.add_result(index, fn(round_.account, round_.amount), started)
            except BaseException as error:  # noqa: BLE001 - checked with the balance, or raised below
                more = round_.add_error(index, error)

    run_in_threads(len(round_.users), work, round_.stop)
    if round_.fatal is not None:
        raise round_.fatal


async def _run_in_tasks(fn: Callable[[str, int], Any], round_: Round) -> None:
    async def work(index: int) -> None:
        more = True
        while more:
            started = round_.begin(index)
            try:
                more = round_.add_result(index, await fn(round_.account, round_.amount), started)
            except asyncio.CancelledError:
                raise
            except BaseException as error:  # noqa: BLE001 - checked with the balance, or raised below
                more = round_.add_error(index, error)

    await asyncio.gather(*(work(index) for index in range(len(round_.users))))
    if round_.fatal is not None:
        raise round_.fatal


def _returns_awaitable(check: _Check) -> bool:
    """Call a callable once, on a separate account, to find out whether it returns an awaitable."""
    round_ = check.next_round()
    try:
        result = check.fn(round_.account, 1)
    except Exception:  # noqa: BLE001 - the check itself will record it
        return False
    finally:
        check.delete_account()
    if inspect.iscoroutine(result):
        result.close()  # it has not started
    return inspect.isawaitable(result)


# ---- the rounds


class _Check:
    """The rounds of one check. Each round uses a new account."""

    def __init__(
        self, fn: Callable[[str, int], Any], bank: Bank, users: Any, duration: Any, amount: Any
    ) -> None:
        if not callable(fn):
            raise TypeError(f"fn must be a callable with a user and an amount, not {fn!r}")
        for name, value, largest in (("users", users, MAX_USERS), ("amount", amount, MAX_AMOUNT)):
            check_integer(value, name, 1, largest)
        if not (isinstance(duration, (int, float)) and 0 < duration < math.inf):
            raise ValueError(f"duration must be a positive number of seconds, not {duration!r}")
        self.fn = fn
        self.users = users
        self.overlap = 0
        self.invalid_reason = ""
        """Why the results prove nothing; empty if they do."""
        self._bank = bank
        self._amount = amount
        self._name = f"check-{secrets.token_hex(4)}"
        self._duration = duration
        self._started = 0.0
        self._round: Round | None = None
        self._finished: list[tuple[AccountRecord, Round]] = []
        self._accounts = 0

    @property
    def has_next_round(self) -> bool:
        """Whether another round has to follow. There is only one if all of its calls raise exceptions."""
        if not self._finished:
            self._started = time.monotonic()
            return True
        answered = any(user.seconds or user.refused for _, round_ in self._finished for user in round_.users)
        return answered and time.monotonic() < self._started + self._duration

    def next_round(self) -> Round:
        """Create the next account."""
        self._accounts += 1
        account = f"{self._name}-{self._accounts}"
        until = self._started + self._duration
        round_ = self._round = Round(account, users=self.users, amount=self._amount, until=until)
        self._bank.init(account, round_.start)
        return round_

    def finish_round(self) -> None:
        """Read the balance, and delete the account."""
        round_ = self._round
        if round_ is not None:
            self._finished.append((round_.record(self._bank.balance), round_))
            self.overlap = max(self.overlap, round_.overlap)
        self.delete_account()

    def delete_account(self) -> None:
        """Delete the account of the current round, if any."""
        round_, self._round = self._round, None
        delete = getattr(self._bank, "delete", None)
        if round_ is not None and delete is not None:
            delete(round_.account)

    def finish(self) -> StrategyReport:
        """Return the report. Raise LostMoneyError if money was lost, or if nothing could be checked."""
        report = self._report()
        if not report.consistency:
            raise LostMoneyError(report)
        if not (self.invalid_reason or report.ok):
            self.invalid_reason = "no withdrawal succeeded, so nothing was checked"
        if self.invalid_reason:
            raise LostMoneyError(report, self.invalid_reason)
        return report

    def _report(self) -> StrategyReport:
        users = [user for _, round_ in self._finished for user in round_.users]
        records = [record for record, _ in self._finished]
        seconds = sorted(each for user in users for each in user.seconds)
        return StrategyReport(
            name=name_of(self.fn),
            users=self.users,
            amount=self._amount,
            accounts=len(records),
            elapsed=time.monotonic() - self._started,
            ok=len(seconds),
            refused=sum(user.refused for user in users),
            raised=sum(len(user.raised) for user in users),
            errors=count_errors(error for user in users for error in user.raised),
            withdrawn=sum(each.ok for each in records),
            deducted=sum(each.start - each.end for each in records if each.end is not None),
            latency=_to_latency(seconds),
            overlap=self.overlap,
            consistency=combine(map(check_account, records)),
            notes=("no conflict possible: one user",) if self.users == 1 else (),
        )


def _to_latency(ordered: list[float]) -> Latency:
    values = ordered or [0.0]
    size = len(values)
    quantiles = {name: values[max(0, math.ceil(share * size) - 1)] for name, share in _QUANTILES.items()}
    return Latency(count=len(ordered), mean=sum(values) / size, **quantiles)
