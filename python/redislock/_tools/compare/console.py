"""Prints a comparison: a progress bar or plain lines during the runs, then a table with notes."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from rich.progress import BarColumn, Progress, TextColumn
from rich.table import Column, Table
from rich.text import Text

from redislock import load
from redislock._base.strategies import UNSAFE
from redislock._base.text import show_duration
from redislock._tools.cli._common import make_console, natural_width
from redislock._tools.compare.conclusion import conclude, notes
from redislock._tools.compare.record import Results
from redislock._tools.compare.sweep import Cell, Run, varying
from redislock._tools.compare.table import columns, tables
from redislock.load import NO_CONFLICT

_LOST: Final = "bold red"
_NARROWEST: Final = 5
"""The level of the table for the narrowest terminals: see `Metric.level`."""


class Printer:
    """Prints a comparison to a terminal or a file."""

    def __init__(self, *, to_stderr: bool) -> None:
        self.console = make_console(stderr=to_stderr)

    def print(self, line: str | Text, style: str | None = None) -> None:
        """Print a line. Only a terminal wraps it, between words."""
        self.console.print(line, style=style, soft_wrap=not self.console.is_terminal)

    @contextlib.contextmanager
    def progress(self, run: Run, number: int, total: int) -> Iterator[Callable[[load.Progress], None] | None]:
        """Show a progress bar during a run, on a terminal."""
        if not self.console.is_terminal:
            yield None
            return
        columns = (
            TextColumn("{task.description:<6}"),
            BarColumn(bar_width=20),
            TextColumn("{task.fields[text]}", table_column=Column()),  # a narrow terminal wraps the text
        )
        with Progress(*columns, console=self.console, transient=True) as bar:
            position = f" {number}/{total}" if total > 1 else ""
            task = bar.add_task(run.strategy + position, total=1.0, text="")

            def update(progress: load.Progress) -> None:
                warming = progress.phase == "warming"
                text = "warming up" if warming else _show_rate(progress.throughput)
                bar.update(task, completed=progress.fraction, text=text)

            yield update

    def announce(self, run: Run, runs: Sequence[Run]) -> None:
        """Print which run begins. A terminal shows a progress bar instead."""
        if self.console.is_terminal:
            return
        point = run.point.describe(varying([other.point for other in runs]))
        rounds = max(other.round for other in runs)
        position = f"round {run.round} of {rounds}" if rounds > 1 else ""
        self.print(f"measuring {', '.join(filter(None, (run.strategy, point, position)))}")

    def print_cells(self, cells: Sequence[Cell]) -> None:
        """Print the table, and below it notes for each strategy."""
        if not cells:
            return
        groups = tables(cells)
        for level in range(1, _NARROWEST + 1):
            drawn = [_table(group, level) for group in groups.values()]
            if max(natural_width(self.console, table) for table in drawn) <= self.console.width:
                for title, table in zip(groups, drawn, strict=True):
                    self.print("")
                    self.print(f"{title}:")
                    self.console.print(table)
                break
        else:
            self.print("")
            varied = varying([cell.point for cell in cells])
            for cell in cells:
                self.print(_line(cell.describe(varied), cell.report))
        remarks = list(notes(cells))
        if remarks:
            self.print("")
        for line, style in remarks:
            self.print(line, style)

    def print_conclusion(self, results: Results) -> None:
        """Print which strategy to use, and which ones lost money or were not measured."""
        self.print("")
        for sentence, is_warning in conclude(results):
            self.print(sentence, _LOST if is_warning else "bold")


def _show_rate(rate: float) -> str:
    return f"{rate:,.0f} withdrawals per second"


def _line(name: str, report: load.Report) -> Text:
    check = report.consistency.summary
    if report.consistency.passed:
        check = f"consistency check {check}" + " (no conflict possible)" * (NO_CONFLICT in report.notes)
    elif report.strategy in UNSAFE:
        check += " (expected)"
    times = f", p99 latency {show_duration(report.latency.p99)}" if report.latency.count else ""
    gave_up = f", {report.gave_up:.1%} gave up" if report.gave_up else ""
    return Text.assemble(
        f"{name}: ",
        (check, _colour(report)),
        f", {_show_rate(report.throughput)}{times}{gave_up}",
    )


def _table(cells: Sequence[Cell], level: int) -> Table:
    """Return the table with all columns for level 1, and with fewer ones for higher levels."""
    numbers = list(columns(cells, level))
    table = Table(box=None, pad_edge=False, padding=(0, 1, 0, 0), header_style="bold")
    for heading in ("strategy", "consistency\ncheck"):
        table.add_column(heading, no_wrap=True, vertical="bottom")
    for heading, _ in numbers:
        table.add_column(heading, justify="right", no_wrap=True, vertical="bottom")
    for row, cell in enumerate(cells):
        if row and cell.point != cells[row - 1].point:
            table.add_row()
        mark = " !" if cell.refused_statuses() else ""
        check = Text(cell.report.consistency.summary, _colour(cell.report))
        table.add_row(cell.strategy + mark, check, *(texts[row] for _, texts in numbers))
    return table


def _colour(report: load.Report) -> str:
    if not report.consistency.passed:
        return _LOST
    return "yellow" if report.consistency.unknown else "green"
