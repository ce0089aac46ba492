"""Draws the charts of a comparison, for an image file or a web page: lines for a sweep, otherwise bars.

Needs matplotlib: ``pip install 'redislock[plots]'``. Opens no window.
"""

import io
import re
from collections.abc import Sequence
from html import escape
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from redislock._base.strategies import UNSAFE
from redislock._tools.compare.metrics import CHARTS, Metric
from redislock._tools.compare.sweep import Cell, group, tick, varying
from redislock.load._chart_styles import STYLES

__all__ = ["COLOURS", "SUFFIXES", "as_svg", "draw", "is_available", "panels"]

SUFFIXES: Final = (".png", ".svg")
COLOURS: Final = {"soft": "#5b626b", "rule": "#d9dde2", "bad": "#b3261e"}
"""The colours of texts, grid lines and warnings, by their names in the style sheet of the web page."""

_WIDTH, _HEIGHT = 4.2, 2.7  # of one chart, in inches
_LOG_SCALE_FROM: Final = 30.0  # ratio of the greatest to the smallest value
_X_LABELS: Final = {"users": "users", "accounts": "accounts", "rtt": "latency added to each round trip"}


def is_available() -> bool:
    """Return whether matplotlib is installed, without importing it."""
    return find_spec("matplotlib") is not None


def panels(cells: Sequence[Cell]) -> tuple[str | None, dict[str, list[Cell]]]:
    """Return the dimension of the x axis, if any, and the cells of each row of charts by its title."""
    varied = varying([cell.point for cell in cells])
    return varied[0] if varied else None, group(cells, varied[1:])


def draw(cells: Sequence[Cell], file: str | Path, caption: str = "") -> None:
    """Write all charts to one file, whose suffix determines the format."""
    from matplotlib.figure import Figure

    dimension, rows = panels(cells)
    figure = Figure(figsize=(_WIDTH * len(CHARTS), 1 + _HEIGHT * len(rows)), layout="constrained")
    axes = figure.subplots(len(rows), len(CHARTS), squeeze=False, sharey="col")
    for column, metric in enumerate(CHARTS):
        for row, (title, chosen) in enumerate(rows.items()):
            axes[row][column].set_title(f"{title}\n{metric.label}".strip(), fontsize="medium")
            _fill(axes[row][column], chosen, dimension, metric)
        if dimension is not None:
            _scale(axes[0][column], metric, [cell.value(metric.name) for cell in cells])
    if dimension is not None:
        handles, labels = axes[0][0].get_legend_handles_labels()
        figure.legend(handles, labels, loc="outside upper center", ncols=5, frameon=False)
    figure.supxlabel(caption, fontsize="small", color=COLOURS["soft"])
    # Without a date, equal results give equal files.
    figure.savefig(file, dpi=150, metadata={"Date": None} if Path(file).suffix == ".svg" else None)


def as_svg(cells: Sequence[Cell], dimension: str | None, metric: Metric) -> str:
    """Return one chart as an element for a web page. Its colours are CSS variables, such as ``--lua``."""
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    # Fixed margins align the charts of a page, and matplotlib draws them faster.
    if dimension is None:
        figure = Figure(figsize=(_WIDTH, 0.36 * len(cells)))
        axes = figure.add_axes((0.29, 0, 0.7, 1))
    else:
        figure = Figure(figsize=(_WIDTH, _HEIGHT))
        axes = figure.add_axes((0.24, 0.18, 0.74, 0.78))
    _fill(axes, cells, dimension, metric)
    if dimension is not None:
        _scale(axes, metric, [cell.value(metric.name) for cell in cells])
    file = io.StringIO()
    with rc_context({"svg.fonttype": "none"}):  # text instead of outlines
        figure.savefig(file, format="svg", transparent=True)
    # Remove the header of the file, and the ids of groups, which all charts would have in common.
    start = rf'<svg \1 role="img" aria-label="{escape(metric.label)}">'
    svg = re.sub(r'(?s)\A.*?(viewBox=".*?").*?</metadata>', start, file.getvalue())
    svg = re.sub(r'<g id=".*?"', "<g", svg)
    for name, colour in (COLOURS | {key: style.colour for key, style in STYLES.items()}).items():
        svg = svg.replace(f": {colour}", f": var(--{name})")
    return svg


def _fill(axes: Any, cells: Sequence[Cell], dimension: str | None, metric: Metric) -> None:
    axes.spines[:].set_visible(False)
    axes.tick_params(which="both", length=0, pad=6, labelcolor=COLOURS["soft"])
    if dimension is None:
        _bars(axes, cells, metric)
        return
    points = dict.fromkeys(cell.point for cell in cells)
    axes.set_xticks(range(len(points)), [tick(point, dimension) for point in points])
    axes.set_xlim(-0.5, len(points) - 0.5)
    axes.set_xlabel(_X_LABELS[dimension], color=COLOURS["soft"])
    axes.grid(visible=True, axis="y", color=COLOURS["rule"], clip_on=False)
    for strategy in dict.fromkeys(cell.strategy for cell in cells):
        _line(axes, [cell for cell in cells if cell.strategy == strategy], metric.name)


def _bars(axes: Any, cells: Sequence[Cell], metric: Metric) -> None:
    values = [cell.value(metric.name) for cell in cells]
    show = metric.unit.column(filter(None, values))
    for cell, value in zip(cells, values, strict=True):
        name = f"{cell.strategy}\nlost money" if cell.lost else cell.strategy
        colour = STYLES[cell.strategy].colour
        opacity = 0.25 if cell.strategy in UNSAFE else 1
        bar = axes.barh(name, value or 0.0, height=0.7, color=(colour, opacity), edgecolor=colour)
        axes.bar_label(bar, [show(value)], padding=4, color=COLOURS["soft"])
    for cell, label in zip(cells, axes.get_yticklabels(), strict=True):
        label.set_color(COLOURS["bad" if cell.lost else "soft"])
    right = 1.4 * max(filter(None, values), default=1.0)  # with room for the numbers
    axes.set(xticks=[], xlim=(0, right), ylim=(len(cells) - 0.5, -0.5))


def _line(axes: Any, cells: Sequence[Cell], metric: str) -> None:
    """Draw the cells of one strategy, which are in the order of the x axis."""
    strategy = cells[0].strategy
    style = STYLES[strategy]
    label = f"{strategy} (lost money)" if any(cell.lost for cell in cells) else strategy
    values = [cell.value(metric) for cell in cells]  # matplotlib leaves a gap for None
    [line] = axes.plot(values, label=label, color=style.colour, marker=style.marker, markersize=5)
    line.set_linestyle(":" if strategy in UNSAFE else "-")
    line.set(clip_on=False, in_layout=False, zorder=3)  # do not cut off markers at 0
    for position, cell in enumerate(cells):
        if spread := cell.spread(metric):
            axes.vlines(position, *spread, color=style.colour)


def _scale(axes: Any, metric: Metric, values: Sequence[float | None]) -> None:
    """Make the y axis logarithmic if the values differ widely. Call this after drawing all lines."""
    present = [value for value in values if value]
    if present and 0 not in values and max(present) > _LOG_SCALE_FROM * min(present):
        axes.set_yscale("log")
        axes.minorticks_off()
        for sibling in axes.get_shared_y_axes().get_siblings(axes):
            sibling.set_ylabel("logarithmic scale", color=COLOURS["soft"])
    else:
        axes.set_ylim(0, 1.05 * axes.get_ylim()[1])
        axes.locator_params(axis="y", nbins=5, steps=[1, 2, 5, 10])
    axes.yaxis.set_major_formatter(lambda value, _: metric.unit.number(value))
