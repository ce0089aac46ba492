"""Executes the operations of a plan concurrently, and reads the final balances.

`run` executes a plan on a server with one strategy. `redislock.testing` uses `PlanRun` and `execute` to call
any coroutine function. A run in which no race occurred is repeated, because it proves nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter, deque
from typing import TYPE_CHECKING, Any, Final, Protocol

from redislock import ConfigurationError, CorruptBalanceError, Error, Result, WrongTypeError
from redislock._base.strategies import UNSAFE
from redislock.asyncio import Client
from redislock.load.multi_process import count_errors
from redislock.scenarios.backends import check_strategy, is_sql, open_sql
from redislock.scenarios.bank.plan import BUILT_IN, account_of
from redislock.scenarios.bank.report import BankReport, BankUser
from redislock.scenarios.interrupts import stop_on_ctrl_c

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

    from redislock.scenarios.bank.plan import Operation, Plan

__all__ = ["MAX_RUNS", "PlanRun", "create_accounts", "execute", "reset", "run"]

MAX_RUNS: Final = 5
"""Maximum number of runs if no race occurs."""

_CONCURRENCY: Final = 1000
_SQL_CONNECTIONS: Final = 32  # few, because PostgreSQL starts a process for each
_PROGRESS_INTERVAL: Final = 0.2  # seconds
_STOP_TIMEOUT: Final = 1.0  # seconds to wait for calls in flight after Ctrl-C
_MAX_RETRIES: Final = 1_000_000
_CONFLICTS: Final = ("lock_busy", "conflict", "lock_lost")  # nothing was applied because of another caller


class _Bank(Protocol):
    """The methods that `redislock.asyncio` and `redislock.sql.asyncio` have in common."""

    async def init(self, user: str, balance: int) -> Any: ...
    async def balance(self, user: str) -> int | None: ...
    async def deposit(self, user: str, amount: int) -> Any: ...
    async def deposit_naive(self, user: str, amount: int) -> Any: ...
    async def withdraw(self, user: str, amount: int, *, strategy: Any) -> Any: ...
    async def transfer(self, source: str, target: str, amount: int) -> Any: ...


class PlanRun:
    """The remaining operations and the results of one run, for tasks of one event loop or for threads."""

    def __init__(self, plan: Plan, *, timeout: float, stop_at_error: bool = False) -> None:
        self.plan = plan
        self.interrupted = False
        self.error: Error | None = None
        self._overlap = 0
        self._remaining = deque(plan.operations())
        self._started = time.monotonic()
        self._deadline = self._started + timeout
        self._elapsed = 0.0
        self._stopped = False
        self._stop_at_error = stop_at_error
        self._in_flight: set[int] = set()
        self._results: list[tuple[Operation, str]] = []  # appending is atomic
        self._raised: list[Exception] = []

    @property
    def done(self) -> int:
        """Number of finished operations, without those that have to be repeated."""
        return self.plan.count - len(self._remaining) - len(self._in_flight)

    def begin(self, worker: int) -> Operation | None:
        """Return the next operation of a worker; None if there is none or the run has stopped."""
        if self._stopped or time.monotonic() > self._deadline:
            return None
        try:
            operation = self._remaining.popleft()
        except IndexError:
            return None
        self._in_flight.add(worker)
        self._overlap = max(self._overlap, len(self._in_flight))
        return operation

    def end(self, worker: int) -> None:
        """Record that a worker's call has ended."""
        self._in_flight.discard(worker)
        self._elapsed = time.monotonic() - self._started

    def stop(self) -> None:
        """Start no further operations."""
        self._stopped = True

    def add_result(self, operation: Operation, result: Any) -> None:
        """Record the return value of a call. False or a refused result means that nothing was applied."""
        status = "refused" if result is False else "ok"
        if isinstance(result, Result):
            status = str(result.status)
            if status in _CONFLICTS:
                status = "retried"
                self._remaining.append(operation)
        self._results.append((operation, status))

    def add_error(self, operation: Operation, error: Exception) -> None:
        """Record the exception of a call."""
        unknown = not isinstance(error, Error) or error.outcome_unknown
        self._results.append((operation, "unknown" if unknown else "raised"))
        self._raised.append(error)
        if self._stop_at_error and isinstance(error, Error):
            self.error = self.error or error
            self.stop()

    def add_cancelled(self, operation: Operation) -> None:
        """Record that a call was cancelled."""
        self._results.append((operation, "unknown"))

    def report(self, name: str, balances: Mapping[str, int | str | None], **more: Any) -> BankReport:
        """Compare the results with the balances. A str says why a balance cannot be read."""
        statuses = Counter(status for _, status in self._results)
        changes: Counter[str] = Counter()
        for (account, is_deposit, amount, target), status in self._results:
            if status == "ok":
                changes[account] += amount if is_deposit else -amount
                if target is not None:
                    changes[target] += amount
        users = []
        for user in self.plan.users:
            balance = balances[user.name]
            actual, unreadable = (None, balance) if isinstance(balance, str) else (balance, "")
            users.append(BankUser(user, actual, user.start + changes[user.name], unreadable))
        return BankReport(
            name=name,
            users=tuple(users),
            operations=self.plan.count,
            ok=statuses.pop("ok", 0),
            unknown=statuses.pop("unknown", 0),
            retried=statuses.pop("retried", 0),
            refused={status: count for status, count in statuses.items() if status != "raised"},
            errors=count_errors(self._raised),
            overlap=self._overlap,
            elapsed=self._elapsed,
            interrupted=self.interrupted,
            **more,
        )


async def execute(
    plan_run: PlanRun, call: Callable[[Operation], Awaitable[Any]], concurrency: int = _CONCURRENCY
) -> None:
    """Execute all operations of a plan in this event loop, up to `concurrency` at the same time."""

    async def work(worker: int) -> None:
        while (operation := plan_run.begin(worker)) is not None:
            try:
                plan_run.add_result(operation, await call(operation))
            except asyncio.CancelledError:
                plan_run.add_cancelled(operation)
                raise
            except Exception as error:  # noqa: BLE001 - the result of the call
                plan_run.add_error(operation, error)
            plan_run.end(worker)

    workers = [asyncio.ensure_future(work(index)) for index in range(concurrency)]

    def cancel_all() -> None:
        for each in workers:
            each.cancel()

    def stop() -> None:
        plan_run.interrupted = True
        plan_run.stop()
        asyncio.get_running_loop().call_later(_STOP_TIMEOUT, cancel_all)

    with stop_on_ctrl_c(stop):
        await asyncio.gather(*workers, return_exceptions=True)


def run(
    url: str | None = None,
    *,
    strategy: str,
    plan: Plan = BUILT_IN,
    prefix: str | None = None,
    timeout: float = 30.0,
    on_repeat: Callable[[BankReport], object] | None = None,
    on_progress: Callable[[int, float], object] | None = None,
) -> BankReport:
    """Create the accounts and execute the plan. Repeat this if no race occurred.

    Args:
        url: a Redis server or a SQL database, whose tables are created if necessary.
        strategy: the strategy of the withdrawals.
        plan: the accounts and their operations.
        prefix: key prefix on Redis. Default: that of `Client`.
        timeout: for all operations of one run, in seconds.
        on_repeat: called with the report of each run without a race, except the last one.
        on_progress: called every 0.2 seconds with the number of finished operations and the elapsed seconds.

    Returns:
        The report of the last run. Ctrl-C ends it early, and the report says so.

    Raises:
        redislock.Error: after a server error. The attribute ``report`` of the exception has the results so
        far.

    The accounts are not deleted. `account_of` returns their names.
    """
    check_strategy(strategy, url)
    plan = plan.adapt(strategy)

    async def run_until_raced() -> BankReport:
        async with _connect(url, strategy, prefix, timeout) as bank:
            for number in range(1, MAX_RUNS):
                report = await _run_once(bank, plan, strategy, timeout, number, on_progress)
                if report.raced or report.interrupted or not report.correct:
                    return report
                if on_repeat is not None:
                    on_repeat(report)
            return await _run_once(bank, plan, strategy, timeout, MAX_RUNS, on_progress)

    return asyncio.run(run_until_raced())


@contextlib.asynccontextmanager
async def _connect(
    url: str | None, strategy: str, prefix: str | None, timeout: float
) -> AsyncIterator[_Bank]:
    options: dict[str, Any] = {"max_retries": _MAX_RETRIES, "lock_wait": timeout, "timeout": timeout}
    if not is_sql(strategy, url):
        async with Client(url, prefix=prefix, **options) as redis:
            yield redis
    elif url is None:
        raise ConfigurationError(f"{strategy} needs a SQL database; pass its URL")
    else:
        async with open_sql(url, max_connections=_SQL_CONNECTIONS, connect_timeout=timeout, **options) as sql:
            await sql.migrate()
            yield sql


async def _run_once(  # noqa: PLR0917 - has one caller
    bank: _Bank,
    plan: Plan,
    strategy: str,
    timeout: float,
    number: int,
    on_progress: Callable[[int, float], object] | None,
) -> BankReport:
    deposit = bank.deposit_naive if strategy in UNSAFE else bank.deposit

    def call(operation: Operation) -> Awaitable[Any]:
        user, is_deposit, amount, target = operation
        account = account_of(user)
        if target is not None:
            return bank.transfer(account, account_of(target), amount)
        return deposit(account, amount) if is_deposit else bank.withdraw(account, amount, strategy=strategy)

    await create_accounts(bank, plan)
    plan_run = PlanRun(plan, timeout=timeout, stop_at_error=True)
    reporter = None if on_progress is None else asyncio.create_task(_report_progress(plan_run, on_progress))
    try:
        await execute(plan_run, call, min(_CONCURRENCY, plan.count))
    finally:
        if reporter is not None:
            reporter.cancel()
    try:
        balances = {each.name: await _balance(bank, each.name) for each in plan.users}
    except Error as error:
        plan_run.error = plan_run.error or error
        balances = {each.name: f"the balance cannot be read: {error}" for each in plan.users}
    report = plan_run.report(strategy, balances, runs=number, unsafe=strategy in UNSAFE)
    if plan_run.error is not None and not report.interrupted:
        plan_run.error.report = report  # type: ignore[attr-defined]
        raise plan_run.error
    return report


async def _report_progress(plan_run: PlanRun, on_progress: Callable[[int, float], object]) -> None:
    started = time.monotonic()
    while True:
        await asyncio.sleep(_PROGRESS_INTERVAL)
        on_progress(plan_run.done, time.monotonic() - started)


async def create_accounts(bank: _Bank, plan: Plan = BUILT_IN) -> dict[str, int]:
    """Set the accounts of a plan to their initial balances, with an asyncio client. Return these by name."""
    balances = {account_of(each.name): each.start for each in plan.users}
    await asyncio.gather(*(bank.init(name, balance) for name, balance in balances.items()))
    return balances


async def _balance(bank: _Bank, user: str) -> int | str | None:
    try:
        return await bank.balance(account_of(user))
    except (CorruptBalanceError, WrongTypeError) as error:
        return str(error)


def reset(
    url: str | None = None, *, plan: Plan = BUILT_IN, prefix: str | None = None, timeout: float = 30.0
) -> None:
    """Set the accounts of a plan to their initial balances."""

    async def create() -> None:
        async with _connect(url, "naive", prefix, timeout) as bank:  # naive runs on every server
            await create_accounts(bank, plan)

    asyncio.run(create())
