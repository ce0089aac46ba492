"""Converts the results of a comparison to the JSON of `--json` and the rows of `--csv`.

A comparison is one object. A sweep repeats the comparison with several numbers of users or accounts, or with
several added latencies. It has a list ``cells`` of such objects, each with its own ``settings``, ``note`` and
``strategies``. In both, the list ``not_measured`` has the strategies and combinations without a result.
"""

import contextlib
import csv
import dataclasses
import datetime as dt
import io
import itertools
import os
import platform
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import redislock
from redislock import _core, load
from redislock._base.limits import MAX_CONTENDERS
from redislock._tools.cli._common import write_file
from redislock._tools.cli._target import Target
from redislock._tools.compare.metrics import METRICS
from redislock._tools.compare.sweep import DIMENSIONS, Cell, GridPoint
from redislock.load import LoadSettings


@dataclasses.dataclass
class Results:
    """The results of a comparison, which may have ended early."""

    settings: LoadSettings
    """The settings that all runs have in common."""
    grid: Sequence[GridPoint]
    repeat: int
    cells: list[Cell] = dataclasses.field(default_factory=list)
    started: dt.datetime = dataclasses.field(default_factory=lambda: dt.datetime.now(dt.UTC))
    appendfsync: str | None = None
    """This setting of the Redis server before the first run. None if the server does not tell."""
    interrupted: bool = False
    error: redislock.Error | None = None
    strategies: Sequence[str] = ()
    """The strategies that were to be measured at each point of the grid."""

    @property
    def is_complete(self) -> bool:
        """Whether all runs were executed."""
        return not self.interrupted and self.error is None

    @property
    def not_measured(self) -> list[Cell]:
        """The cells that have no report, because the comparison has ended early."""
        measured = {(cell.point, cell.strategy) for cell in self.cells}
        planned = itertools.product(self.grid, self.strategies)
        return [Cell(*key) for key in planned if key not in measured]


def has_only_errors(cell: Cell) -> bool:
    """Return whether all withdrawals of a run ended with errors, so that there is nothing to compare."""
    return any(report.errors and not report.statuses for report in cell.reports)


def read_appendfsync(target: Target, timeout: float) -> str | None:
    """Return this setting of a Redis server, or None if it does not tell: hosted servers forbid CONFIG."""
    with contextlib.suppress(redislock.Error), redislock.Client(target.url, timeout=timeout) as client:
        match client._run(_core.Probe(client._options).command(["CONFIG", "GET", "appendfsync"])):  # noqa: SLF001 - the client has no public call for a command
            case [_, value]:
                return str(value)
    return None


def as_dict(target: Target, database: Target | None, results: Results) -> dict[str, Any]:
    """Return everything as a dict for JSON."""
    details = target.health.details
    persistence = {
        "aof": details.get("aof_enabled") == "1",
        "appendfsync": results.appendfsync,
        "save": details.get("save"),
    }
    facts = {
        "command": _command(target),
        "started": results.started.isoformat(timespec="seconds"),
        "interrupted": results.interrupted,
        "error": None if results.error is None else str(results.error),
        "not_measured": [
            {"strategy": cell.strategy, **dataclasses.asdict(cell.point)} for cell in results.not_measured
        ],
        "seed": results.settings.seed,
        **_cells(results),
        "versions": {
            "redislock": redislock.__version__,
            "hiredis": redislock.build_info()["hiredis"],
            "python": platform.python_version(),
            "server": f"{target.health.server} {target.health.version}",
        },
        "server": {
            **_server(target),
            "persistence": None if target is database else persistence,
            "maxmemory": details.get("maxmemory"),
            "maxmemory_policy": details.get("maxmemory_policy"),
        },
        "cpu": _cpu(),
        "round_trip": target.round_trip,
    }
    if database is not None:
        facts["database"] = {**_server(database), "round_trip": database.round_trip}
    return facts


def servers(facts: Mapping[str, Any]) -> dict[str, Any]:
    """Return the Redis ``server`` and the SQL ``database`` from the result of `as_dict`, if used."""
    found = {"server": facts["server"]} if facts["server"]["persistence"] else {}
    return found | ({"database": facts["database"]} if "database" in facts else {})


def caption(facts: dict[str, Any]) -> str:
    """Return the text below a chart."""
    versions, cores = facts["versions"], facts["cpu"]["usable"]
    names = ", ".join(f"{server['name']} {server['version']}" for server in servers(facts).values())
    text = f"{names}, {cores} cores, redislock {versions['redislock']}"
    limit = facts["settings"]["max_contenders"]
    return f"{text}; max_contenders: {describe_contenders(limit)}" if limit else text


def describe_contenders(limit: int) -> str:
    """Return the value of `max_contenders` as text."""
    return "no limit" if limit == MAX_CONTENDERS else f"{limit:,} for each process"


def _server(target: Target) -> dict[str, Any]:
    health = target.health
    return {**target.as_dict(), "role": health.role, "details": health.details, "warnings": health.warnings}


def _cells(results: Results) -> dict[str, Any]:
    """Return the fields of a single comparison, or for a sweep the list ``cells``."""
    grid = results.grid
    if len(grid) == 1:
        return _comparison(results, grid[0])
    values = {name: list(dict.fromkeys(getattr(point, name) for point in grid)) for name in DIMENSIONS}
    points = dict.fromkeys(cell.point for cell in results.cells)
    return {
        "settings": {**_common(results), **values},
        "cells": [_comparison(results, point) for point in points],
    }


def _comparison(results: Results, point: GridPoint) -> dict[str, Any]:
    return {
        "settings": {**_common(results), **dataclasses.asdict(point)},
        "note": load.NO_CONFLICT if point.users == 1 else None,
        "strategies": {cell.strategy: cell.as_dict() for cell in results.cells if cell.point == point},
    }


def _common(results: Results) -> dict[str, Any]:
    settings = dataclasses.asdict(results.settings)
    del settings["strategy"], settings["prefix"]  # different in each run
    return {**settings, "repeat": results.repeat}


def _command(target: Target) -> list[str]:
    """Return the command line, without the passwords that URLs may contain."""
    secret = "***" in target.shown_url
    arguments = (
        argument.replace(target.url, target.shown_url) if secret else argument for argument in sys.argv[1:]
    )
    arguments = (re.sub(r"(password=)[^&]*", r"\1***", argument) for argument in arguments)
    return [
        "redislock",
        *(re.sub(r"(\w+://[^/\s]*?:)[^/\s]*@", r"\1***@", argument) for argument in arguments),
    ]


def _cpu() -> dict[str, Any]:
    model = platform.processor()
    with contextlib.suppress(OSError):
        text = Path("/proc/cpuinfo").read_text(encoding="utf-8", errors="replace")
        if found := re.search(r"^model name[^:\n]*:(.*)", text, re.MULTILINE):
            model = found[1].strip()
    usable = os.process_cpu_count()
    return {"model": model, "machine": platform.machine(), "count": os.cpu_count(), "usable": usable}


# ---- CSV

_STATUSES: Final = ("ok", "insufficient", "missing", "lock_busy", "conflict", "lock_lost")


def as_csv(results: Results) -> str:
    """Return a header and one row per cell, also if it was not measured. Durations are seconds."""
    text = io.StringIO()
    rows = [_row(cell) for cell in results.cells]
    rows += (
        {"strategy": cell.strategy, "consistency": "not measured", **dataclasses.asdict(cell.point)}
        for cell in results.not_measured
    )
    writer = csv.DictWriter(text, list(rows[0]), lineterminator="\n")
    writer.writeheader()
    writer.writerows(rows)
    return text.getvalue()


def _row(cell: Cell) -> dict[str, Any]:
    report = cell.report
    low, high = cell.spread("throughput") or (report.throughput, report.throughput)
    return {
        "strategy": cell.strategy,
        "consistency": report.consistency.summary,
        "lost": report.consistency.lost,
        "unknown": report.consistency.unknown,
        **dataclasses.asdict(cell.point),
        "rate": report.settings.rate,
        "keys": report.settings.keys,
        "processes": report.settings.processes,
        "rounds": len(cell.reports),
        **{metric.csv_name: cell.value(name) for name, metric in METRICS.items()},
        "throughput_min": low,
        "throughput_max": high,
        "min": report.latency.min,
        **{f"service_{name}": value for name, value in vars(report.service).items() if name != "count"},
        **{name: report.statuses.get(name, 0) for name in _STATUSES},
        "errors": sum(error["count"] for error in report.errors.values()),
        "missed": report.missed,
        "max_contenders": report.settings.max_contenders,
    }


def write(name: str, text: str) -> bool:
    """Write to the file of that name; - means standard output. Return False after an error."""
    if name == "-":
        sys.stdout.write(text)
        return True
    return write_file(name, lambda: Path(name).write_text(text, encoding="utf-8"))
