"""A Locust user whose withdrawals are made by the native load generator: `RedisLockSwarmUser`.

Each user stands for one withdrawal in flight. A process has one generator per user class. It runs in a thread
that needs the GIL only for a moment every 20 ms. Its results are added to Locust's statistics every second.
"""

from __future__ import annotations

import secrets
from collections import Counter, deque
from time import monotonic, time
from typing import TYPE_CHECKING, Any, ClassVar, Final

import gevent
import gevent.threadpool
import locust
import locust.stats
from locust.stats import StatsEntry, StatsError, bucket_response_time

from redislock import _core
from redislock._base.options import environment_retries
from redislock.locust.meter import REFUSED_ERRORS, REQUEST_TYPE
from redislock.locust.outcomes import ERROR, UNKNOWN, Money
from redislock.locust.run import run_of
from redislock.locust.user import RedisLockUser
from redislock.locust.workload import Workload, client_options

if TYPE_CHECKING:
    from collections.abc import Mapping

    from locust.env import Environment

    import redislock

__all__ = ["RedisLockSwarmUser"]

_STEP: Final = 0.02  # seconds between two updates of the number of users
_INTERVAL: Final = 1.0  # seconds between two reports
_FOREVER: Final = 1e8  # seconds; the run ends when all users have stopped
_MAYBE_APPLIED: Final = ("outcome_unknown", "not_replicated", "partly_applied", "protocol")


class RedisLockSwarmUser(RedisLockUser):
    """A user that always has one withdrawal in flight. Native code makes the withdrawals.

    A run with a hundred users therefore has a hundred withdrawals in flight. The class needs no tasks.
    Locust's request event is not fired, because results are added to the statistics once per second. When a
    user is stopped, its withdrawal in flight is still completed and counted.
    """

    abstract = True

    strategy: ClassVar[str] = "lua"
    """lua, lock, watch or naive."""
    keys: ClassVar[str] = "hot"
    """How withdrawals are spread over the `accounts`: hot (always the first one), uniform or zipf."""

    # Locust can stop a waiting user immediately, even with --stop-timeout.
    wait_time = locust.constant(_FOREVER)

    @classmethod
    def workload(cls, environment: Environment) -> Workload:
        """Return the account and the amounts. By default, they come from the command-line arguments.

        Without ``--user-id``, each strategy has its own account, such as ``load-test-lua``.
        """
        return Workload.of(environment, default_user=f"load-test-{cls.strategy}")

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        """Return the accounts and their initial balances. There must be at least one."""
        return cls.workload(environment).accounts()

    @classmethod
    def check_settings(cls, environment: Environment) -> None:
        """Raise ValueError or TypeError if settings of this class are invalid. Sends nothing."""
        super().check_settings(environment)
        with cls.make_client(environment) as client:
            accounts = [str(each) for each in cls.accounts(environment)]
            _make_generator(cls, environment, client, accounts).close()

    def on_start(self) -> None:
        """Add one withdrawal in flight. The first user of a run also starts the generator."""
        key = (id(self.environment), type(self))
        if key not in _swarms:
            _swarms[key] = _Swarm(self)
            run_of(self.environment).before_close.append(lambda: _swarms.pop(key).stop())
        self._swarm = _swarms[key]
        self._swarm.users.add(self)

    def on_stop(self) -> None:
        """Remove one withdrawal in flight."""
        self._swarm.users.discard(self)
        super().on_stop()

    @locust.task
    def _idle(self) -> None:
        """Do nothing: the generator makes the withdrawals."""


class _Swarm:
    """The generator for all users of one class in this process."""

    def __init__(self, user: RedisLockSwarmUser) -> None:
        environment = user.environment
        self.users: set[RedisLockSwarmUser] = set()
        self._environment = environment
        self._recorder = run_of(environment).recorder
        self._owner = type(user).__name__
        self._name = f"withdraw_{user.strategy}"
        self._failures = frozenset(user.failure_statuses)
        self._accounts = [str(each) for each in user.accounts(environment)]
        self._generator = _make_generator(type(user), environment, user._shared.client, self._accounts)  # noqa: SLF001
        self._batches: deque[tuple[float, dict[str, Any]]] = deque()  # with the time at which each began
        self._stopping = False
        # A real thread, which the generator blocks while Locust's greenlets continue.
        self._pool = gevent.threadpool.ThreadPool(1)
        self._running = self._pool.spawn(self._drive)
        self._reporter = gevent.spawn(self._report)

    def stop(self) -> None:
        """Wait for the withdrawals in flight, and count them."""
        self._stopping = True
        try:
            self._running.get()
        finally:
            self._reporter.kill()
            self._flush()
            self._pool.kill()
            self._generator.close()

    def _drive(self) -> None:
        """Run the generator; only this thread uses it."""
        generator = self._generator
        more, begin = True, monotonic()
        while more:
            if self._stopping:
                generator.stop()
            else:
                generator.set_users(len(self.users))
            more = generator.step(_STEP)
            if not more or monotonic() >= begin + _INTERVAL or begin < self._recorder.reset_at:
                self._batches.append((begin, generator.take()))
                begin = monotonic()

    def _report(self) -> None:
        while True:
            gevent.sleep(_INTERVAL / 4)
            self._flush()

    def _flush(self) -> None:
        while self._batches:
            begin, batch = self._batches.popleft()
            counts = Counter(batch["statuses"])
            for kind, errors in batch["faults"].items():
                counts[UNKNOWN if kind in _MAYBE_APPLIED else ERROR] += errors["count"]
            if not counts:
                continue
            for account, money in zip(self._accounts, batch["accounts"], strict=True):
                if money["taken_count"] or money["unknown_count"]:
                    change = Money(money["taken"], money["unknown"], money["unknown_count"])
                    self._recorder.money(self._owner, account).add(change)
                if money["refused_count"]:
                    self._recorder.add_empty(account, at=begin)
            if begin >= self._recorder.reset_at:  # older requests count only for the consistency check
                self._recorder.add(self._name, counts, batch["latency"])
                self._log(counts.total(), batch)

    def _log(self, requests: int, batch: dict[str, Any]) -> None:
        """Add a batch to Locust's statistics, as if each request had been reported separately."""
        failed: list[tuple[Exception | str, int]] = [
            (REFUSED_ERRORS[status], number)
            for status, number in batch["statuses"].items()
            if status in self._failures
        ]
        failed += [(f"{kind}: {seen['first']}", seen["count"]) for kind, seen in batch["faults"].items()]
        stats = self._environment.stats
        for error, number in failed:
            key = StatsError.create_key(REQUEST_TYPE, self._name, error)
            entry = stats.errors.setdefault(key, StatsError(REQUEST_TYPE, self._name, error))
            entry.occurrences += number - 1
            entry.occurred()
        latency = _core.Histogram()
        latency.merge(batch["latency"])
        failures = sum(number for _, number in failed)
        bulk = _make_entry(stats, self._name, requests, failures, latency)
        stats.entries[self._name, REQUEST_TYPE].extend(bulk)
        stats.total.extend(bulk)


def _make_generator(
    user: type[RedisLockSwarmUser], environment: Environment, client: redislock.Client, accounts: list[str]
) -> _core.LoadGenerator:
    work = user.workload(environment)
    options = {**client_options(environment), **user.client_options}
    given = {name: options[name] for name in ("history_limit", "lock_wait", "lock_lease") if name in options}
    return _core.LoadGenerator(
        client._options,  # noqa: SLF001 - each memory:// server without a name belongs to one such object
        prefix=user.key_prefix(environment),
        accounts=accounts,
        strategy=user.strategy,
        users=1,  # until `set_users` is called
        keys=user.keys,
        amount=work.amount,
        jitter=work.jitter,
        warmup=0,
        duration=_FOREVER,
        count=None,
        seed=secrets.randbits(64),
        max_retries=options.get("max_retries", environment_retries()),
        **given,
    )


def _make_entry(
    stats: locust.stats.RequestStats, name: str, number: int, failures: int, latency: _core.Histogram
) -> StatsEntry:
    summary, now = latency.summary(), time()
    entry = StatsEntry(stats, name, REQUEST_TYPE)
    entry.start_time = entry.last_request_timestamp = now
    entry.num_requests = number
    entry.num_failures = failures
    entry.num_none_requests = number - summary["count"]
    if summary["count"]:
        entry.total_response_time = summary["mean"] * summary["count"] * 1000
        entry.min_response_time = summary["min"] * 1000
        entry.max_response_time = summary["max"] * 1000
    for seconds, times in latency.counts():
        entry.response_times[bucket_response_time(seconds * 1000)] += times
    entry.num_reqs_per_sec[int(now)] = number
    if failures:
        entry.num_fail_per_sec[int(now)] = failures
    return entry


_swarms: dict[tuple[int, type[RedisLockSwarmUser]], _Swarm] = {}
