"""How all tables show a measurement: with two significant digits."""

from typing import Final, NamedTuple

ROUNDS: Final = 5
SECONDS: Final = 3.0
"""By default, a timing comes from `ROUNDS` rounds, and is measured at least this long in each."""


class Figure(NamedTuple):
    """Something that a run measures."""

    title: str
    factor: float = 1
    unit: str = ""
    is_timing: bool = True


FIGURES: Final = {
    "rate": Figure("per second"),
    "cpu": Figure("client CPU time", 1, " µs"),
    "server_cpu": Figure("server CPU time", 1, " µs"),
    "mean": Figure("mean latency", 1e3, " ms"),
    "p50": Figure("median latency", 1e3, " ms"),
    "p99": Figure("p99 latency", 1e3, " ms"),
    "longest": Figure("longest wait", 1e3, " ms"),
    "service_p99": Figure("p99 since start", 1e3, " ms"),
    "gave_up": Figure("gave up", 100, "%", is_timing=False),
    "attempts": Figure("attempts", is_timing=False),
    "round_trips": Figure("round trips", is_timing=False),
    "commands": Figure("commands", is_timing=False),
    "lost": Figure("money lost", 100, "%", is_timing=False),
    "backlog": Figure("entries not yet copied", is_timing=False),
    "idle_relay": Figure("idle relay, share of a core", 100, "%", is_timing=False),
    "idle_master": Figure("idle master, share of a core", 100, "%", is_timing=False),
    "memory": Figure("memory", 1, " bytes", is_timing=False),
    "keys": Figure("keys", is_timing=False),
}
"""Attempts, times and the like are per successful call.

`gave_up` is a share of all calls, `lost` a share of the money that was paid out.
"""


def two_digits(value: float) -> str:
    """Return the value with two significant digits, and without zeros at the end of a fraction."""
    return f"{float(f'{value:.2g}'):,.10f}".rstrip("0").rstrip(".")


def show(name: str, value: float) -> str:
    """Return the value of a figure with its unit."""
    figure = FIGURES[name]
    return two_digits(value * figure.factor) + figure.unit


def tie(one: list[float], other: list[float]) -> bool:
    """Return whether the ranges of two measurements overlap. Each has one value for each round."""
    return min(one) <= max(other) and min(other) <= max(one)
