"""The command `compare`: runs every strategy under the same load, and checks that no money was lost."""

import contextlib
import dataclasses
import random
from collections.abc import Mapping, Sequence
from json import dumps
from typing import Final

import typer

import redislock
from redislock import load
from redislock._base.strategies import ON_REDIS, UNSAFE, AnyStrategy, backend_of, is_sql_url, runs_on_sqlite
from redislock._tools.cli._common import (
    DEFAULT_TIMEOUT,
    LockWait,
    MaxRetries,
    Timeout,
    check_environment,
    invalid,
    write_file,
)
from redislock._tools.cli._group import FAULT, INTERRUPTED, REFUSED, USAGE, print_error, print_warnings
from redislock._tools.cli._target import Target, Url, open_target
from redislock._tools.compare import options, page, plots, record
from redislock._tools.compare.conclusion import name_not_measured
from redislock._tools.compare.console import Printer
from redislock._tools.compare.sweep import Cell, GridPoint, Run, plan
from redislock.load import LoadSettings
from redislock.load._settings import with_contenders, with_retries

_DEFAULT: Final = ",".join(ON_REDIS)

app = typer.Typer()


@app.command()
def compare(
    *,
    url: Url = None,
    sql_url: options.SqlUrl = None,
    strategies: options.Strategies = _DEFAULT,
    users: options.Users = "64",
    accounts: options.Accounts = "1",
    rtt: options.Rtt = "0",
    keys: options.Keys = None,
    amount: options.Amount = 3,
    jitter: options.Jitter = 0,
    balance: options.Balance = None,
    duration: options.Duration = 3.0,
    warmup: options.Warmup = 1.0,
    count: options.Count = None,
    rate: options.Rate = None,
    repeat: options.Repeat = 1,
    processes: options.Processes = 1,
    seed: options.Seed = None,
    max_retries: MaxRetries = None,
    lock_wait: LockWait = 1.0,
    max_contenders: options.MaxContenders = None,
    acks: options.Acks = 0,
    timeout: Timeout = DEFAULT_TIMEOUT,
    json: options.JsonFile = None,
    csv: options.CsvFile = None,
    html: options.HtmlFile = None,
    plot: options.PlotFile = None,
) -> None:
    """Run several strategies under the same load, and check that no money was lost.

    The strategy naive is a counter-example: it loses money under contention. --strategies also accepts
    SQL strategies: for_update and serializable on PostgreSQL, version and atomic also on SQLite.

    If --users, --accounts or --rtt is a list, every combination is measured (a sweep).

    Exit codes: 0 after a complete comparison; 1 if a strategy other than naive lost money; 2 for wrong
    options; 3 if a server cannot be used; 130 after Ctrl-C.

    Examples:
        redislock compare
        redislock compare --strategies lua,watch --accounts 1000
        redislock compare --users 1,8,64,256 --repeat 3 --html result.html
        redislock compare --users 1000 --max-contenders 8
        redislock compare --rtt 0,0.5ms,2ms --plot chart.png
        redislock compare --url redis://db.example:6379 --json result.json
        redislock compare --strategies lua,lock,for_update,version --users 16
    """
    files = options.OutputFiles(json, csv, html, plot)
    url_option = "--sql-url"
    if sql_url is None and is_sql_url(url):
        url, sql_url, url_option = None, url, "--url"
    names = options.parse_strategies(strategies)
    grid = options.parse_grid(users, accounts, rtt, timeout)
    settings = LoadSettings(
        keys=keys or ("uniform" if any(point.accounts > 1 for point in grid) else "hot"),
        amount=amount,
        jitter=jitter,
        balance=balance,
        duration=duration,
        warmup=warmup,
        count=count,
        rate=rate,
        seed=random.getrandbits(32) if seed is None else seed,
        processes=processes,
        max_retries=max_retries,
        lock_wait=lock_wait,
        max_contenders=max_contenders,
        acks=acks,
        timeout=timeout,
    )
    options.check_settings(settings, grid)
    on_sql = options.check_sql(names, sql_url, processes, url_option)
    if acks and on_sql:
        invalid("--acks", f"must be 0 with {on_sql[0]}: only Redis strategies support it")
    if max_contenders and {"lock", "watch"}.isdisjoint(names):
        invalid("--max-contenders", "has no effect on these strategies; add lock or watch to --strategies")
    files.check()
    check_environment()
    settings = with_retries(settings.with_balance())  # the reports show these values
    with contextlib.ExitStack() as stack:
        only_sql = len(on_sql) == len(names)
        with files.remove_earlier_after_checks():
            database = (
                stack.enter_context(open_target(sql_url, timeout, sql=True, sqlite=runs_on_sqlite(on_sql)))
                if on_sql
                else None
            )
            if database and only_sql:
                target = database
            else:
                target = stack.enter_context(open_target(url, timeout, acks=acks or None))
            if backend_of(target.shown_url) == "memory" and processes > 1:
                invalid("--processes", "memory:// exists only inside this process; use a server with --url")
            if acks and target.temporary:
                invalid("--acks", "needs a server with replicas: use --url")
        targets: dict[AnyStrategy, Target] = {
            name: database if database and name in on_sql else target for name in names
        }
        results = record.Results(settings, grid, repeat, strategies=names)
        if not only_sql:
            results.settings = with_contenders(settings, target.url)
            results.appendfsync = record.read_appendfsync(target, timeout)
        printer = Printer(to_stderr=files.use_stdout)
        _Comparison(printer, targets, results).run()
        written = _write(files, record.as_dict(target, database, results), results)
    _exit(results, written=written)


class _Comparison:
    """Executes the runs one after the other, and prints the results."""

    def __init__(
        self, printer: Printer, targets: Mapping[AnyStrategy, Target], results: record.Results
    ) -> None:
        self._printer = printer
        self._targets = targets
        self._results = results
        self._cells: dict[tuple[GridPoint, str], Cell] = {}

    def run(self) -> None:
        """Execute the runs until all are done or one is interrupted or fails."""
        results, printer = self._results, self._printer
        runs = list(plan(results.grid, list(self._targets), results.repeat))
        self._print_introduction(len(runs))
        with print_warnings(load.logger):
            self._run_all(runs)
        results.cells = list(self._cells.values())
        printer.print_cells(results.cells)
        if results.interrupted and not any(cell.report.interrupted for cell in results.cells):
            printer.print("ended early by Ctrl-C")
        printer.print_conclusion(results)

    def _run_all(self, runs: Sequence[Run]) -> None:
        run = runs[0]
        try:
            for number, run in enumerate(runs, 1):
                self._printer.announce(run, runs)
                self._add(run, self._run_one(run, number, len(runs)))
        except load.Interrupted as stop:
            # An incomplete round would distort the median of earlier ones: add it only if money was lost.
            # A run that has ended in its warm-up has measured nothing.
            if (run.round == 1 and stop.report.latency_all.count) or not stop.report.consistency.passed:
                self._add(run, stop.report)
            else:
                self._warn_of_remaining_keys(stop.report)
            self._results.interrupted = True
        except KeyboardInterrupt:
            self._results.interrupted = True
        except redislock.Error as error:
            self._results.error = error

    def _run_one(self, run: Run, number: int, total: int) -> load.Report:
        settings = dataclasses.replace(
            self._results.settings, strategy=run.strategy, **dataclasses.asdict(run.point)
        )
        with self._printer.progress(run, number, total) as on_progress:
            return load.execute(self._targets[run.strategy].url, settings, on_progress)

    def _add(self, run: Run, report: load.Report) -> None:
        key = (run.point, run.strategy)
        self._cells.setdefault(key, Cell(run.point, run.strategy)).reports.append(report)

    def _warn_of_remaining_keys(self, report: load.Report) -> None:
        for note in report.notes:
            if str(report.settings.prefix) in note:
                print_error(note)

    def _print_introduction(self, runs: int) -> None:
        targets, write = self._targets.values(), self._printer.print
        settings, grid = self._results.settings, self._results.grid
        for description in dict.fromkeys(target.description for target in targets):
            write(description)
        warnings = [
            warning for target in targets if not target.temporary for warning in target.health.warnings
        ]
        for warning in dict.fromkeys(warnings):
            write(f"warning: {warning}", "yellow")
        variation = f" ± {settings.jitter:,}" if settings.jitter else ""
        choice = "" if settings.keys == "hot" else f"{settings.keys} choice of accounts, "
        load_text = f"{choice}amount {settings.amount:,}{variation}"
        length = f"{settings.count:,} withdrawals" if settings.count else f"{settings.duration:g} s"
        each_run = f"each run: {settings.warmup:g} s warm-up, then {length}; seed {settings.seed}"
        if len(grid) == 1:
            write(f"{grid[0].describe()}, {load_text}; {each_run}")
        else:
            total = runs * (settings.warmup + settings.duration)
            time = "" if settings.count else f", about {_minutes(total)}"
            write(f"{len(grid):,} combinations, {load_text}; {runs:,} runs{time}; {each_run}")
        if settings.rate:
            write(f"open loop: {settings.rate:,g} withdrawals start per second")
        if settings.processes > 1:
            write(f"{settings.processes:,} processes generate the load")
        if settings.max_contenders:
            write(f"max_contenders: {record.describe_contenders(settings.max_contenders)}")
        if settings.acks:
            write(f"acks {settings.acks}: each withdrawal waits for the acknowledgement of replicas")
        if self._results.repeat > 1:
            write(f"{self._results.repeat:,} rounds, strategies in turn")
        if settings.keys == "hot" and any(point.accounts > 1 for point in grid):
            write("--keys hot uses the first account only; try --keys uniform or zipf")


def _minutes(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def _write(files: options.OutputFiles, facts: dict[str, object], results: record.Results) -> bool:
    """Write the files; return False if one could not be written."""
    written = True
    if files.json is not None:
        written &= record.write(files.json, dumps(facts, indent=2) + "\n")
    if files.csv is not None:
        written &= record.write(files.csv, record.as_csv(results))
    if files.html is not None:
        written &= record.write(files.html, page.page(results, facts))
    if (plot := files.plot) is not None and results.cells:
        caption = "\n".join([*name_not_measured(results), record.caption(facts)])
        written &= write_file(plot, lambda: plots.draw(results.cells, plot, caption))
    return written


def _exit(results: record.Results, *, written: bool) -> None:
    reports = [report for cell in results.cells for report in cell.reports]
    if any(not report.consistency.passed and report.strategy not in UNSAFE for report in reports):
        if results.error is not None:
            print_error(str(results.error))
        raise typer.Exit(REFUSED)
    if results.error is not None:
        raise results.error
    if results.interrupted:
        raise typer.Exit(INTERRUPTED)
    if any(map(record.has_only_errors, results.cells)):
        raise typer.Exit(FAULT)
    if not written:
        raise typer.Exit(USAGE)
