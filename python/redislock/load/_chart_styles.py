"""The colour and marker of each strategy, which are the same in all charts and diagrams.

`line_styles` extends them to the other requests of a Locust run.
"""

import itertools
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from redislock._base.strategies import ON_REDIS


class ChartStyle(NamedTuple):
    """How one strategy is drawn."""

    colour: str
    """Colour on a light background."""
    dark_colour: str
    """Colour on a dark background."""
    marker: str
    """matplotlib's name of the marker, which distinguishes strategies without colour."""

    @property
    def marker_path(self) -> str:
        """The same marker as an SVG path around the origin, about ten units wide."""
        return _PATHS[self.marker]


_PATHS: Final = {
    "o": "M-4.5 0a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0z",
    "s": "M-4-4h8v8h-8z",
    "^": "M0-5L5 4H-5z",
    "v": "M0 5L5-4H-5z",
    "D": "M0-5.5L5.5 0 0 5.5-5.5 0z",
    "P": "M-2-5h4v3h3v4h-3v3h-4v-3h-3v-4h3z",
    "h": "M0-5L4.5-2.5v5L0 5-4.5 2.5v-5z",
    "X": "M-5-3l2-2 3 3 3-3 2 2-3 3 3 3-2 2-3-3-3 3-2-2 3-3z",
}

STYLES: Final = {
    "lua": ChartStyle("#1b66b0", "#6db3f2", "o"),
    "lock": ChartStyle("#b8500a", "#f39a55", "s"),
    "watch": ChartStyle("#1f8a50", "#63cf92", "^"),
    "for_update": ChartStyle("#7a3db8", "#c79bf2", "D"),
    "version": ChartStyle("#a8326e", "#f08fbd", "v"),
    "atomic": ChartStyle("#0b7a83", "#5cc9d1", "P"),
    "serializable": ChartStyle("#806000", "#dcb94a", "h"),
    "naive": ChartStyle("#6f767e", "#a9b0b8", "X"),
}

_GOLDEN_ANGLE: Final = 137.5  # degrees; its multiples stay far apart on the circle of hues


class LineStyle(NamedTuple):
    """How a web page draws the line of one request."""

    name: str
    colour: str
    """A CSS colour for light and dark backgrounds."""
    marker: str
    """An SVG path."""
    hollow: bool
    """Whether only the outline of the marker is drawn."""


def line_styles(requests: Iterable[str]) -> list[LineStyle]:
    """Return a different colour for each request, and a different marker for up to 16.

    A request like ``withdraw_lock`` or ``stock_order_lock`` has the style of its strategy. If several have
    the same strategy, the withdrawal keeps this style.
    """
    names = sorted(requests, key=lambda name: (not name.startswith("withdraw_"), name))
    # The styles of SQL strategies come first, so that those of Redis strategies keep their meaning.
    unused = {strategy: STYLES[strategy] for strategy in sorted(STYLES, key=ON_REDIS.__contains__)}
    chosen = {}
    for name in names:
        method, _, strategy = name.rpartition("_")
        if method.endswith(("withdraw", "order")) and strategy in ON_REDIS and strategy in unused:
            chosen[name] = unused.pop(strategy)
    spare = itertools.chain(unused.values(), _more_styles())
    lines = []
    for name in names:
        style = chosen.get(name) or next(spare)
        colour = f"light-dark({style.colour}, {style.dark_colour})"
        lines.append(LineStyle(name, colour, style.marker_path, hollow=style not in STYLES.values()))
    return lines


def _more_styles() -> Iterator[ChartStyle]:
    for number, marker in enumerate(itertools.cycle(_PATHS)):
        hue = number * _GOLDEN_ANGLE % 360
        yield ChartStyle(f"hsl({hue} 90% 38%)", f"hsl({hue} 90% 62%)", marker)
