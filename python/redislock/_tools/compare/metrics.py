"""The metrics of a comparison: one table for its terminal output, web page, charts, JSON and CSV."""

import dataclasses
import math
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Final, NamedTuple

from redislock.load._report import Report

__all__ = ["CHARTS", "METRICS", "Metric"]


def _three_digits(value: float) -> str:
    return f"{value:,.0f}" if value >= 999.5 else f"{value:.3g}"  # noqa: PLR2004 - no exponent


class Unit(NamedTuple):
    """How the values of a metric are formatted."""

    name: str
    factor: float = 1.0
    """From a value to the number in tables and charts."""

    def number(self, value: float) -> str:
        """Return a number for a chart."""
        return _three_digits(value * self.factor)

    def column(self, values: Iterable[float]) -> Callable[[float | None], str]:
        """Return a function that formats the numbers of a column.

        They have the same number of decimals, but no decimals after the third significant digit.
        """
        smallest = min((value * self.factor for value in values if value), default=10.0)
        decimals = min(max(1 - math.floor(math.log10(smallest)), 0), 3)

        def show(value: float | None) -> str:
            if value is None:
                return "-"
            number = value * self.factor
            exponent = int(f"{number:.2e}".partition("e")[2])  # after rounding: 99.99 has that of 100
            return f"{number:,.{min(decimals, max(2 - exponent, 0))}f}"

        return show


RATE: Final = Unit("per second")
SECONDS: Final = Unit("seconds", 1e3)
PER_OK: Final = Unit("per successful withdrawal")
SHARE: Final = Unit("share", 100.0)


@dataclasses.dataclass(frozen=True)
class Metric:
    """A figure that is calculated from the report of a run."""

    name: str
    """In JSON."""
    unit: Unit
    source: str
    """The attribute of the report. If it is None, the metric does not apply to the run."""
    heading: str = ""
    """Of its column, with the unit, in up to three lines. Empty if it is only in JSON and CSV."""
    level: int = 0
    """Last level of the table in a terminal that has the column. Level 1 has the most columns, and
    level 5, for the narrowest terminals, the fewest. The web page has the columns of level 1."""
    range_level: int = 0
    """The same for the column with the range of several rounds."""
    in_charts: bool = False
    open_loop_only: bool = False

    @property
    def label(self) -> str:
        """The heading in one line, for charts."""
        return self.heading.replace("\n", " ")

    @property
    def csv_name(self) -> str:
        """The name of the column in CSV."""
        return self.name.replace(".", "") + "_per_ok" * (self.unit is PER_OK)

    def applies_to(self, report: Report) -> bool:
        """Return whether runs like this one have the metric."""
        is_open_loop = report.settings.rate is not None
        return attrgetter(self.source)(report) is not None and (is_open_loop or not self.open_loop_only)

    def read(self, report: Report) -> float | None:
        """Return the value. None if the metric does not apply, or if no withdrawal succeeded."""
        ok = report.statuses.get("ok", 0)
        if not self.applies_to(report) or (not ok and self.unit in (SECONDS, PER_OK)):
            return None
        value: float = attrgetter(self.source)(report)
        return value / ok if self.unit is PER_OK else value


_TABLE: Final = (
    Metric("throughput", RATE, "throughput", "withdrawals\nper second", 5, 5, in_charts=True),
    # Tables show the mean, because the median is low if a few callers always win while the others wait.
    Metric("mean", SECONDS, "latency.mean", "mean\nlatency\n(ms)", 3),
    Metric("p50", SECONDS, "latency.p50"),
    Metric("p95", SECONDS, "latency.p95"),
    Metric("p99", SECONDS, "latency.p99", "p99\nlatency\n(ms)", 5, 4, in_charts=True),
    Metric("service_p99", SECONDS, "service.p99", "p99\nsince start\n(ms)", 4, open_loop_only=True),
    Metric("p99.9", SECONDS, "latency.p999"),
    Metric("max", SECONDS, "latency.max", "maximum\nlatency\n(ms)", 2),
    Metric("gave_up", SHARE, "gave_up", "gave up\n(%)", 5, in_charts=True),
    Metric("conflicts", PER_OK, "conflicts"),
    Metric("attempts", PER_OK, "attempts", "attempts\nper\nwithdrawal", 3, in_charts=True),
    Metric("round_trips", PER_OK, "round_trips", "round trips\nper\nwithdrawal", 1),
    Metric("statements", PER_OK, "statements", "commands\nper\nwithdrawal", 1),
    Metric("transactions", PER_OK, "transactions", "transactions\nper\nwithdrawal", 1),
)
METRICS: Final = {metric.name: metric for metric in _TABLE}
"""The metrics by name, in the order of their columns."""
CHARTS: Final = [metric for metric in _TABLE if metric.in_charts]
