"""Generates load for the SQL strategies, with Python threads.

`SqlGenerator` has the same methods as `_core.LoadGenerator`, and its report has the same fields. The rates
are limited by the GIL: the threads share one core.
"""

from __future__ import annotations

import itertools
import random
import threading
import time
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any, Final

from redislock import AuthenticationError, Error, OutcomeUnknownError, ServerError, _core
from redislock.load.multi_process import add_errors, add_money

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock.load.settings import LoadSettings
    from redislock.sql import Client

__all__ = ["SqlGenerator"]

_ZIPF: Final = 0.99
_FATAL: Final = (AuthenticationError, ServerError)  # all further calls would fail, too
_ABORT_TIMEOUT: Final = 5.0  # seconds to wait for withdrawals in flight
_COSTS: Final = ("attempts", "round_trips", "statements", "transactions")


class _Schedule:
    """The phases of a run, and when each withdrawal starts."""

    def __init__(self, settings: LoadSettings) -> None:
        self.started = time.monotonic()
        self.window_start = self.started + settings.warmup
        self.end = self.window_start + settings.duration if settings.count is None else float("inf")
        self.stopped = threading.Event()
        self._count = settings.count
        self._rate = settings.rate
        self._numbers = itertools.count()
        self._measured = itertools.count()

    def wait_for_next(self) -> float | None:
        """Wait until a withdrawal is due; return that time, or None at the end. Closed loops never wait."""
        now = time.monotonic()
        if self.stopped.is_set() or now >= self.end:
            return None
        if self._rate is not None:
            due = self.started + next(self._numbers) / self._rate
            if due >= self.end:
                return None
            if self.stopped.wait(max(due - now, 0.0)):
                return None
            now = due
        if self._count is not None and now >= self.window_start and next(self._measured) >= self._count:
            return None
        return now

    def is_measured(self, moment: float) -> bool:
        """Return whether this time is within the measured window."""
        return bool(self.window_start <= moment < self.end)


class _Results:
    """The results of all threads. Hold `lock` to change or report them."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.ok_in_window = 0
        self.statuses: Counter[str] = Counter()
        self.numbers: Counter[str] = Counter()
        self.errors: dict[str, dict[str, Any]] = {}
        self.histograms = {name: _core.Histogram() for name in ("latency", "latency_all", "service")}
        self.money: defaultdict[int, Counter[str]] = defaultdict(Counter)

    def add_money(self, account: int, outcome: str, amount: int) -> None:
        """Count an amount that was withdrawn (``taken``), or may have been (``unknown``)."""
        self.money[account][outcome] += amount
        self.money[account][f"{outcome}_count"] += 1

    def add_error(self, error: Error) -> None:
        """Count an error."""
        self.errors.setdefault(type(error).__name__, {"count": 0, "first": str(error)})["count"] += 1

    def add_measured(self, request: Any, status: str, latency: float, service: float) -> None:
        """Count a withdrawal that was due in the measured window; `status` is empty after an error."""
        self.numbers["operations"] += 1
        for name in _COSTS:
            self.numbers[name] += getattr(request, name)
        self.histograms["latency_all"].record(latency)
        if status:
            self.statuses[status] += 1
        if status == "ok":
            self.histograms["latency"].record(latency)
            self.histograms["service"].record(service)


class SqlGenerator:
    """The generator of one run. The first call of `step` starts its threads."""

    def __init__(self, client: Client, settings: LoadSettings, name_prefix: str) -> None:
        # Only checks the settings, and opens no connection.
        arguments = {**settings.for_generator(), "strategy": "lua", "prefix": ""}
        _core.LoadGenerator(_core.Options("memory://"), **arguments).close()
        self._client = client
        self._names = [name_prefix + each for each in settings.account_names]
        self._settings = settings
        self._schedule = _Schedule(settings)  # replaced when the threads start
        self._results = _Results()
        self._threads: list[threading.Thread] = []
        self._fatal: Error | None = None
        self._ended = 0.0
        self._choose_account = _account_chooser(settings.keys, len(self._names))

    def step(self, seconds: float) -> bool:
        """Run for about `seconds`. Return False once the run has ended."""
        if not self._threads:
            if self._schedule.stopped.is_set():
                return False
            self._start()
        deadline = time.monotonic() + seconds
        for each in self._threads:
            each.join(max(0.0, deadline - time.monotonic()))
        alive = any(each.is_alive() for each in self._threads)
        if not alive and not self._ended:
            self._ended = time.monotonic()
        return alive

    def stop(self) -> None:
        """Start no further withdrawals. Call `step` until those in flight have ended."""
        self._schedule.stopped.set()

    def abort(self) -> None:
        """Start no further withdrawals, and wait a few seconds for those in flight."""
        self.stop()
        deadline = time.monotonic() + _ABORT_TIMEOUT
        while self.step(0.05) and time.monotonic() < deadline:
            pass

    def close(self) -> None:
        """Stop the threads. The connections belong to the client, which closes them."""
        self.stop()

    def snapshot(self) -> dict[str, Any]:
        """Return the progress of the run."""
        settings, schedule, results, now = self._settings, self._schedule, self._results, time.monotonic()
        total, done = settings.warmup + settings.duration, results.numbers["operations"]
        if now < schedule.window_start:
            phase, elapsed = "warming", 0.0
            fraction = 0.0 if settings.count else (now - schedule.started) / total
        else:
            elapsed = min(now, schedule.end, self._ended or now) - schedule.window_start
            fraction = done / settings.count if settings.count else (settings.warmup + elapsed) / total
            phase = "draining" if now >= schedule.end or schedule.stopped.is_set() else "measuring"
            if not any(each.is_alive() for each in self._threads):
                phase = "over"
        return {
            "phase": phase,
            "progress": min(1.0, fraction),
            "elapsed": elapsed,
            "operations": done,
            "throughput": results.ok_in_window / elapsed if elapsed > 0 else 0.0,
            "statuses": dict(results.statuses),
        }

    def report(self) -> dict[str, Any]:
        """Return the results."""
        schedule, results, settings = self._schedule, self._results, self._settings
        elapsed = max(0.0, min(schedule.end, self._ended or time.monotonic()) - schedule.window_start)
        due = int(elapsed * settings.rate) if settings.rate is not None and settings.count is None else 0
        with results.lock:
            return {
                "elapsed": elapsed,
                "throughput": results.ok_in_window / elapsed if elapsed else 0.0,
                **{name: results.numbers[name] for name in ("operations", *_COSTS)},
                "missed": max(0, due - results.numbers["operations"]),
                "statuses": dict(results.statuses),
                **{name: each.summary() for name, each in results.histograms.items()},
                "faults": add_errors([results.errors]),
                "fatal": self._fatal,
                "longest_queue": 0,
                "accounts": add_money(results.money.items(), len(self._names)),
            }

    def _start(self) -> None:
        self._schedule = _Schedule(self._settings)
        for index in range(self._settings.users):
            draw = random.Random(f"{self._settings.seed}:{index}")  # noqa: S311 - repeatable, not secret
            # Daemon threads, because Python waits for others at exit, even after a second Ctrl-C.
            self._threads.append(threading.Thread(target=self._run_user, args=[draw], daemon=True))
        for each in self._threads:
            each.start()

    def _run_user(self, draw: random.Random) -> None:
        amount, jitter = self._settings.amount, self._settings.jitter
        while (due := self._schedule.wait_for_next()) is not None:
            account = self._choose_account(draw)
            this_amount = max(1, amount + draw.randint(-jitter, jitter)) if jitter else amount
            self._withdraw(account, this_amount, due)

    def _withdraw(self, account: int, amount: int, due: float) -> None:
        settings, schedule, client, results = self._settings, self._schedule, self._client, self._results
        operation = client._withdraw(  # noqa: SLF001 - counts round trips, unlike `withdraw`
            settings.strategy,
            self._names[account],
            amount,
            None,
            None,
            max_retries=settings.max_retries,
        )
        operation.added_latency = settings.rtt
        measured = schedule.is_measured(due)  # the time by which `wait_for_next` counted it
        started = time.monotonic()
        due = due if settings.rate is not None else started
        status = ""
        error: Error | None = None
        try:
            status = client._run(operation).status  # noqa: SLF001
        except _FATAL as fatal:
            self._fatal = fatal
            self.stop()
            return
        except Error as raised:
            error = raised
        ended = time.monotonic()
        with results.lock:
            if status == "ok":
                results.add_money(account, "taken", amount)
            elif isinstance(error, OutcomeUnknownError):
                results.add_money(account, "unknown", amount)
            if error is not None:
                results.add_error(error)
            if status == "ok" and schedule.is_measured(ended):
                results.ok_in_window += 1
            if measured:
                results.add_measured(operation.request, status, ended - due, ended - started)


def _account_chooser(keys: str, accounts: int) -> Callable[[random.Random], int]:
    """Return a function that draws the account of a withdrawal."""
    if keys == "hot" or accounts == 1:
        return lambda _: 0
    if keys == "uniform":
        return lambda draw: draw.randrange(accounts)
    weights = list(itertools.accumulate((index + 1) ** -_ZIPF for index in range(accounts)))
    return lambda draw: draw.choices(range(accounts), cum_weights=weights)[0]
