"""Generates the load of one run in several processes.

`MultiProcessGenerator` has the same methods as `_core.LoadGenerator`. Each process (`_worker`) simulates a
part of the users, all on the same accounts. The histograms of the processes are merged, so that percentiles
are exact. The accounts are created and deleted by the caller.
"""

from __future__ import annotations

import base64
import dataclasses
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import redislock
from redislock import _core
from redislock.load._processes import WorkerPool, WorkerProcess
from redislock.load._report import COUNTERS

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from redislock.load._settings import LoadSettings

__all__ = ["MultiProcessGenerator", "add_counts", "add_errors", "add_money"]

_MONEY: Final = ("taken", "unknown", "taken_count", "unknown_count")
_PHASES: Final = ("fresh", "warming", "measuring", "draining", "over")
_NOT_STARTED: Final[dict[str, Any]] = {
    "phase": "warming",
    "progress": 0.0,
    "elapsed": 0.0,
    "operations": 0,
    "throughput": 0.0,
    "statuses": {},
}


class MultiProcessGenerator(WorkerPool[WorkerProcess]):
    """A load generator that consists of several processes."""

    def __init__(self, url: str | None, settings: LoadSettings) -> None:
        self._accounts = settings.accounts
        jobs = [{"url": url, "settings": dataclasses.asdict(each)} for each in settings.split()]
        super().__init__(partial(WorkerProcess, "redislock.load._worker"), jobs, "load generator")

    def snapshot(self) -> dict[str, Any]:
        """Return the progress of the run."""
        snapshots = [_snapshot_of(each) for each in self.workers] or [_NOT_STARTED]
        return {
            "phase": min((each["phase"] for each in snapshots), key=_PHASES.index),
            "progress": min(each["progress"] for each in snapshots),
            "elapsed": max(each["elapsed"] for each in snapshots),
            **{name: sum(each[name] for each in snapshots) for name in ("operations", "throughput")},
            "statuses": add_counts(each["statuses"] for each in snapshots),
        }

    def report(self) -> dict[str, Any]:
        """Return the merged results of all processes."""
        self.check()
        reports = [each.report for each in self.workers if each.report is not None]
        if not self.workers or len(reports) < len(self.workers):
            raise redislock.Error("a process of the load generator did not report its withdrawals")
        return _merge(reports, self._accounts)


def _snapshot_of(worker: WorkerProcess) -> dict[str, Any]:
    over = {} if worker.report is None else {"phase": "over", "progress": 1.0}
    return {**_NOT_STARTED, **worker.snapshot, **over}


def add_counts(counts: Iterable[Mapping[str, int]]) -> dict[str, int]:
    """Return the sum of several counts by name, without zeros."""
    total: Counter[str] = Counter()
    for each in counts:
        total.update(each)
    return dict(total)


def add_errors(reports: Iterable[Mapping[str, Mapping[str, Any]]]) -> dict[str, dict[str, Any]]:
    """Return the sum of several error counts by kind; each keeps its first message."""
    total: dict[str, dict[str, Any]] = {}
    for errors in reports:
        for kind, each in errors.items():
            total.setdefault(kind, {"count": 0, "first": each["first"]})["count"] += each["count"]
    return total


def add_money(parts: Iterable[tuple[int, Mapping[str, int]]], accounts: int) -> list[dict[str, int]]:
    """Return the withdrawn amounts of each account, from parts of the form (account index, amounts)."""
    total = [dict.fromkeys(_MONEY, 0) for _ in range(accounts)]
    for index, money in parts:
        for name in _MONEY:
            total[index][name] += money[name]
    return total


def _merge(reports: Sequence[dict[str, Any]], accounts: int) -> dict[str, Any]:
    elapsed = max(each["elapsed"] for each in reports)
    # All processes begin within a millisecond, so their windows are almost equal. Use the longest for all.
    ok = sum(round(each["throughput"] * each["elapsed"]) for each in reports)
    return {
        "elapsed": elapsed,
        "throughput": ok / elapsed if elapsed > 0 else 0.0,
        **{name: sum(each[name] for each in reports) for name in COUNTERS if name in reports[0]},
        "statuses": add_counts(each["statuses"] for each in reports),
        **_merge_latencies([each["histograms"] for each in reports]),
        "faults": add_errors(each["faults"] for each in reports),
        "fatal": next((_to_exception(*each["fatal"]) for each in reports if each["fatal"]), None),
        "longest_queue": max(each["longest_queue"] for each in reports),
        "accounts": add_money((part for each in reports for part in each["accounts"]), accounts),
    }


def _merge_latencies(encoded: Sequence[Mapping[str, str]]) -> dict[str, dict[str, float]]:
    summaries = {}
    for name in encoded[0]:
        histogram = _core.Histogram()
        for each in encoded:
            histogram.merge(base64.b64decode(each[name]))
        summaries[name] = histogram.summary()
    return summaries


def _to_exception(name: str, message: str) -> Exception:
    kind = getattr(redislock, name, redislock.Error)
    error: Exception = kind(message)
    return error
