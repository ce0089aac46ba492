"""The tables of a comparison, for its terminal output and its web page: one for each added latency."""

from collections.abc import Iterator, Sequence

from redislock._tools.compare.metrics import METRICS
from redislock._tools.compare.sweep import DIMENSIONS, Cell, group, tick, varying


def tables(cells: Sequence[Cell]) -> dict[str, list[Cell]]:
    """Return the cells of each table by its title, which describes what they have in common."""
    varied = varying([cell.point for cell in cells])
    return group(cells, [name for name in DIMENSIONS if name == "rtt" or name not in varied])


def columns(cells: Sequence[Cell], level: int = 1) -> Iterator[tuple[str, list[str]]]:
    """Yield the headings and texts of all columns with numbers, for a level as in `Metric.level`."""
    for name in varying([cell.point for cell in cells]):
        yield name, [tick(cell.point, name) for cell in cells]
    for metric in METRICS.values():
        if metric.level < level or not any(metric.applies_to(cell.reports[0]) for cell in cells):
            continue
        values = [cell.value(metric.name) for cell in cells]
        spreads = [cell.spread(metric.name) for cell in cells]
        show = metric.unit.column([value for value in values if value is not None])
        yield metric.heading, [show(value) for value in values]
        if metric.range_level >= level and any(spreads):
            unit = metric.heading.rpartition("\n")[-1]
            yield f"range\n{unit}", ["-".join(map(show, spread)) if spread else "-" for spread in spreads]
