"""Chooses the runs: first the serial ones, then all with one deviation, then all with two.

By default, a caller continues while it can. A deviation is a switch to another caller, or a fault. So the
first run that fails is the simplest one.
"""

from __future__ import annotations

import collections
import dataclasses
import itertools
import time
import warnings
from typing import TYPE_CHECKING, Any, Final, NoReturn

from redislock.testing._race.model import CRASH, FAULTS, LOST_REPLY, PAUSE, Move
from redislock.testing._race.report import describe
from redislock.testing._race.scheduler import Baseline, signature
from redislock.testing._race.verdict import SerialRuns, find_defect

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator

    from redislock.testing._race.model import Plan, Run

__tracebackhide__ = True  # pytest shows the report without these frames

_SIMPLEST_FIRST: Final = ("", CRASH, PAUSE, LOST_REPLY)


@dataclasses.dataclass
class Search:
    """One call of `Race`. Its methods raise AssertionError for a failure."""

    names: str
    execute: Callable[[str, Plan, Baseline], Run]
    """Resets the data, and runs the callers with these names."""
    check: Callable[..., Any] | None
    faults: Collection[str]
    max_runs: int
    runs: int = 0
    _repetitions: dict[str, list[Run]] = dataclasses.field(default_factory=dict)
    _new_numbers: set[tuple[str, str]] = dataclasses.field(default_factory=set)
    _serial: SerialRuns = dataclasses.field(init=False)
    _baseline: Baseline = dataclasses.field(default_factory=Baseline)

    def explore(self, first: Plan, depth: int) -> int:
        """Try a plan and its variants with up to `depth` deviations. Return the number of runs."""
        self._learn()
        runs = [self._try(first)]
        left_plan = runs[0].left_plan
        allowed = {"", *(FAULTS[each] for each in self.faults)}
        for _ in range(depth):
            plans = [(kind, plan) for run in runs for kind, plan in _deviations(run) if kind in allowed]
            runs = [self._try(plan) for fault in _SIMPLEST_FIRST for kind, plan in plans if kind == fault]
            left_plan |= any(each.left_plan for each in runs)
        if left_plan:
            text = "race: a run could not follow its order, because the callers' commands vary"
            warnings.warn(text, RuntimeWarning, stacklevel=4)
        return self.runs

    def _learn(self) -> None:
        """Make the serial runs, and fail if they show that a search would be meaningless."""
        slowest = min(self._run_serially(), self._run_serially())  # the first round also connects
        counts: collections.Counter[object] = collections.Counter()
        for name in self.names:
            runs = [each for each in reversed(self._serial.all) if name in each.outcomes]
            if all(each.outcomes[name].raised for each in runs):
                self._fail(f"{name} raises an exception in every serial order", runs[0])
            sent = [[each.commands for each in run.steps if each.move.caller == name] for run in runs]
            if not any(map(any, sent)):
                raise AssertionError(f"no command of {name} has passed the proxy: use race.url")
            for requests in sent:
                counts |= collections.Counter(map(signature, requests))
        if not self.check and self._serial.has_changing_binary_data():
            raise AssertionError("binary data differs between equal runs and cannot be compared: pass check=")
        self._baseline = Baseline(counts, Baseline.silence + 2 * slowest)

    def _run_serially(self) -> float:
        """Run each subset of the callers in each order. Return the seconds of the slowest single caller."""
        slowest = 0.0
        for size in range(len(self.names) + 1):
            for order in _orders(self.names, size):
                start = time.monotonic()
                self._repetitions.setdefault(order, []).append(self._run(order, (), Baseline()))
                slowest = max(slowest, (time.monotonic() - start) * (size == 1))
        self._serial = SerialRuns(self._repetitions)
        return slowest

    def _run(self, names: str, plan: Plan, baseline: Baseline) -> Run:
        self.runs += 1
        run = self.execute(names, plan, baseline)
        if defect := find_defect(run):
            self._fail(defect, run)
        return run

    def _try(self, plan: Plan) -> Run:
        if self.runs >= self.max_runs:
            advice = "raise max_runs, or reduce depth, faults or the number of callers"
            raise AssertionError(f"the search is incomplete after {self.runs:,} runs: {advice}")
        self._baseline = dataclasses.replace(self._baseline, is_left_behind=self._serial.is_left_behind)
        run = self._run(self.names, plan, self._baseline)
        if self.check:
            self._apply_check(self.check, run)
        elif not self._is_serial(run):
            serial = {each: self._repetitions[each][-1] for each in _orders(self.names, len(self.names))}
            self._fail("no serial order gives these results and data", run, serial)
        return run

    def _is_serial(self, run: Run) -> bool:
        # A timestamp in seconds can have looked stable. In a result, its next value looks like a refusal.
        if new := self._serial.new_numbers(run) - self._new_numbers:
            self._new_numbers |= new
            self._run_serially()
        # In data, it looks like a failure. If it changes within a round, the next one shows it.
        for _ in range(2):
            if self._serial.explain(run):
                return True
            self._run_serially()
        # A refusal such as "busy" looks like the random token of a success, until it occurs again.
        self._serial.unmask_constants(run, self._run(self.names, run.plan, self._baseline))
        return self._serial.explain(run)

    def _apply_check(self, check: Callable[..., Any], run: Run) -> None:
        try:
            answer = check(*(run.outcomes[name].value for name in self.names))
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # pytest.fail raises an error that is no Exception
            raise AssertionError(describe(f"check raised {error!r}", run, {}, self.faults)) from error
        if answer is not None and not answer:
            self._fail(f"check returned {answer!r}", run)

    def _fail(self, problem: str, run: Run, serial: dict[str, Run] | None = None) -> NoReturn:
        cause = next((each.value for each in run.outcomes.values() if each.raised), None)
        raise AssertionError(describe(problem, run, serial or {}, self.faults)) from cause


def _orders(names: str, size: int) -> Iterator[str]:
    return map("".join, itertools.permutations(names, size))


def _deviations(run: Run) -> Iterator[tuple[str, Plan]]:
    """Yield the plans that deviate once more than this run, each with its new fault, if any."""
    steps = list(itertools.takewhile(lambda each: not each.after_wait, run.steps))
    for index, step in itertools.islice(enumerate(steps), len(run.plan), None):
        before, caller = tuple(each.move for each in steps[:index]), step.move.caller
        yield from (("", (*before, Move(other))) for other in step.others)
        if run.fault:
            continue
        can_fail = step.wrote and not step.shares_connection  # the fault must not hit another caller
        # A crash before the first write leaves no trace. One before a read equals one before the next write.
        if can_fail and any(each.wrote and each.move.caller == caller for each in steps[:index]):
            yield CRASH, (*before, Move(caller, CRASH))
        if step.holds_lock:
            yield from ((PAUSE, (*before, Move(caller, PAUSE), Move(other))) for other in step.others)
        if can_fail:
            yield LOST_REPLY, (*before, Move(caller, LOST_REPLY))
