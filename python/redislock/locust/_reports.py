"""Saves redislock's results beside the files of Locust's options ``--html`` and ``--csv``."""

import copy
import csv
import io
from pathlib import Path
from typing import Any, Final

from locust.html import process_html_filename
from locust.runners import WorkerRunner
from locust.stats import console_logger

from redislock._base.text import printable
from redislock.locust._page import saved_page
from redislock.locust._results import STATUSES, ResultRow
from redislock.locust._run import Run, logger

_COLUMNS: Final = ("request", *STATUSES, "gave_up", "rate", "mean_ms", "p99_ms")
_STARTS_OF_FORMULAS: Final = ("=", "+", "-", "@")


def _options(run: Run) -> Any:
    """Return Locust's options, or None in a worker: it saves nothing, even with the master's options."""
    return None if isinstance(run.runner, WorkerRunner) else run.environment.parsed_options


def saves_page(run: Run) -> bool:
    """Return whether this process will save the page with the charts."""
    return bool(getattr(_options(run), "html_file", None))


class Reports:
    """The files of one process, with the results of its last run."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._are_saved = False

    def save(self) -> None:
        """Write the files, and name them in the terminal. Log an error for each that cannot be written."""
        if self._are_saved:  # after SIGTERM, Locust can fire `quit` twice
            return
        self._are_saved = True
        options = copy.copy(_options(self._run))
        if saves_page(self._run):
            process_html_filename(options)  # replaces {u}, {r} and {t}
            _write(f"{options.html_file.removesuffix('.html')}.redislock.html", saved_page(self._run))
        if prefix := getattr(options, "csv_prefix", None):
            _write(f"{prefix}.redislock.csv", _as_csv(self._run))


def _write(name: str, text: str) -> None:
    path = Path(name)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
    except OSError as error:
        logger.error("cannot write %s: %s", printable(name), error)
    else:
        console_logger.info("redislock: results saved in %s", printable(name))


def _as_csv(run: Run) -> str:
    """Return one line for each row of the table. Without rows, one line has the check and the warning."""
    notes = {"consistency_check": _as_text(run.final_conclusion), "warning": _as_text(run.results.warning())}
    text, columns = io.StringIO(), [*_COLUMNS, *notes, "max_ms"]
    writer = csv.DictWriter(text, columns, lineterminator="\n", quoting=csv.QUOTE_STRINGS)
    writer.writeheader()
    writer.writerows([_cells(row) | notes for row in run.results.rows()] or [notes])
    return text.getvalue()


def _cells(row: ResultRow) -> dict[str, object]:
    return {
        "request": _as_text(row.request),
        **row.counts,
        "gave_up": row.gave_up,
        "rate": row.rate,
        "mean_ms": row.mean_ms,
        "p99_ms": row.p99_ms,
        "max_ms": row.max_ms,
    }


def _as_text(text: str) -> str:
    """Return a cell of one line that a spreadsheet does not take for a formula."""
    line = printable(text)
    return f"'{line}" if line.lstrip().startswith(_STARTS_OF_FORMULAS) else line
