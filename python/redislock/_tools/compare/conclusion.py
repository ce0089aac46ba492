"""The conclusion of a comparison: which strategy to use and why, which ones lost money, and notes."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from statistics import geometric_mean
from typing import Final

from redislock._base.strategies import BACKEND_TITLES, STRATEGIES, UNSAFE, backend_of
from redislock._base.text import show_duration
from redislock._tools.compare.record import Results, has_only_errors
from redislock._tools.compare.sweep import DIMENSIONS, Cell, GridPoint

type _Rates = dict[str, dict[GridPoint, Cell]]
"""The comparable results on one server, by strategy."""

_PREFERRED: Final = ("lua", "atomic")
"""Recommended unless others are faster. They are the defaults of `withdraw`."""
_UNCERTAINTY: Final = 0.1
"""How much the rate of a single run may vary, as a share. Several runs have a range instead."""
_NOTABLE_SHARE: Final = 0.01
"""The conclusion names each strategy that gave up more than this share of its withdrawals."""
_MAX_VALUES: Final = 3
"""How many values of one dimension a note lists."""


def conclude(results: Results) -> Iterator[tuple[str, bool]]:
    """Yield which strategy to use, and which ones gave up or lost money. The bool marks a warning."""
    yield from ((sentence, True) for sentence in name_not_measured(results))
    # A fixed order, so that the order of the runs changes nothing.
    cells = [cell for name in STRATEGIES for cell in results.cells if cell.strategy == name]
    lost: Counter[str] = Counter()
    for cell in cells:
        lost[cell.strategy] += cell.lost
    failed = dict.fromkeys(cell.strategy for cell in cells if has_only_errors(cell))
    if failed:
        yield f"Not compared, because all withdrawals of a run ended with errors: {_join(failed)}.", True
    if results.is_complete:
        excluded = {*failed, *UNSAFE, *(name for name in lost if lost[name])}
        correct = [cell for cell in cells if cell.strategy not in excluded]
        yield from ((sentence, False) for sentence in _advise(correct))
        yield from ((sentence, False) for sentence in _name_shares_given_up(cells))
    for name, amount in lost.items():
        if name in UNSAFE:
            can_lose = f"can lose {STRATEGIES[name].can_lose}"
            loss = f"paid out {amount:,} that it did not deduct" if amount else can_lose
            yield f"Do not use {name}: it {loss}.", True
        elif amount:
            yield f"{name} lost {amount:,}.", True
    checked = [name for name in lost if name not in failed]
    if checked and not lost.total() and UNSAFE.isdisjoint(lost):
        so_far = f"{_join(checked)} lost no money in the runs that were checked."
        yield "No money was lost." if results.is_complete and not failed else so_far, False


def name_not_measured(results: Results) -> Iterator[str]:
    """Yield the strategies that have no result. In a sweep, say at which points, unless they have none."""
    points: dict[str, list[GridPoint]] = defaultdict(list)
    for cell in results.not_measured:
        points[cell.strategy].append(cell.point)
    names: dict[str, list[str]] = defaultdict(list)
    for name, missing in points.items():
        names[", ".join(_describe_points(missing, set(results.grid)))].append(name)
    for where, strategies in names.items():
        yield f"Not measured{f' ({where})' if where else ''}: {_join(strategies)}."


def _name_shares_given_up(cells: Sequence[Cell]) -> Iterator[str]:
    for name in dict.fromkeys(cell.strategy for cell in cells):
        own = [cell for cell in cells if cell.strategy == name]
        if (share := _gave_up(own)) > _NOTABLE_SHARE:
            at_worst = "as much as " if len(own) > 1 else ""
            yield f"{name} gave up {at_worst}{share:.1%} of its withdrawals."
    if cells and _gave_up(cells) > _NOTABLE_SHARE:
        settings = cells[0].report.settings
        yield (
            f"The limits were max_retries ({settings.max_retries:,}), lock_wait "
            f"({show_duration(settings.lock_wait)}) and timeout ({show_duration(settings.timeout)})."
        )


def _gave_up(cells: Iterable[Cell]) -> float:
    """Return the largest share of withdrawals that gave up."""
    return max(cell.value("gave_up") or 0.0 for cell in cells)


def notes(cells: Sequence[Cell]) -> Iterator[tuple[str, str | None]]:
    """Yield what else is important for the results, with a colour."""
    found: dict[tuple[str, str | None], list[Cell]] = defaultdict(list)
    for cell in cells:
        for note in _notes_on(cell):
            found[note].append(cell)
    for (text, colour), about in found.items():
        subject = _describe(about, cells)
        yield f"{subject}: {text}" if subject else text, colour
    if any(len(cell.reports) > 1 for cell in cells):
        sums = "; money lost is the sum of all rounds" * any(cell.lost for cell in cells)
        yield f"the table shows medians{sums}", None


def _describe(some: Sequence[Cell], cells: Sequence[Cell]) -> str:
    """Return the strategies and the grid points of some cells, without what all cells have in common."""
    names = dict.fromkeys(cell.strategy for cell in some)
    parts = [_join(names)] if len(names) < len({cell.strategy for cell in cells}) else []
    parts += _describe_points([cell.point for cell in some], {cell.point for cell in cells})
    return ", ".join(parts)


def _describe_points(some: Sequence[GridPoint], grid: set[GridPoint]) -> Iterator[str]:
    """Yield the values that select these points from the grid. If they select more, also yield a count."""
    selected = grid
    for dimension in DIMENSIONS:
        values = dict.fromkeys(point.describe([dimension]) for point in some)
        matching = {point for point in selected if point.describe([dimension]) in values}
        if len(values) <= _MAX_VALUES and matching != selected:
            selected = matching
            yield _join(values)
    if selected != set(some):
        yield f"{len(set(some)):,} of {len(selected):,} combinations"


def _join(parts: Iterable[str]) -> str:
    *others, last = parts
    return f"{', '.join(others)} and {last}" if others else last


def _notes_on(cell: Cell) -> Iterator[tuple[str, str | None]]:
    report = cell.report
    if report.interrupted:
        yield "ended early by Ctrl-C", None
    if not report.consistency.passed and report.strategy not in UNSAFE:
        yield report.consistency.detail, "red"
    for kind, error in report.errors.items():
        yield f"{error['count']:,} errors of kind {kind}, the first: {error['first']}", "yellow"
    if refused := cell.refused_statuses():
        counts = " and ".join(f"{name} {report.statuses[name]:,}" for name in refused)
        yield f"! some requests moved no money: {counts}", "yellow"
    if backend_of(report.url) == "memory":
        yield "memory:// has no network, so its rates do not show which strategy is faster on Redis", None
    for note in report.notes:
        yield note, None


# ---- recommendations


def _advise(cells: Sequence[Cell]) -> Iterator[str]:
    """Yield a recommendation for each server, or why there is none."""
    if any(cell.report.settings.rate for cell in cells):
        yield (
            "There is no recommendation, because with --rate, all strategies that keep up have the same "
            "rate. Compare their latencies, or omit --rate."
        )
        return
    servers = _group(cells)
    for name, rates in servers.items():
        has_successes = any(cell.report.throughput for own in rates.values() for cell in own.values())
        if len(rates) > 1 and has_successes:
            yield _recommend(rates, f"On {name}, use" if len(servers) > 1 else "Use")


def _group(cells: Sequence[Cell]) -> dict[str, _Rates]:
    """Return the comparable results on each server.

    SQL strategies are compared only with each other, because their load comes from a slower generator.
    """
    servers: dict[str, _Rates] = defaultdict(lambda: defaultdict(dict))
    for cell in cells:
        if not cell.refused_statuses():  # refused withdrawals are cheaper than others
            servers[BACKEND_TITLES[backend_of(cell.report.url) or "redis"]][cell.strategy][cell.point] = cell
    return servers


def _recommend(rates: _Rates, opening: str) -> str:
    """Return the advice to use the fastest strategy, with the reason."""
    best = _choose(rates)
    factors = {name: _ratios(rates, best, name) for name in rates if name != best}
    ties = [name for name, ratios in factors.items() if set(ratios) == {1.0}]
    reasons = [_compare_with(name, ratios) for name, ratios in factors.items() if ratios and name not in ties]
    reason = f": it is {_join(reasons)}" if reasons else ""
    tie = f" In speed, it is a tie between {_join([best, *ties])}." if ties else ""
    return f"{opening} {best}{reason}.{tie}"


def _choose(rates: _Rates) -> str:
    """Return the fastest strategy. In a tie, return a preferred one, or else the one that gave up least."""

    def rank(name: str) -> tuple[int, bool, float]:
        faster_ones = sum(_is_faster(rates, other, name) for other in rates)
        return faster_ones, name not in _PREFERRED, _gave_up(rates[name].values())

    return min(rates, key=rank)


def _is_faster(rates: _Rates, one: str, other: str) -> bool:
    """Compare how often only one of them had successes, and then their rates."""
    ratios = _ratios(rates, one, other)
    if lead := ratios.count(inf) - ratios.count(0):
        return lead > 0
    return geometric_mean([ratio for ratio in ratios if 0 < ratio < inf] or [1.0]) > 1


def _ratios(rates: _Rates, one: str, other: str) -> list[float]:
    """Return the ratio of two strategies at each point where their speeds can be compared."""
    return [
        _ratio(cell, rates[other][point])
        for point, cell in rates[one].items()
        # Without a connection, round trips cost nothing.
        if point in rates[other] and backend_of(cell.report.url) != "memory"
    ]


def _ratio(one: Cell, other: Cell) -> float:
    """Return how many times as fast a strategy is; 1 if the difference may be chance."""
    (low, high), (other_low, other_high) = map(_range, (one, other))
    if low <= other_high and other_low <= high:
        return 1.0
    return one.report.throughput / other.report.throughput if other.report.throughput else inf


def _range(cell: Cell) -> tuple[float, float]:
    rate = cell.report.throughput
    return cell.spread("throughput") or (rate * (1 - _UNCERTAINTY), rate * (1 + _UNCERTAINTY))


def _compare_with(name: str, ratios: Sequence[float]) -> str:
    if inf in ratios:
        return f"faster than {name} (which had a run without a successful withdrawal)"
    return f"{_show(ratios)} times as fast as {name}"


def _show(ratios: Sequence[float]) -> str:
    """Return the range of the ratios, such as ``1.5``, ``1.5 to 12`` or ``up to 12``."""
    low, high = (f"{ratio:.{int(ratio < 10)}f}" for ratio in (min(ratios), max(ratios)))  # noqa: PLR2004
    return high if low == high else f"up to {high}" if low == "1.0" else f"{low} to {high}"
