"""Strategies take turns, one second each. The system's clock decides, so all processes agree."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

T = TypeVar("T")

_MAX_LATENCY: Final = 0.1  # seconds: a tenth of a turn


def whose_turn(members: Sequence[T], unix_time: float) -> T:
    """Return the member whose turn it is at this time."""
    return members[int(unix_time) % len(members)]


class Turns:
    """The turns in one run. Times are seconds since this object was created."""

    def __init__(self) -> None:
        self._started_at = time.time()
        self.names: list[str] = []
        """The requests that take turns, in their order."""

    def last_ended(self, at: float) -> tuple[str, float]:
        """Return the request whose turn has ended last, and when."""
        end = int(self._started_at + at)
        return whose_turn(self.names, end - 1), end - self._started_at

    def seconds(self, name: str, begin: float, end: float) -> float:
        """Return how much of an interval belongs to a request: all of it, unless the request takes turns."""
        if name not in self.names:
            return end - begin
        return self._seconds_until(name, end) - self._seconds_until(name, begin)

    def warning(self, mean_latencies: Mapping[str, float]) -> str:
        """Return which requests are too slow for turns, or an empty text. Latencies are in seconds."""
        slow = [name for name in self.names if mean_latencies.get(name, 0) > _MAX_LATENCY]
        if not slow or len(self.names) == 1:
            return ""
        return (
            f"the mean latency of {' and '.join(slow)} exceeds a tenth of a turn, so calls take time from "
            "the next strategy, and the rates are wrong; run each strategy alone, with --strategies"
        )

    def _seconds_until(self, name: str, at: float) -> float:
        whole_turns, rest = divmod(self._started_at + at - self.names.index(name), len(self.names))
        return whole_turns + min(rest, 1)
