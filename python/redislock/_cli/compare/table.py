"""The tables of a comparison, for its terminal output and its web page: one for each added latency."""

from __future__ import annotations

from typing import TYPE_CHECKING

from redislock.load._metrics import METRICS
from redislock.load._sweep import DIMENSIONS, group, tick, varying

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from redislock.load._sweep import Cell


def tables(cells: Sequence[Cell]) -> dict[str, list[Cell]]:
    """Return the cells of each table by its title, which describes what they have in common."""
    varied = varying([each.point for each in cells])
    return group(cells, [name for name in DIMENSIONS if name == "rtt" or name not in varied])


def columns(cells: Sequence[Cell], level: int = 1) -> Iterator[tuple[str, list[str]]]:
    """Yield the headings and texts of all columns with numbers, for a level as in `Metric.level`."""
    for name in varying([each.point for each in cells]):
        yield name, [tick(each.point, name) for each in cells]
    for metric in METRICS.values():
        if metric.level < level or not any(metric.applies_to(each.reports[0]) for each in cells):
            continue
        values = [each.value(metric.name) for each in cells]
        spreads = [each.spread(metric.name) for each in cells]
        show = metric.unit.column([value for value in values if value is not None])
        yield metric.heading, [show(each) for each in values]
        if metric.range_level >= level and any(spreads):
            unit = metric.heading.rpartition("\n")[-1]
            yield f"range\n{unit}", ["-".join(map(show, each)) if each else "-" for each in spreads]
