"""Shows the progress of a first copy, a restore or a comparison on standard error."""

from __future__ import annotations

import time
from typing import Final

import rich.progress
from rich.console import Console

from redislock._cli._group import print_error
from redislock._recovery.progress import Progress

_INTERVAL: Final = 2.0  # seconds before the first line, and between two lines


class ProgressLines(Progress):
    """Prints a line now and then, which begins with `label`. Short activities print nothing."""

    def __init__(self, label: str = "") -> None:
        self._label = label
        self._activity = ""
        self._done = 0
        self._due = 0.0

    def add(self, activity: str, keys: int, total: int | None = None) -> None:
        """Count the keys, and print a line if it is due."""
        if activity != self._activity:
            self._activity, self._done, self._due = activity, 0, time.monotonic() + _INTERVAL
        self._done += keys
        if time.monotonic() >= self._due:
            print_error(self._label + _describe(activity, self._done, total))
            self._due = time.monotonic() + _INTERVAL

    def end(self) -> None:
        """Let the next activity begin at zero."""
        self._activity = ""


class ProgressBar(Progress):
    """Shows a bar, and removes it before the command prints or asks something."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._bar: rich.progress.Progress | None = None

    def add(self, activity: str, keys: int, total: int | None = None) -> None:
        """Count the keys. Without a total, the bar only moves."""
        bar = self._bar or self._start(total)
        [task] = bar.tasks
        done = int(task.completed) + keys
        bar.update(task.id, completed=done, description=_describe(activity, done, total))

    def _start(self, total: int | None) -> rich.progress.Progress:
        columns = rich.progress.BarColumn(), "{task.description}"
        bar = rich.progress.Progress(*columns, console=self._console, transient=True, redirect_stdout=False)
        bar.add_task("", total=total)
        self._bar = bar
        bar.start()
        return bar

    def end(self) -> None:
        """Remove the bar."""
        bar, self._bar = self._bar, None
        if bar is not None:
            bar.stop()


def choose_progress() -> Progress:
    """Return a bar if standard error is a terminal that can show one, otherwise lines."""
    console = Console(stderr=True)
    return ProgressBar(console) if console.is_interactive else ProgressLines()


def _describe(activity: str, done: int, total: int | None) -> str:
    return f"{activity}: {done:,} keys" if total is None else f"{activity}: {done:,} of {total:,} keys"
