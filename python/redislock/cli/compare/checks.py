"""Checks of the results: `--check lua.p99<5ms`, and `--fail p99:10%` against a baseline.

    [STRATEGY.]METRIC OP VALUE[UNIT]      OP: < <= > >=
    [STRATEGY.]METRIC:PERCENT%            how much worse than the baseline the metric may be

Without a strategy, a check applies to all strategies. In a sweep, every result has to pass.
"""

from __future__ import annotations

import dataclasses
import json
import math
import operator
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from redislock.cli._common import TIME_UNITS, invalid
from redislock.load.metrics import METRICS, RATE, SECONDS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from redislock.load import LoadSettings
    from redislock.load.sweep import Cell, GridPoint

_MAX_FAILURES: Final = 3  # that a check describes
_OPERATORS: Final[dict[str, Callable[[float, float], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_NAME: Final = rf"(?:(?P<strategy>[a-z_]+)\.)?(?P<metric>{'|'.join(re.escape(each) for each in METRICS)})"
_CHECK: Final = re.compile(
    rf"\s*{_NAME}\s*(?P<op><=|>=|<|>)\s*(?P<value>[0-9]+(?:\.[0-9]+)?)\s*(?P<unit>us|µs|ms|s|)\s*"
)
_REGRESSION: Final = re.compile(rf"\s*{_NAME}\s*:\s*(?P<value>[0-9]+(?:\.[0-9]+)?)\s*%\s*")


@dataclasses.dataclass(frozen=True)
class CheckResult:
    """Whether a check passed, and the value that decided it."""

    check: str
    passed: bool
    detail: str


@dataclasses.dataclass(frozen=True)
class Check:
    """A limit for one metric."""

    text: str
    strategy: str | None
    metric: str
    op: str
    """Empty for a limit relative to a baseline."""
    limit: float
    """Seconds, withdrawals per second or a ratio. Relative to a baseline: 0.1 if it may be 10 % worse."""

    def applies_to(self, cell: Cell) -> bool:
        """Return whether the check concerns this cell's strategy, and the strategy has the metric."""
        return self.strategy in (None, cell.strategy) and METRICS[self.metric].applies_to(cell.reports[0])


def parse_check(text: str, strategies: Sequence[str]) -> Check:
    """Parse a value of `--check`."""
    found = _match(_CHECK, text, strategies, "--check", "lua.p99<5ms")
    metric, unit = found["metric"], found["unit"]
    value = float(found["value"])
    is_duration = METRICS[metric].unit is SECONDS
    if is_duration and not unit and value:
        invalid("--check", f"{text!r} needs a unit: us, ms or s")
    if unit and not is_duration:
        invalid("--check", f"{text!r}: {metric} is not a duration, so it has no unit")
    return Check(text.strip(), found["strategy"], metric, found["op"], value * TIME_UNITS.get(unit, 1.0))


def parse_regression(text: str, strategies: Sequence[str]) -> Check:
    """Parse a value of `--fail`."""
    found = _match(_REGRESSION, text, strategies, "--fail", "p99:10%")
    return Check(text.strip(), found["strategy"], found["metric"], "", float(found["value"]) / 100)


def _match(
    pattern: re.Pattern[str], text: str, strategies: Sequence[str], option: str, example: str
) -> re.Match[str]:
    found = pattern.fullmatch(text)
    if found is None:
        invalid(option, f"{text!r} does not look like {example}; metrics: {', '.join(METRICS)}")
    if (name := found["strategy"]) is not None and name not in strategies:
        invalid(option, f"{text!r}: {name} is not compared; --strategies has {', '.join(strategies)}")
    return found


class Checks:
    """All checks of one comparison."""

    def __init__(
        self,
        strategies: Sequence[str],
        checks: Sequence[str],
        baseline: str | None,
        regressions: Sequence[str],
    ) -> None:
        self._checks = [parse_check(each, strategies) for each in checks]
        self._regressions = [parse_regression(each, strategies) for each in regressions]
        self._baseline = None if baseline is None else Baseline.read(baseline)
        if self._regressions and self._baseline is None:
            invalid("--fail", "needs a --baseline to compare with")
        if self._baseline is not None and not self._regressions:
            invalid("--baseline", "needs a limit, e.g. --fail p99:10%")

    def check_baseline(
        self, strategies: Sequence[str], grid: Sequence[GridPoint], settings: LoadSettings
    ) -> None:
        """End the command if the baseline has no results for this comparison."""
        baseline = self._baseline
        if baseline is None:
            return
        keys = (
            _key(name, {**dataclasses.asdict(settings), **dataclasses.asdict(each)})
            for each in grid
            for name in strategies
        )
        if not any(each in baseline.results for each in keys):
            invalid("--baseline", f"{baseline.name} has no results for this comparison")

    def evaluate(self, cells: Sequence[Cell], *, complete: bool) -> list[CheckResult]:
        """Apply all checks. If the comparison ended early, skip checks of strategies without results."""

        def applicable(checks: Sequence[Check]) -> list[Check]:
            return [each for each in checks if complete or any(map(each.applies_to, cells))]

        results = [evaluate(each, cells) for each in applicable(self._checks)]
        if self._baseline is not None:
            results += [compare(each, cells, self._baseline) for each in applicable(self._regressions)]
        return results


def evaluate(check: Check, cells: Sequence[Cell]) -> CheckResult:
    """Apply a check to every cell that it concerns."""
    values = [(each.value(check.metric), each) for each in cells if check.applies_to(each)]
    failed = [
        f"{cell.describe()}: {show(check.metric, value)}"
        for value, cell in values
        if value is None or not _OPERATORS[check.op](value, check.limit)
    ]
    if failed:
        return CheckResult(check.text, passed=False, detail=_list_failures(failed))
    measured = [value for value, _ in values if value is not None]
    if not measured:
        return CheckResult(check.text, passed=False, detail="nothing was measured")
    closest, bound = (max(measured), "at most") if "<" in check.op else (min(measured), "at least")
    return CheckResult(check.text, passed=True, detail=f"{bound} {show(check.metric, closest)}")


def _list_failures(failed: Sequence[str]) -> str:
    others = len(failed) - _MAX_FAILURES
    return "; ".join(failed[:_MAX_FAILURES]) + f"; and {others:,} more" * (others > 0)


def show(metric: str, value: float | None) -> str:
    """Return a value of a metric as text."""
    return "no withdrawal succeeded" if value is None else METRICS[metric].unit.show(value)


# ---- a baseline

_Key = tuple[Any, ...]


class Baseline:
    """The results of an earlier comparison, from its JSON."""

    def __init__(self, name: str, results: dict[_Key, dict[str, float | None]]) -> None:
        self.name = name
        self.results = results

    @classmethod
    def read(cls, name: str) -> Baseline:
        """Read a file that `--json` has written. End the command if it has another format."""
        try:
            data = json.loads(Path(name).read_text(encoding="utf-8"))
        except OSError as error:
            invalid("--baseline", f"{name}: {error.strerror}")
        except ValueError:
            invalid("--baseline", f"{name} is not valid JSON")
        try:
            results = {
                _key(strategy, each["settings"]): {
                    metric: _number(report["metrics"].get(metric)) for metric in METRICS
                }
                for each in data.get("cells", [data])
                for strategy, report in each["strategies"].items()
            }
        except (KeyError, TypeError, AttributeError):
            invalid("--baseline", f"{name} was not written by redislock compare --json")
        return cls(name, results)

    def value(self, cell: Cell, metric: str) -> float | None:
        """Return the value of a metric for this cell; None if the baseline does not have it."""
        settings = {**dataclasses.asdict(cell.report.settings), **dataclasses.asdict(cell.point)}
        found = self.results.get(_key(cell.strategy, settings))
        return None if found is None else found[metric]


def _key(strategy: str, settings: dict[str, Any]) -> _Key:
    keys = settings["keys"] if settings["accounts"] > 1 else "hot"  # one account is always hot
    return strategy, settings["users"], settings["accounts"], settings["rtt"], settings["rate"], keys


def _number(value: float | None) -> float | None:
    """Return a value from a file. Raise TypeError if it cannot be that of a metric."""
    if value is not None and (isinstance(value, bool) or not 0 <= value < math.inf):
        raise TypeError
    return value


def compare(check: Check, cells: Sequence[Cell], baseline: Baseline) -> CheckResult:
    """Compare the cells with the baseline, as far as it contains them."""
    failed, degradations = [], []
    for cell in filter(check.applies_to, cells):
        before = baseline.value(cell, check.metric)
        if before is None:
            continue
        now = cell.value(check.metric)
        degradations.append(_degradation(check.metric, before, now))
        if degradations[-1] > check.limit:
            failed.append(
                f"{cell.describe()}: {show(check.metric, before)} before, {show(check.metric, now)} now"
            )
    if failed:
        return CheckResult(check.text, passed=False, detail=_list_failures(failed))
    if not degradations:
        return CheckResult(check.text, passed=False, detail=f"{baseline.name} has no value to compare with")
    worst = max(degradations)
    detail = f"{'up to ' if len(degradations) > 1 else ''}{worst:.1%} worse" if worst > 0 else "not worse"
    return CheckResult(check.text, passed=True, detail=detail)


def _degradation(metric: str, before: float, now: float | None) -> float:
    """Return how much worse the new value is, as a share of the old one. Negative if it is better."""
    if now is None:
        return math.inf
    degradation = before - now if METRICS[metric].unit is RATE else now - before
    if before == 0:
        return math.inf if degradation > 0 else 0.0
    return degradation / before
