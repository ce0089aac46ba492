"""The options of `compare`, and checks of their combinations."""

import contextlib
import dataclasses
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Annotated, Final, cast

import typer

import redislock
from redislock._base.extras import require_sql
from redislock._base.limits import MAX_AMOUNT, MAX_BALANCE, MAX_CONTENDERS
from redislock._base.strategies import ON_SQL_ONLY, STRATEGIES, UNSAFE, AnyStrategy
from redislock._tools.cli._common import (
    check_file,
    duration,
    integer,
    invalid,
    number,
    option,
)
from redislock._tools.compare import plots
from redislock._tools.compare.sweep import GridPoint
from redislock.load import LoadSettings
from redislock.load._settings import FASTEST, MAX_ACCOUNTS, MAX_PROCESSES, SLOWEST, AccountChoice

MAX_ACKS: Final = 100
_MAX_USERS: Final = 100_000
_MAX_POINTS: Final = 1000
_MAX_RTT: Final = 10.0  # seconds; the core does not accept more
_TIME_UNITS: Final = {"us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0}


def _rate(value: object) -> float:
    text = str(value)
    if re.fullmatch(r"[0-9]{1,9}(\.[0-9]{1,6})?", text) and SLOWEST <= float(text) <= FASTEST:
        return float(text)
    raise typer.BadParameter(f"must be a number per second from {SLOWEST:g} to {FASTEST:,}, not {text!r}")


Strategies = Annotated[str, option("NAMES", "Strategies to run, in this order, but naive last.")]
SqlUrl = Annotated[
    str | None,
    option(
        "URL",
        "Database for for_update, version, atomic and serializable: postgresql://... or sqlite:///file. "
        "Default: a temporary PostgreSQL, started for the run.",
    ),
]
Users = Annotated[
    str, option("N,...", "Number of users, each with one withdrawal in flight; a list runs a sweep.")
]
Accounts = Annotated[str, option("N,...", "Number of accounts that share the load; a list runs a sweep.")]
Rtt = Annotated[
    str, option("TIME,...", "Latency added to each round trip, e.g. 0,0.5ms,2ms; a list runs a sweep.")
]
Keys = Annotated[
    AccountChoice | None,
    option(
        "uniform|zipf|hot",
        "How to choose among several accounts: uniform (all equally often), zipf (the first ones most often; "
        "s = 0.99, as in YCSB), or hot (always the first). Default: uniform.",
    ),
]
Amount = Annotated[int, number("Amount of each withdrawal.", 1, MAX_AMOUNT)]
Jitter = Annotated[int, number("Vary the amounts by up to ±N.", 0, MAX_AMOUNT)]
Balance = Annotated[
    int | None,
    number("Initial balance of each account. Default: more than a run can withdraw.", 0, MAX_BALANCE),
]
Duration = Annotated[float, duration("Seconds to measure, per run.")]
Warmup = Annotated[float, duration("Seconds to run before measuring.", positive=False)]
Count = Annotated[int | None, number("Measure N withdrawals instead of a duration.", 1)]
Rate = Annotated[
    float | None,
    option("N", "Start N withdrawals per second, whether or not earlier ones have ended (open loop).", _rate),
]
Repeat = Annotated[int, number("Number of runs of each strategy; shows median and range.", 1, 1000)]
Processes = Annotated[int, number("Number of processes that generate the load.", 1, MAX_PROCESSES)]
Seed = Annotated[int | None, number("Seed for drawing accounts and amounts. Default: random.", 0)]
MaxContenders = Annotated[
    int | None,
    number(
        "For lock and watch: how many users of a process may retry on one account; a shared client "
        "allows 8. Default: from the URL, else no limit, as with separate clients.",
        1,
        MAX_CONTENDERS,
    ),
]
Acks = Annotated[
    int, number("Number of replicas that must acknowledge each withdrawal; needs --url.", 0, MAX_ACKS)
]
JsonFile = Annotated[str | None, option("FILE", "Write all results as JSON; - means standard output.")]
CsvFile = Annotated[
    str | None, option("FILE", "Write one row for each strategy and combination; - means standard output.")
]
HtmlFile = Annotated[
    str | None, option("FILE", "Write one web page with charts and tables; needs matplotlib.")
]
PlotFile = Annotated[str | None, option("FILE", "Draw the charts as .png or .svg; needs matplotlib.")]


# ---- lists


def parse_strategies(text: str) -> list[AnyStrategy]:
    """Return the strategies of a list."""
    names = _split(text, "--strategies")
    for name in names:
        if name not in STRATEGIES:
            invalid("--strategies", f"unknown strategy {name!r}; known are {', '.join(STRATEGIES)}")
    # Those that can lose money come last, also in tables and charts.
    return cast(list[AnyStrategy], sorted(dict.fromkeys(names), key=UNSAFE.__contains__))


def parse_grid(users: str, accounts: str, rtt: str, timeout: float) -> list[GridPoint]:
    """Return all combinations of three lists. The number of users changes fastest."""
    grid = [
        GridPoint(users=user_count, accounts=account_count, rtt=latency)
        for latency in [_parse_rtt(part, timeout) for part in _split(rtt, "--rtt")]
        for account_count in _parse_each(accounts, "--accounts", integer(1, MAX_ACCOUNTS))
        for user_count in _parse_each(users, "--users", integer(1, _MAX_USERS))
    ]
    if len(grid) > _MAX_POINTS:
        invalid("--users", f"{len(grid):,} combinations are too many; a sweep has at most {_MAX_POINTS:,}")
    return list(dict.fromkeys(grid))


def _split(text: str, name: str) -> list[str]:
    parts = [part.strip() for part in text.split(",") if part.strip()]
    return parts or invalid(name, f"needs at least one value, not {text!r}")


def _parse_each(text: str, name: str, parse: Callable[[object], int]) -> list[int]:
    try:
        return [parse(part) for part in _split(text, name)]
    except typer.BadParameter as error:
        return invalid(name, error.message)


def _parse_rtt(text: str, timeout: float) -> float:
    found = re.fullmatch(r"([0-9]{1,6}(?:\.[0-9]{1,9})?)\s*(us|µs|ms|s|)", text)
    if found is None or (not found[2] and float(found[1])):
        invalid("--rtt", f"must be 0 or a time with the unit us, ms or s, e.g. 0.5ms, not {text!r}")
    latency = float(found[1]) * _TIME_UNITS.get(found[2], 0.0)
    if latency > _MAX_RTT:
        invalid("--rtt", f"must be at most {_MAX_RTT:g} s, not {text!r}")
    if latency >= timeout:
        invalid("--rtt", f"{text} must be less than --timeout, which is {timeout:g} s")
    return round(latency, 12)


# ---- combinations of options


def check_settings(settings: LoadSettings, grid: Sequence[GridPoint]) -> None:
    """End the command if options contradict each other."""
    if settings.amount + settings.jitter > MAX_AMOUNT:
        invalid("--jitter", f"--amount plus --jitter must not exceed {MAX_AMOUNT:,}")
    processes = settings.processes
    fewest = min(point.users for point in grid)
    if processes > fewest:
        invalid("--processes", f"must not exceed --users, whose smallest value is {fewest:,}")
    if settings.count is not None and processes > settings.count:
        invalid("--processes", f"must not exceed --count, which is {settings.count:,}")
    if settings.rate is not None and settings.rate < SLOWEST * processes:
        invalid("--rate", f"must be at least {SLOWEST * processes:g} with {processes:,} processes")


def check_sql(names: Sequence[str], url: str | None, processes: int, url_option: str) -> list[str]:
    """Return the strategies that need a SQL database. End the command if `url` is unsuitable for them.

    `url_option` is the option that contains the URL.
    """
    on_sql = [name for name in names if name in ON_SQL_ONLY]
    if not on_sql:
        if url is not None:
            invalid(url_option, f"a database needs one of {', '.join(ON_SQL_ONLY)} in --strategies")
        return on_sql
    if processes > 1:
        invalid("--processes", f"must be 1 with {on_sql[0]}, whose load comes from threads of one process")
    require_sql()
    if url is None:
        return on_sql
    from redislock import sql

    try:
        with sql.connect(url) as client:
            strategies = client.strategies
    except redislock.ConfigurationError as error:
        invalid(url_option, error)
    for name in on_sql:
        if name not in strategies:
            invalid("--strategies", f"{name} does not run on SQLite, which has no row locks")
    return on_sql


@dataclasses.dataclass(frozen=True)
class OutputFiles:
    """The files that the results are written to; - means standard output."""

    json: str | None
    csv: str | None
    html: str | None
    plot: str | None

    @property
    def use_stdout(self) -> bool:
        """Whether a file is written to standard output. The table is then printed to standard error."""
        return "-" in (self.json, self.csv)

    @contextlib.contextmanager
    def remove_earlier_after_checks(self) -> Iterator[None]:
        """Remove the files of an earlier comparison after the block, unless it refuses an option.

        So nobody takes them for the result of this one, even if its server cannot be used.
        """
        try:
            yield
        except BaseException as error:
            if not isinstance(error, (typer.BadParameter, redislock.ConfigurationError)):
                self._remove_earlier()
            raise
        self._remove_earlier()

    def _remove_earlier(self) -> None:
        for name in dataclasses.astuple(self):
            path = Path(name or "")
            # Links such as /dev/stdout stay, and so do files that the user has protected.
            if name != "-" and path.is_file(follow_symlinks=False) and os.access(path, os.W_OK):
                try:
                    path.unlink()
                except OSError:  # as for a file that is mounted into a container
                    os.truncate(path, 0)

    def check(self) -> None:
        """End the command if a file cannot be written, or two are the same."""
        files = dataclasses.asdict(self)
        for name, file in files.items():
            check_file(file, f"--{name}")
        if self.html == "-":
            invalid("--html", "must be a file")
        if self.json == self.csv == "-":
            invalid("--csv", "only one of --json and --csv can be standard output")
        if self.plot is not None and Path(self.plot).suffix not in plots.SUFFIXES:
            invalid("--plot", f"{self.plot} must end in .png or .svg")
        paths: dict[Path, str] = {}
        for name, file in files.items():
            if file is None or file == "-" or (Path(file).exists() and not Path(file).is_file()):
                continue  # several options may write to the same device, e.g. /dev/null
            if (other := paths.setdefault(Path(file).resolve(), name)) != name:
                invalid(f"--{name}", f"{file} is the same file as --{other}")
        for name in ("html", "plot"):
            if files[name] is not None and not plots.is_available():
                raise redislock.ConfigurationError(
                    f"--{name} needs matplotlib; install it with: pip install 'redislock[plots]'"
                )
