"""The commands `relay`, `reconcile` and `recovery`: copy changes to a database, and restore Redis."""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
import time
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

import redislock
from redislock._base.extras import require_sql
from redislock._cli._common import (
    DEFAULT_TIMEOUT,
    BalanceKey,
    Json,
    Output,
    Prefix,
    StockKey,
    Stream,
    Timeout,
    Url,
    choice,
    duration,
    fail,
    flag,
    invalid,
    number,
    open_client,
    option,
    print_table,
)
from redislock._cli._group import (
    FAULT,
    REFUSED,
    Group,
    UsageError,
    end_on_signals,
    print_error,
    print_text,
    print_warnings,
    show_help,
)
from redislock._recovery.errors import NeedsForceError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from redislock._recovery.comparison import Comparison
    from redislock._recovery.entries import Image
    from redislock._recovery.relay import Relay

_INTERVAL: Final = 1.0  # seconds between two lines with the number of moved entries
_POLL: Final = 0.05  # seconds between two looks at the relays
_MAX_ROWS: Final = 100  # in the table of differences

Database = Annotated[
    str | None,
    option("URL", "Database of the relay: postgresql://... or sqlite:///file. Missing tables are created."),
]
Moved = Annotated[bool, flag("The accounts have moved to this Redis server from another one.", "--moved")]

app = typer.Typer()
switch = typer.Typer(
    cls=Group, invoke_without_command=True, callback=show_help, help="Switch recovery on or off."
)


@app.command()
def relay(
    *,
    database: Database = None,
    stream: Annotated[
        list[str] | None,
        option(
            "NAME",
            "The name that the clients pass as change_stream, e.g. '{eu}', if any. "
            "Repeat the option for several streams.",
        ),
    ] = None,
    moved: Moved = False,
    url: Url = None,
    prefix: Prefix = None,
    batch: Annotated[int, number("Maximum number of entries per transaction.", 1, 100_000)] = 5000,
    once: Annotated[bool, flag("Move the entries that exist, and stop.", "--once")] = False,
    timeout: Annotated[
        float, duration("Timeout of each request in seconds; with --once, of the whole run.")
    ] = DEFAULT_TIMEOUT,
) -> None:
    """Move orders and other changes from the change stream into a database, until Ctrl-C.

    Changes are recorded by clients with the option change_stream or recovery. If Redis loses data, the relay
    restores the accounts, quotas and stock of clients with recovery.

    Each entry arrives exactly once. Several relay processes can run at the same time, and each can be killed
    at any time: another one continues. While the database or Redis is down, the command waits. If
    they contradict each other, it says what to do, and waits, too. No stream waits for another one.

    Exit codes: 0 for success, even after Ctrl-C; 3 if the command ends with a database or Redis error, or if
    --once leaves entries behind.

    Examples:
        redislock relay --database postgresql://shop@localhost/shop
        redislock relay --database sqlite:///shop.db --once
        redislock relay --stream '{eu}' --stream '{us}' --database postgresql:///shop
    """
    with contextlib.ExitStack() as stack:
        workers = []
        for name in dict.fromkeys(stream or [""]):
            client = stack.enter_context(open_client(url, prefix, timeout, change_stream=name or True))
            opened = open_relay(client, database, stream=name, batch=batch, moved=moved, timeout=timeout)
            workers.append(_Worker(stack.enter_context(opened), timeout if once else None))
        _show_progress([worker.relay for worker in workers])
        first = workers[0].relay
        print_text(f"moving changes from {first.stream.client.url} to {first.tables.url}")
        with print_warnings(logging.getLogger("redislock.relay")):
            _work(workers, timeout, once=once)
    typer.echo(f"total: {sum(worker.relay.moved for worker in workers):,} moved")
    if errors := dict.fromkeys(worker.relay.error for worker in workers if worker.relay.error):
        fail("; ".join(errors), FAULT)
    if once and not all(worker.is_drained for worker in workers):
        fail("--timeout ended before the relay had finished; run the command again", FAULT)


def _show_progress(relays: Sequence[Relay]) -> None:
    """Let the relays show their progress. Several print lines, because bars would overwrite each other."""
    from redislock._cli._recovery_progress import ProgressLines, choose_progress

    for relay in relays:
        relay.progress = choose_progress() if len(relays) == 1 else ProgressLines(f"{relay.stream.key}: ")


class _Worker(threading.Thread):
    """Runs the relay of one stream. With `drain_timeout`, it ends when the stream is empty."""

    def __init__(self, relay: Relay, drain_timeout: float | None) -> None:
        super().__init__(daemon=True)
        self.relay = relay
        self.stop = threading.Event()
        self.is_drained = False
        self.failure: Exception | None = None
        self._drain_timeout = drain_timeout

    def run(self) -> None:
        """Work until `stop` is set, or the stream is drained."""
        try:
            if self._drain_timeout is None:
                self.relay.run(self.stop)
            else:
                self.is_drained = self.relay.drain(self._drain_timeout)
        except Exception as error:  # noqa: BLE001 - raised in the main thread
            self.failure = error


def _work(workers: Sequence[_Worker], timeout: float, *, once: bool) -> None:
    """Run the workers until all have ended, one has failed, or a signal arrives."""
    printer = _Printer([worker.relay for worker in workers])
    with contextlib.nullcontext() if once else end_on_signals():
        for worker in workers:
            worker.start()
        while any(worker.is_alive() for worker in workers) and not any(worker.failure for worker in workers):
            time.sleep(_POLL)
            printer.print_warnings()
            if not once:
                printer.print()
    printer.print_warnings()
    for worker in workers:
        worker.stop.set()
    for worker in workers:
        if worker.is_alive():
            worker.join(timeout)
        if worker.failure:
            raise worker.failure


class _Printer:
    """Prints a line per second while entries are moved, and a line for each new error."""

    def __init__(self, relays: Sequence[Relay]) -> None:
        self._relays = relays
        self._errors: set[str] = set()
        self._warnings: set[str] = set()
        self._moved = 0
        self._due = 0.0

    def print_warnings(self) -> None:
        """Print the warnings that are new."""
        warnings = {relay.warning for relay in self._relays} - {""}
        for warning in sorted(warnings - self._warnings):
            print_error(warning)
        self._warnings = warnings

    def print(self) -> None:
        """Print what has changed."""
        errors, moved = (
            {relay.error for relay in self._relays} - {""},
            sum(relay.moved for relay in self._relays),
        )
        for error in errors - self._errors:
            print_error(error)
        has_recovered = self._errors and not errors
        if has_recovered or (moved != self._moved and time.monotonic() >= self._due):
            typer.echo(f"{moved:,} moved")
            self._moved, self._due = moved, time.monotonic() + _INTERVAL
        self._errors = errors


@app.command()
def reconcile(
    *,
    database: Database = None,
    trust: Annotated[
        str | None,
        option(
            "SIDE",
            "redis: replace the copy in the database. database: replace the accounts and stock on Redis.",
            choice("redis", "database"),
        ),
    ] = None,
    yes: Annotated[bool, flag("With --trust: print the warnings, but do not ask.", "--yes")] = False,
    force: Annotated[
        bool, flag("With --trust: continue although keys differ or the copy is stale.", "--force")
    ] = False,
    moved: Moved = False,
    stream: Stream = None,
    balance_key: BalanceKey = None,
    stock_key: StockKey = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Compare Redis with the database that `redislock relay` fills, or replace one of them.

    Without --trust, the command counts the keys that differ, and prints the first 100 with their accounts;
    --json prints all. Clients can continue meanwhile. With --trust database, they wait. After --trust,
    recovery is on.

    Exit code 1 if keys differ, if you do not confirm, or if --force is needed.

    Examples:
        redislock reconcile --database postgresql:///bank
        redislock reconcile --database postgresql:///bank --trust redis
        redislock reconcile --database postgresql:///bank --trust database
    """

    def confirm(warning: str) -> None:
        if yes:
            print_error(f"warning: {warning}")
        elif not sys.stdin.isatty():
            fail(f"nothing was replaced. {warning} To continue, add --yes")
        elif not typer.confirm(f"{warning} Continue?", err=True):
            fail("nothing was replaced")

    for name, is_set in {"--yes": yes, "--force": force, "--moved": moved}.items():
        if is_set and trust is None:
            invalid(name, "needs --trust")
    keys = {"balance_key": balance_key, "stock_key": stock_key}
    with _open_command(url, prefix, timeout, database, stream, moved=moved, **keys) as relay:
        from redislock._recovery.comparison import compare
        from redislock._recovery.reconcile import trust_database, trust_redis

        if trust == "redis":
            text = f"recovery is on, and {relay.tables.url} contains all accounts"
            if not trust_redis(relay, confirm, force=force):
                text = (
                    f"recovery is on; so far, there are no accounts with the prefix {relay.stream.prefix!r}"
                )
            output = Output({"trusted": trust}, text)
        elif trust == "database":
            trust_database(relay, confirm, force=force)
            output = Output({"trusted": trust}, f"restored all accounts from {relay.tables.url}")
        else:
            output = _show_differences(relay, compare(relay))
    output.print(as_json=as_json)


@switch.command()
def enable(
    *,
    database: Database = None,
    new: Annotated[
        bool, flag("Allow a Redis without accounts. Keep this out of deploy scripts.", "--new")
    ] = False,
    stream: Stream = None,
    balance_key: BalanceKey = None,
    stock_key: StockKey = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
) -> None:
    """Switch recovery on, and make the first copy of all accounts. If the copy exists, change nothing.

    The command deletes nothing, so it can run at each deployment. Exit code 3 if the copy is stale, if Redis
    is copied to another database, or if an operator must decide.

    Examples:
        redislock recovery enable --database postgresql:///bank
        redislock recovery enable --database sqlite:///bank.db --new
    """
    with _open_command(
        url, prefix, timeout, database, stream, balance_key=balance_key, stock_key=stock_key
    ) as relay:
        from redislock._recovery import switching

        done = "has a first copy now" if switching.enable(relay, new=new) else "has a copy already"
        print_text(f"recovery is on: {relay.tables.url} {done}")


@switch.command()
def disable(
    *,
    database: Database = None,
    stream: Stream = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
) -> None:
    """Switch recovery off, and mark the copy as stale, so that no relay restores it.

    Afterwards, clients need recovery=False. The command deletes no account and no copy. If the database is
    down, it still switches Redis over, and ends with exit code 3.

    Examples:
        redislock recovery disable --database postgresql:///bank
    """
    with _open_command(url, prefix, timeout, database, stream) as relay:
        from redislock._recovery import switching

        if warning := switching.disable(relay):
            print_error(f"warning: {warning}")
        print_text(f"recovery is off, and {relay.tables.url} is stale; start clients without recovery=True")


@contextlib.contextmanager
def _open_command(
    url: str | None,
    prefix: str | None,
    timeout: float,
    database: str | None,
    stream: str | None,
    *,
    moved: bool = False,
    **keys: Any,
) -> Iterator[Relay]:
    """Yield the relay for a command of an operator."""
    with (
        open_client(url, prefix, timeout, recovery=True, change_stream=stream or True, **keys) as client,
        open_relay(client, database, stream=stream, moved=moved, timeout=timeout) as relay,
        print_warnings(logging.getLogger("redislock.relay")),
    ):
        _show_progress([relay])
        try:
            yield relay
        except NeedsForceError as error:
            fail(str(error))


def _show_differences(relay: Relay, comparison: Comparison) -> Output:
    if comparison.refusal:
        print_error(f"warning: {comparison.refusal}")
    found = sorted(comparison.differences)
    if not found:
        return Output([], f"all accounts agree with {relay.tables.url}")
    data = [
        {
            "account": relay.stream.owner_of(difference.key),
            "key": _decode(difference.key),
            "redis": _describe(difference.on_redis),
            "database": _describe(difference.in_database),
        }
        for difference in found
    ]

    def print_first_rows() -> None:
        rows = [[text or "-" for text in fields.values()] for fields in data[:_MAX_ROWS]]
        print_table((), ("account", "key", "on Redis", "in the database"), rows)
        print_text(comparison.describe())
        if len(found) > _MAX_ROWS:
            only_redis = sum(difference.in_database is None for difference in found)
            only_copy = sum(difference.on_redis is None for difference in found)
            print_text(f"{only_redis:,} are only on Redis, and {only_copy:,} only in the copy.")
            print_text(f"The table shows the first {_MAX_ROWS}; --json prints all.")

    return Output(data, print_first_rows, code=REFUSED)


def _describe(image: Image | None) -> str | None:
    if image is None:
        return None
    content = f"{len(image.members):,} members" if image.value is None else _decode(image.value)
    return content if image.expires is None else f"{content}, expires at {image.expires}"


def _decode(text: str) -> str:
    return text.encode("latin-1").decode(errors="backslashreplace")


def open_relay(client: redislock.Client, database: str | None, **options: Any) -> Relay:
    """Return a relay, without connecting. End the command if --database is invalid."""
    if database is None:
        raise UsageError("missing option '--database': a URL, e.g. sqlite:///bank.db")
    if client.url.startswith("memory:"):
        invalid("--url", "must be a Redis server; the data of memory:// exists only in its own process")
    require_sql()
    from redislock._recovery.relay import Relay

    try:
        return Relay(client, database, **options)
    except redislock.ConfigurationError as error:
        invalid("--database", error)
