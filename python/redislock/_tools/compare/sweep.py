"""A comparison as a grid: the order of its runs, and the combined results of each cell.

A grid point is one combination of users, accounts and added latency. A cell is one strategy at one grid
point, run once or several times.
"""

import dataclasses
import statistics
from collections.abc import Iterator, Sequence
from typing import Any, Final

from redislock._base.strategies import AnyStrategy
from redislock._base.text import show_duration
from redislock._tools.compare.metrics import METRICS
from redislock.load._consistency import Consistency
from redislock.load._multi_process import add_counts, add_errors
from redislock.load._report import COUNTERS, Latency, Report
from redislock.load._settings import LoadSettings

__all__ = ["Cell", "GridPoint", "Run", "plan"]

DIMENSIONS: Final = ("users", "accounts", "rtt")


@dataclasses.dataclass(frozen=True)
class GridPoint:
    """One combination of the values that a sweep varies."""

    users: int
    accounts: int = 1
    rtt: float = 0.0

    @classmethod
    def of(cls, settings: LoadSettings) -> GridPoint:
        """Return the grid point of a run."""
        return cls(settings.users, settings.accounts, settings.rtt)

    def describe(self, dimensions: Sequence[str] = DIMENSIONS) -> str:
        """Return the values of these dimensions as text."""
        texts = {
            "users": f"{self.users:,} user{'s' * (self.users != 1)}",
            "accounts": f"{self.accounts:,} account{'s' * (self.accounts != 1)}",
            "rtt": f"{show_duration(self.rtt) if self.rtt else 'no'} added latency",
        }
        return ", ".join(texts[name] for name in DIMENSIONS if name in dimensions)


@dataclasses.dataclass(frozen=True)
class Run:
    """One run of a sweep."""

    point: GridPoint
    strategy: AnyStrategy
    round: int
    """From 1."""


@dataclasses.dataclass
class Cell:
    """One strategy at one grid point, with the reports of its rounds."""

    point: GridPoint
    strategy: str
    reports: list[Report] = dataclasses.field(default_factory=list)

    @property
    def report(self) -> Report:
        """All rounds as one: medians of measurements, sums of counts, the worst consistency check."""
        return _combine(self.reports)

    def value(self, metric: str) -> float | None:
        """Return the median over the rounds; None if no withdrawal succeeded."""
        values = self._values(metric)
        return statistics.median(values) if values else None

    def spread(self, metric: str) -> tuple[float, float] | None:
        """Return the minimum and the maximum of several rounds."""
        values = self._values(metric)
        return (min(values), max(values)) if len(self.reports) > 1 and values else None

    @property
    def lost(self) -> int:
        """Units of money that were lost or created, in all rounds."""
        return sum(report.consistency.lost for report in self.reports)

    def describe(self, dimensions: Sequence[str] = DIMENSIONS) -> str:
        """Return the strategy and these values of the grid point as text."""
        return ", ".join(filter(None, (self.strategy, self.point.describe(dimensions))))

    def refused_statuses(self) -> list[str]:
        """Return which statuses of refused withdrawals occurred. They make measurements incomparable."""
        counts = self.report.statuses
        return [status for status in ("insufficient", "missing") if counts.get(status)]

    def as_dict(self) -> dict[str, Any]:
        """Return report and metrics as a dict; for several rounds also their spread, and each of them."""
        result = {**self.report.as_dict(), "metrics": {name: self.value(name) for name in METRICS}}
        if len(self.reports) > 1:
            result["spread"] = {name: self.spread(name) for name in METRICS}
            result["rounds"] = [report.as_dict() for report in self.reports]
        return result

    def _values(self, metric: str) -> list[float]:
        values = map(METRICS[metric].read, self.reports)
        return [value for value in values if value is not None]


def plan(points: Sequence[GridPoint], strategies: Sequence[AnyStrategy], rounds: int) -> Iterator[Run]:
    """Yield the runs. Each round contains all strategies, so that a slow period affects all of them."""
    for point in points:
        for number in range(1, rounds + 1):
            for strategy in strategies:
                yield Run(point, strategy, number)


def varying(points: Sequence[GridPoint]) -> list[str]:
    """Return the dimensions that take more than one value."""
    return [name for name in DIMENSIONS if len({getattr(point, name) for point in points}) > 1]


def group(cells: Sequence[Cell], dimensions: Sequence[str]) -> dict[str, list[Cell]]:
    """Return the cells that have the same values of these dimensions, by a text with these values."""
    groups: dict[str, list[Cell]] = {}
    for cell in cells:
        groups.setdefault(cell.point.describe(dimensions), []).append(cell)
    return groups


def tick(point: GridPoint, dimension: str) -> str:
    """Return the label of a value on the x axis."""
    value = getattr(point, dimension)
    return show_duration(value) if dimension == "rtt" else f"{value:,}"


def _combine(reports: Sequence[Report]) -> Report:
    first = reports[0]
    if len(reports) == 1:
        return first
    names = [name for name in ("elapsed", "withdrawn", *COUNTERS) if getattr(first, name) is not None]
    sums: dict[str, Any] = {name: sum(getattr(report, name) for report in reports) for name in names}
    return dataclasses.replace(
        first,
        throughput=statistics.median(report.throughput for report in reports),
        **sums,
        latency=_median([report.latency for report in reports]),
        service=_median([report.service for report in reports]),
        latency_all=_median([report.latency_all for report in reports]),
        statuses=add_counts(report.statuses for report in reports),
        errors=add_errors(report.errors for report in reports),
        consistency=_worst([report.consistency for report in reports]),
        notes=tuple(dict.fromkeys(note for report in reports for note in report.notes)),
        interrupted=any(report.interrupted for report in reports),
    )


def _median(latencies: Sequence[Latency]) -> Latency:
    measured = [latency for latency in latencies if latency.count] or list(latencies)
    names = ("mean", "p50", "p95", "p99", "p999", "max")
    return Latency(
        count=sum(latency.count for latency in latencies),
        min=min(latency.min for latency in measured),
        **{name: statistics.median(getattr(latency, name) for latency in measured) for name in names},
    )


def _worst(checks: Sequence[Consistency]) -> Consistency:
    details = [f"round {number}: {check.detail}" for number, check in enumerate(checks, 1) if check.detail]
    return Consistency(
        passed=all(check.passed for check in checks),
        unknown=sum(check.unknown for check in checks),
        lost=sum(check.lost for check in checks),
        detail="; ".join(details),
    )
