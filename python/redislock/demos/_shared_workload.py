"""A fixed number of tasks that all users execute together, each task once, in any number of processes.

The number of the next task is the balance of an account on the server: each user withdraws 1 before it
executes a task. The users begin when all of them have been created. The master, or the only process, prepares
the data, ends the run and prints the report.
"""

from __future__ import annotations

import functools
import time
from collections import Counter
from typing import TYPE_CHECKING, Any, ClassVar, Final

import gevent
import gevent.event
from locust.exception import StopUser
from locust.runners import WorkerRunner
from locust.stats import console_logger

from redislock import ConfigurationError, Error
from redislock._base.strategies import ON_REDIS, or_list
from redislock.locust._run import missed_start, run_of
from redislock.locust._user import RedisLockUser
from redislock.locust._workload import Argument

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable
    from typing import Self

    from locust.env import Environment
    from locust.rpc import Message

    import redislock

__all__ = ["STRATEGY", "UNKNOWN", "SharedWorkload"]

STRATEGY: Final = Argument("strategy", "lua", f"Strategy: {or_list(ON_REDIS)}")
UNKNOWN: Final = "unknown"
"""The status of a task that ended with an error. The error is in Locust's statistics."""


@functools.cache
def _make_workload(workload_class: Any, environment: Environment) -> Any:
    return workload_class(environment)


class SharedWorkload:
    """The tasks of this process. The master, or the only process, has the results of all processes."""

    name: ClassVar[str]
    """Prefix of its key on the server and of its messages."""
    retried: ClassVar[Collection[str]] = ()
    """Statuses after which a task is repeated. They are not counted as results."""

    def __init__(self, environment: Environment, count: int) -> None:
        self.environment = environment
        self.strategy = STRATEGY.text(environment)
        if self.strategy not in ON_REDIS:
            raise ConfigurationError(f"{STRATEGY.shown} must be {or_list(ON_REDIS)}, not {self.strategy!r}")
        self.count = count
        self._counter = f"{self.name}:tickets"  # the account whose balance is the number of remaining tasks
        self._message = f"redislock_{self.name}"
        self.user_class: type[RedisLockUser] = RedisLockUser  # set by its `check_settings`
        self.statuses: Counter[str] = Counter()
        """Results of this process that were not yet sent to the master."""
        self.total: Counter[str] = Counter()
        self._all_spawned = gevent.event.Event()
        self._in_flight: set[RedisLockUser] = set()
        self._overlap = 0
        self._overlaps: dict[str, int] = {}
        self._started = self._ended = 0.0
        self._is_over = self._failed = False

    @classmethod
    def of(cls, environment: Environment) -> Self:
        """Return the workload of an environment. Raises ConfigurationError if arguments are invalid."""
        workload: Self = _make_workload(cls, environment)  # type: ignore[arg-type]  # classes are hashable
        return workload

    @classmethod
    def listen(cls, environment: Environment, **_: object) -> None:
        """Add the listeners of this workload. This is a listener for Locust's event ``init``."""
        cls.of(environment).add_listeners()

    # ---- for users

    def next_task(self, client: redislock.Client) -> int:
        """Return the number of the next task. Stop the user if there is none."""
        self._all_spawned.wait()
        result = client.withdraw_lua(self._counter, 1)  # not through `MeasuredClient`: not part of the task
        if not result or result.balance is None:
            self._send_counts()
            raise StopUser
        return result.balance

    def execute(self, user: RedisLockUser, task: Callable[[], str]) -> None:
        """Call `task`, which returns its status, and repeat it after the statuses in `retried`."""
        status = None
        while status is None or status in self.retried:
            self._in_flight.add(user)
            self._overlap = max(self._overlap, len(self._in_flight))
            try:
                status = task()
            finally:
                self._in_flight.discard(user)
            self.statuses[status] += 1

    # ---- for subclasses

    def prepare(self, client: redislock.Client) -> None:
        """Create the data that the tasks need."""

    def report(self, client: redislock.Client) -> tuple[bool, Iterable[str]]:
        """Return whether the result is correct, and the lines to print. The last is the conclusion."""
        raise NotImplementedError

    @property
    def retries(self) -> int:
        """Number of repetitions."""
        return sum(self.total[status] for status in self.retried)

    @property
    def overlap(self) -> int:
        """Maximum number of tasks in flight, summed over the processes."""
        return sum(self._overlaps.values())

    @property
    def elapsed(self) -> float:
        """Seconds from the start to the end of the last task."""
        return (self._ended if self._is_over else time.monotonic()) - self._started

    # ---- events

    def add_listeners(self) -> None:
        """Add the listeners for the runs of this process."""
        events: Any = self.environment.events  # Locust's events have no types
        events.test_start.add_listener(self._on_test_start)
        events.spawning_complete.add_listener(self._on_spawning_complete)
        events.test_stop.add_listener(self._on_test_stop)
        runner = self.environment.runner
        if runner is not None and not isinstance(runner, WorkerRunner):
            runner.register_message(self._message, self._on_message)
        if missed_start(self.environment):
            self._on_test_start()
            self._on_spawning_complete()  # this event may be over, too

    def _on_test_start(self, **_: object) -> None:
        self._all_spawned.clear()
        self.statuses.clear()
        self.total.clear()
        self._overlaps.clear()
        self._overlap, self._is_over, self._failed = 0, False, False
        self._started = self._ended = time.monotonic()
        run_of(self.environment).before_close.append(self._send_counts)
        if isinstance(self.environment.runner, WorkerRunner):
            return
        try:
            with self.user_class.make_client(self.environment) as client:
                client.init(self._counter, self.count)
                self.prepare(client)
        except Error as error:  # Locust would only log it, and continue
            self._failed = True
            console_logger.error("%s cannot start: %s", self.name, error)
            run_of(self.environment).mark_failed()
            self._stop_runner()

    def _on_spawning_complete(self, **_: object) -> None:
        """Let the users begin together. Otherwise the first one could finish before the second one exists."""
        self._started = time.monotonic()
        self._all_spawned.set()

    def _on_test_stop(self, **_: object) -> None:
        if self._failed or isinstance(self.environment.runner, WorkerRunner):
            return
        with self.user_class.make_client(self.environment) as client:
            correct, lines = self.report(client)
        *details, conclusion = lines
        for line in (*details, conclusion, ""):
            console_logger.info(line)
        run = run_of(self.environment)
        if not run.conclusion:  # without accounts, this is the check that the web UI and the report show
            run.passed, run.conclusion = correct, conclusion
        if not correct:
            run.mark_failed()

    def _on_message(self, msg: Message, **_: object) -> None:
        """Add the counts of a worker."""
        self._add_counts(msg.node_id, Counter(msg.data["statuses"]), msg.data["overlap"])

    def _send_counts(self) -> None:
        counts, self.statuses = self.statuses, Counter()
        if isinstance(runner := self.environment.runner, WorkerRunner):
            runner.send_message(self._message, {"statuses": dict(counts), "overlap": self._overlap})
        else:
            self._add_counts("", counts, self._overlap)

    def _add_counts(self, node: str, counts: Counter[str], overlap: int) -> None:
        self.total.update(counts)
        self._overlaps[node] = overlap
        if not self._is_over and self.total.total() - self.retries >= self.count:
            self._is_over = True
            self._ended = time.monotonic()
            self._stop_runner()

    def _stop_runner(self) -> None:
        runner = self.environment.runner
        if runner is not None:
            # In another greenlet, because this stops the user or listener that called this method.
            gevent.spawn(runner.quit if self.environment.web_ui is None else runner.stop)
