"""The table of results, for the terminal and the web UI."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redislock.locust._meter import CONTENTION
from redislock.locust._outcomes import ERROR, STATUSES, TIMED_OUT

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock.load._report import Latency


NOTE: Final = (
    "rate: successful requests per second. If strategies take turns, each counts only its own seconds.\n"
    "mean, p99, max: latencies of successes, in milliseconds. gave up: after conflicts or a timeout."
)
_ALWAYS_SHOWN: Final = (ERROR, "gave up")


def tabulate(
    rows: list[tuple[str, dict[str, int], Latency]], seconds_of: Callable[[str], float]
) -> list[tuple[str, ...]]:
    """Return the rows as text, after a header. `seconds_of` returns how long a kind of request was sent.

    Most columns are omitted if they contain only zeros.
    """
    lines = [["request", *STATUSES, "gave up", "rate", "mean", "p99", "max"]]
    for name, counts, latency in rows:
        numbers = [counts.get(status, 0) for status in STATUSES]
        gave_up = sum(counts.get(status, 0) for status in (*CONTENTION, TIMED_OUT)) / max(1, sum(numbers))
        seconds = seconds_of(name)
        rate = f"{counts.get('ok', 0) / seconds:,.0f}" if seconds > 0 else "-"
        times = [latency.mean, latency.p99, latency.max]
        shown = map(_milliseconds, times) if latency.count else ["-"] * len(times)
        lines.append([name, *(f"{number:,}" for number in numbers), f"{gave_up:.1%}", rate, *shown])
    columns = [
        column
        for column in zip(*lines, strict=True)
        if column[0] in _ALWAYS_SHOWN or {*column[1:]} - {"0", "-"}
    ]
    return list(zip(*columns, strict=True))


def _milliseconds(seconds: float) -> str:
    """Return a duration in milliseconds with three digits."""
    value = seconds * 1e3
    return f"{value:.0f}" if value >= 999.5 else f"{value:.3g}"  # noqa: PLR2004  # four digits need no exponent
