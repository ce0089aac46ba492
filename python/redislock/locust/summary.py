"""The table of results, for the terminal and the web UI."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redislock.locust.outcomes import ERROR, STATUSES

if TYPE_CHECKING:
    from redislock.load.report import Latency


NOTE: Final = "rate: successful requests per second. p50, p99, max: their latencies in milliseconds."


def tabulate(rows: list[tuple[str, dict[str, int], Latency]], seconds: float) -> list[tuple[str, ...]]:
    """Return the rows as text, after a header. `seconds` is the duration of the run.

    Columns that contain only zeros are omitted, except the errors.
    """
    lines = [["request", *STATUSES, "rate", "p50", "p99", "max"]]
    for name, counts, latency in rows:
        numbers = [*(counts.get(each, 0) for each in STATUSES), counts.get("ok", 0) / seconds]
        times = [latency.p50, latency.p99, latency.max]
        shown = map(_milliseconds, times) if latency.count else ["-"] * len(times)
        lines.append([name, *(f"{each:,.0f}" for each in numbers), *shown])
    columns = [each for each in zip(*lines, strict=True) if each[0] == ERROR or {*each[1:]} - {"0", "-"}]
    return list(zip(*columns, strict=True))


def _milliseconds(seconds: float) -> str:
    """Return a duration in milliseconds with three digits."""
    value = seconds * 1e3
    return f"{value:.0f}" if value >= 999.5 else f"{value:.3g}"  # noqa: PLR2004  # four digits need no exponent
