"""The state of a run in one process.

The master creates the accounts, adds up the counts of the workers, runs the consistency check and sets the
exit code. Without a master, the only process does this. A worker sends its counts every second, and a last
time when its users have stopped. The master waits for these last counts before the consistency check.
"""

from __future__ import annotations

import functools
import logging
import time
from collections import Counter
from typing import TYPE_CHECKING, Final, NoReturn

import gevent
import locust.log
from locust.exception import StopTest
from locust.runners import STATE_RUNNING, STATE_SPAWNING, MasterRunner, WorkerRunner
from locust.stats import StatsError, console_logger

import redislock
from redislock._base.limits import MAX_BALANCE
from redislock._base.text import align
from redislock.locust._checked_accounts import CheckedAccounts
from redislock.locust._meter import CONTENTION, REFUSED_ERRORS, REQUEST_TYPE, StoppedError
from redislock.locust._outcomes import ERROR, UNKNOWN, Recorder, Totals
from redislock.locust._places import MASTER_PLACES, Place
from redislock.locust._stops import Stops
from redislock.locust._summary import NOTE, tabulate
from redislock.locust._workload import DEFAULT_BALANCE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from locust.env import Environment
    from locust.rpc import Message

    from redislock.load._consistency import Consistency
    from redislock.locust._checked_accounts import AccountSet


logger = logging.getLogger("redislock.locust")

_COUNTS: Final = "redislock_counts"  # from a worker
_PLACE: Final = "redislock_place"  # from a worker that may use another server
_CLOSE: Final = "redislock_close"  # from the master
_RESET: Final = "redislock_reset"  # from the master
_WORKER_TIMEOUT: Final = 10.0  # seconds for the last counts of a worker, after --stop-timeout


class Run:
    """A run in this process. In the master, or without one, it has the results of all processes."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._ticker: gevent.Greenlet | None = None
        self._started_at = 0.0
        self._counted_since = 0.0  # the start, or the last reset
        self._open_resets: Counter[str] = Counter()  # by worker: resets that it has not yet acknowledged
        self._stopped_at: float | None = None
        self._closed_workers: set[str] = set()
        self._workers: set[str] = set()
        self._has_new_results = False
        self._check_is_due = False
        self._stops = Stops()
        self.failed = False
        """Whether any run of this process has failed."""
        self.registered = False
        """Whether this object gets Locust's events."""
        self.check: Consistency | None = None
        """The consistency check of the run. None until it has ended, and if the check was not possible."""
        self.recorder = Recorder()
        self.totals = Totals()
        self.accounts = CheckedAccounts()
        self.passed = False
        """Whether the run has ended and passed the consistency check."""
        self.conclusion = ""
        """The result of the consistency check as text. Empty during the run, and if there are no accounts."""
        self.before_close: list[Callable[[], object]] = []
        """Called when the users of this process have stopped, before the last counts are sent."""

    @property
    def running(self) -> bool:
        """Whether users may still be active."""
        return self._ticker is not None

    @property
    def stopped(self) -> bool:
        """Whether the run was told to stop. This stays true until the accounts of the next run are ready."""
        return self._stopped_at is not None

    @property
    def consistency(self) -> str:
        """The result of the consistency check, or when it comes. Empty if there are no accounts."""
        return self.conclusion or ("at the end of the run" if self.running and self.accounts.is_open else "")

    @property
    def table(self) -> list[tuple[str, ...]]:
        """The results so far, with a header. Empty if there are none."""
        begin = self._counted_since - self._started_at
        end = (self._stopped_at or time.monotonic()) - self._started_at
        rows, turns = self.totals.rows(), self.totals.turns
        return tabulate(rows, lambda name: turns.seconds(name, begin, end)) if rows and end > begin else []

    @property
    def warning(self) -> str:
        """Why the results may mislead. Empty if there is no reason."""
        means = {name: latency.mean for name, _, latency in self.totals.rows() if latency.count}
        return ". Also, ".join(filter(None, (self._balance_warning(), self.totals.turns.warning(means))))

    def _balance_warning(self) -> str:
        """Return which balance was the first that was too low for a withdrawal, and when, if any was."""
        empty = sorted((seconds, user) for user, seconds in self.totals.empty.items())
        if not empty:
            return ""
        seconds, user = empty[0]
        others = f", and {len(empty) - 1:,} more later" if len(empty) > 1 else ""
        used = max(
            max(self.accounts.start_of(account), self.totals.withdrawn(account)) for _, account in empty
        )
        return (
            f"the balance of {user} was too low after {seconds:.1f} s{others}, so withdrawals were refused; "
            f"use an initial balance of {min(max(10 * used, DEFAULT_BALANCE), MAX_BALANCE):,}"
        )

    # ---- called by the event listeners

    def register(self) -> None:
        """Follow the runner's stops, and listen to the messages of the other processes."""
        self.registered = True
        runner = self._environment.runner
        if runner is not None:
            self._stops.follow(runner)
        if isinstance(runner, WorkerRunner):
            runner.register_message(_CLOSE, self._on_close)
            runner.register_message(_RESET, self._on_reset)
        elif isinstance(runner, MasterRunner):
            runner.register_message(_COUNTS, self._on_counts)
            runner.register_message(_PLACE, self._on_place)
            self._send_places_with_users(runner)

    def begin(self, account_sets: Iterable[AccountSet]) -> None:
        """Start a run, and delete the results of the previous one.

        After a `missed_start`, users of the first run may have made requests already. Their counts are kept.
        """
        self._stop_ticker()
        if self._started_at:
            self.recorder.take()  # discards what the previous run has left
        self.totals, self.accounts = Totals(), CheckedAccounts()
        self.passed, self.conclusion, self.check = False, "", None
        self._closed_workers.clear()
        self._workers.clear()
        self._open_resets.clear()
        self._started_at = self._counted_since = time.monotonic()
        if not isinstance(self._environment.runner, WorkerRunner):
            self._check_is_due = True
            self.accounts.open(account_sets)
            if self.accounts.error:
                self._conclude(f"not possible: {self.accounts.error}")
        self._stopped_at = None
        self.recorder.restart_clock()
        self._ticker = gevent.spawn(self._tick)

    def reset(self) -> None:
        """Clear the table and the charts. The consistency check still covers the whole run."""
        runner = self._environment.runner
        if isinstance(runner, WorkerRunner):
            return  # the master sends it a message
        self._counted_since = time.monotonic()
        self.totals.merge(self.recorder.take(), before_reset=True)
        self.totals.reset(self._counted_since - self._started_at)
        if self.running and isinstance(runner, MasterRunner):
            workers = self._missing_workers(runner)
            self._open_resets.update(workers)
            for worker in workers:
                runner.send_message(_RESET, client_id=worker)

    def note_stop_time(self) -> None:
        """Note when the users begin to stop. Rates and charts end here."""
        self._stopped_at = time.monotonic()

    def close_and_check(self) -> None:
        """Close the run after its users have stopped. Wait for the workers, and check the accounts."""
        if not self.running:
            return
        runner = self._environment.runner
        while self.before_close:
            self.before_close.pop()()
        if isinstance(runner, MasterRunner):
            self._close_workers(runner)
        self._stop_ticker()
        self._send_counts(last=True)
        if not isinstance(runner, WorkerRunner):
            self._check()
            self._check_is_due = False
            self._has_new_results = True

    def stop_before_exit(self) -> None:
        """Stop the run before Locust exits. After a signal, it may still be starting, running or stopping."""
        runner = self._environment.runner
        if runner is None:
            return
        self._stops.wait()
        if self.running and isinstance(runner, WorkerRunner):
            runner.stop()  # also sends the last counts, before Locust disconnects from the master
        elif self.running or isinstance(runner, MasterRunner):
            runner.quit()  # now, because the exit code needs the workers' last counts
        if self._check_is_due and not self.conclusion:
            self._conclude("not possible: Locust ended before the check")
            self._has_new_results = True

    def fail(self, reason: str) -> None:
        """Log why the consistency check is not possible, and set the exit code."""
        logger.error("%s", reason)
        self._conclude(f"not possible: {reason}")

    def _tick(self) -> None:
        # Turns end at whole seconds. Then their last calls end, the workers send, and the master adds up.
        offset = 0.8 if isinstance(self._environment.runner, MasterRunner) else 0.4
        while True:
            self._send_counts()
            gevent.sleep(1 - (time.time() - offset) % 1)

    def _stop_ticker(self) -> None:
        if self._ticker is not None:
            self._ticker.kill()
            self._ticker = None

    def _send_counts(self, *, last: bool = False, reset: bool = False) -> None:
        runner = self._environment.runner
        if isinstance(runner, WorkerRunner):
            runner.send_message(_COUNTS, {"delta": self.recorder.take(), "last": last, "reset": reset})
        else:
            self.totals.merge(self.recorder.take())
            if not self.stopped:
                self.totals.sample(time.monotonic() - self._started_at)

    # ---- between master and workers

    def _send_places_with_users(self, runner: MasterRunner) -> None:
        """Add the places to each message that starts users, so that workers that join later get them, too."""
        send = runner.server.send_to_client

        def send_with_places(message: Message) -> None:
            if message.type == "spawn":
                options = {**message.data["parsed_options"], MASTER_PLACES: self.accounts.places}
                message.data["parsed_options"] = options
            send(message)

        runner.server.send_to_client = send_with_places

    def compare_with_master(self, own: Place, master: Place) -> None:
        """In a worker: raise StopTest if it cannot use the master's accounts. Warn if this is unknown."""
        same, runner = own.same_as(master), self._environment.runner
        if same or runner is None:
            return
        problem = "the servers do not tell whether this is the same" if same is None else "these differ"
        if own.error and not master.error:  # otherwise, the master reports its own error
            same, problem = False, f"the worker cannot use its server: {own.error}"
        variable = "REDISLOCK_URL" if own.key == master.key else "REDISLOCK_URL and REDISLOCK_PREFIX"
        text = (
            f"a worker uses {own}, and the master checks {master}; {problem}. Set {variable} on each worker"
        )
        if same is False:
            self.abort(text)
        runner.send_message(_PLACE, {"text": text, "differs": False})

    def abort(self, reason: str) -> NoReturn:
        """Fail and stop the run in all processes, because a user would use the wrong server or keys."""
        runner = self._environment.runner
        self.mark_failed()
        if isinstance(runner, WorkerRunner):
            runner.send_message(_PLACE, {"text": reason, "differs": True})
        else:
            self._fail_and_stop(reason)
        raise StopTest(reason)

    def _on_place(self, msg: Message, **_: object) -> None:
        if msg.data["differs"]:
            self._fail_and_stop(msg.data["text"])
        else:
            logger.warning("%s", msg.data["text"])

    def _fail_and_stop(self, reason: str) -> None:
        runner = self._environment.runner
        if runner is not None and not self.conclusion:
            self.fail(reason)
            # In a greenlet, because the end of a run waits for further messages.
            gevent.spawn(runner.quit if self._environment.web_ui is None else runner.stop)

    def _on_counts(self, msg: Message, **_: object) -> None:
        if not self.running:
            return  # the run has ended without this worker
        self._workers.add(msg.node_id)
        before_reset = self._open_resets[msg.node_id] > 0
        self.totals.merge(msg.data["delta"], before_reset=before_reset)
        if before_reset and msg.data["reset"]:
            self._open_resets[msg.node_id] -= 1
        if msg.data["last"]:
            self._closed_workers.add(msg.node_id)

    def _on_reset(self, **_: object) -> None:
        """Send the counts from before the reset. All later ones belong in the master's table."""
        self._send_counts(reset=True)

    def _close_workers(self, runner: MasterRunner) -> None:
        """Wait until every worker has stopped its users and sent its last counts."""
        for worker in self._missing_workers(runner):
            runner.send_message(_CLOSE, client_id=worker)
        give_up = time.monotonic() + (self._environment.stop_timeout or 0) + _WORKER_TIMEOUT
        while self._missing_workers(runner) and time.monotonic() < give_up:
            gevent.sleep(0.01)

    def _missing_workers(self, runner: MasterRunner) -> set[str]:
        present = {node.id for node in runner.clients.all if node.state != "missing"}
        return present - self._closed_workers

    def _on_close(self, **_: object) -> None:
        # In a greenlet: stopping users may take long, and would block other messages.
        gevent.spawn(self._close_worker)

    def _close_worker(self) -> None:
        runner = self._environment.runner
        self._stops.wait()
        if self.running and runner is not None:
            runner.stop()  # fires test_stop, which calls `close_and_check`
        if self.running or runner is None:
            return
        self._send_counts(last=True)  # needed if no user was started in this worker

    # ---- the end

    def _check(self) -> None:
        if self.conclusion:
            return  # the run has failed already
        try:
            check = self.accounts.check(self.totals)
        except redislock.Error as error:
            self._conclude(f"not possible: the balances cannot be read: {error}")
            return
        if not self.accounts.is_open:
            return
        if missing := self._workers - self._closed_workers:
            workers = f"{len(missing)} of {len(self._workers)} workers"
            self._conclude(f"not possible: {workers} ended without sending their counts")
        elif check is not None and not check:
            lost = f"{check.summary}: "  # the detail repeats it if only one account is wrong
            self._conclude(lost + check.detail.replace(lost, ""), check)
        elif check is None or self.accounts.skipped:
            user = self.accounts.skipped[0]
            self._conclude(f"not possible: {user} was reset or changed by an unknown amount")
        elif not self.totals.has_changes and (self.totals.empty or not self.totals.has_successes):
            self._conclude("not possible: no withdrawal succeeded")
        else:
            self._conclude(check.summary, check)

    def _conclude(self, conclusion: str, check: Consistency | None = None) -> None:
        self.passed, self.conclusion, self.check = bool(check), conclusion, check
        if not self.passed:
            self.mark_failed()

    def mark_failed(self) -> None:
        """Let the process end with an exit code other than 0."""
        self.failed = True
        self._environment.process_exit_code = self._environment.process_exit_code or 1

    def print_results(self) -> None:
        """Print the table, and then the consistency check, once for each run that has ended."""
        if not self._has_new_results:
            return
        self._has_new_results = False
        if self.warning:
            console_logger.warning("warning: %s", self.warning)
        if table := self.table:
            for line in (*align(table), NOTE, ""):
                console_logger.info(line)
        if self.conclusion:
            console_logger.info("consistency check: %s", self.conclusion)

    def choose_exit_code(self) -> None:
        """Set exit code 1 if the consistency check failed, or 0 if requests failed only because of conflicts.

        In all other cases, Locust chooses it: by default, 1 after any failed request.
        """
        environment = self._environment
        runner = environment.runner
        if self.failed:
            self.mark_failed()
        if runner is None or environment.process_exit_code is not None:
            return
        if runner.exceptions or locust.log.unhandled_greenlet_exception:
            return
        if self.totals.count(ERROR) or self.totals.count(UNKNOWN):
            return  # Locust then uses the value of --exit-code-on-error
        if runner.errors and all(map(_is_benign, runner.errors.values())):
            environment.process_exit_code = 0


def consistency_check(environment: Environment) -> Consistency:
    """Return the consistency check of the last run. It is false if money was lost or created.

    Call it after the runner has stopped, in the master or the only process. It sends nothing. Raises
    RuntimeError, with the reason, if the `accounts` of the user classes were not checked.
    """
    run = run_of(environment)
    if run.check is not None:
        return run.check
    reason = run.conclusion or "give a user class `accounts`, and stop the runner first"
    raise RuntimeError(f"no consistency check: {reason}")


def missed_start(environment: Environment) -> bool:
    """For listeners of Locust's event `init`: return whether `test_start` has already been fired.

    A worker connects before `init`. If it is busy, or joins a run, it can get its users before `init`, too.
    """
    runner = environment.runner
    return isinstance(runner, WorkerRunner) and runner.worker_state in (STATE_SPAWNING, STATE_RUNNING)


def _is_benign(error: StatsError) -> bool:
    if error.method != REQUEST_TYPE:
        return False
    # Exceptions of workers arrive as text.
    text = StatsError.parse_error(error.error)
    conflicts = {repr(REFUSED_ERRORS[status]) for status in CONTENTION}
    return text in conflicts or text.startswith(f"{StoppedError.__name__}(")


@functools.cache
def run_of(environment: Environment) -> Run:
    """Return the run of an environment. There is only one at a time."""
    return Run(environment)
