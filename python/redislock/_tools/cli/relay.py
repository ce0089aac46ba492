"""The command `relay`: moves changes from the change stream to a database."""

from __future__ import annotations

import logging
import threading
import time
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

import redislock
from redislock._base.extras import require_sql
from redislock._tools.cli._common import (
    DEFAULT_TIMEOUT,
    Prefix,
    Url,
    duration,
    fail,
    flag,
    invalid,
    number,
    open_client,
    option,
)
from redislock._tools.cli._group import (
    FAULT,
    UsageError,
    end_on_signals,
    print_error,
    print_text,
    print_warnings,
)

if TYPE_CHECKING:
    from redislock._tools.relay.relay import Relay

_INTERVAL: Final = 1.0  # seconds between two lines with the number of moved entries
_POLL: Final = 0.05  # seconds between two looks at the relay

app = typer.Typer()


@app.command()
def relay(
    *,
    database: Annotated[
        str | None,
        option(
            "URL", "Database of the relay: postgresql://... or sqlite:///file. A missing table is created."
        ),
    ] = None,
    url: Url = None,
    prefix: Prefix = None,
    batch: Annotated[int, number("Maximum number of entries per transaction.", 1, 100_000)] = 5000,
    once: Annotated[bool, flag("Move the entries that exist, and stop.", "--once")] = False,
    claim_stream: Annotated[
        bool,
        flag(
            "Let the stream belong to this database from now on, and stop without copying.", "--claim-stream"
        ),
    ] = False,
    timeout: Annotated[
        float, duration("Timeout of each request in seconds; with --once, of the whole run.")
    ] = DEFAULT_TIMEOUT,
) -> None:
    """Move orders and other changes from the change stream into a database, until Ctrl-C.

    Changes are recorded by clients with the option change_stream. Give the relay's URL the same acks as
    theirs: it then copies only changes that the replicas have, and pauses while a replica is missing.

    Each entry arrives exactly once. Several relay processes can run at the same time, and each can be killed
    at any time: another one continues. While the database or Redis is down, the command waits.
    On a cluster, one relay copies the changes of all masters. If one is down, it continues with the others.

    A stream belongs to the database of its first relay. A relay with another database copies nothing, and
    redislock health says so. To change the stream's database on purpose, use --claim-stream.

    Exit codes: 0 for success, even after Ctrl-C; 3 if the command ends with a database or Redis error, or if
    --once leaves entries behind.

    Examples:
        redislock relay --database postgresql://shop@localhost/shop
        redislock relay --database sqlite:///shop.db --once
        redislock relay --database postgresql://shop@localhost/shop --claim-stream
    """
    if claim_stream and once:
        invalid("--claim-stream", "copies nothing; run it first, and then the command with --once")
    with (
        print_warnings(logging.getLogger("redislock.relay")),
        open_client(url, prefix, timeout) as client,
        _open_relay(client, database, batch=batch, timeout=timeout) as opened,
    ):
        if claim_stream:
            opened.ownership.claim()
            print_text(f"the stream {opened.stream.key} now belongs to {opened.database.url}")
            return
        print_text(f"moving changes from {client.url} to {opened.database.url}")
        is_unfinished = once and not opened.drain(timeout)
        if not once:
            _run_until_signal(opened, timeout)
    typer.echo(f"total: {opened.moved:,} moved")
    if opened.error:
        fail(opened.error, FAULT)
    if is_unfinished:
        fail("--timeout ended before the relay had finished; run the command again", FAULT)


def _run_until_signal(opened: Relay, timeout: float) -> None:
    """Run the relay in a thread, so that it has `timeout` seconds after a signal to finish its batch."""
    stop, failures = threading.Event(), []

    def run() -> None:
        try:
            opened.run(stop)
        except Exception as error:  # noqa: BLE001 - raised in the main thread
            failures.append(error)

    thread, printer = threading.Thread(target=run, daemon=True), _Printer(opened)
    with end_on_signals():
        thread.start()
        while thread.is_alive():
            time.sleep(_POLL)
            printer.print()
    stop.set()
    if thread.is_alive():
        thread.join(timeout)
    if failures:
        raise failures[0]


class _Printer:
    """Prints a line per second while entries are moved, and a line for each new error."""

    def __init__(self, relay: Relay) -> None:
        self._relay = relay
        self._error = ""
        self._moved = 0
        self._due = 0.0

    def print(self) -> None:
        """Print what has changed."""
        error, moved = self._relay.error, self._relay.moved
        if error and error != self._error:
            print_error(error)
        has_recovered = self._error and not error
        if has_recovered or (moved != self._moved and time.monotonic() >= self._due):
            typer.echo(f"{moved:,} moved")
            self._moved, self._due = moved, time.monotonic() + _INTERVAL
        self._error = error


def check_server_and_database(client: redislock.Client, database: str | None) -> str:
    """Return --database. End the command if it or the extra `sql` is missing, or for memory://."""
    if database is None:
        raise UsageError("missing option '--database': a URL, e.g. sqlite:///bank.db")
    check_server(client)
    require_sql()
    return database


def check_server(client: redislock.Client) -> None:
    """End the command for memory://."""
    if client._options.is_in_memory:  # noqa: SLF001
        invalid("--url", "must be a Redis server; the data of memory:// exists only in its own process")


def _open_relay(client: redislock.Client, database: str | None, **options: Any) -> Relay:
    """Return a relay, without connecting. End the command if --database is invalid."""
    url = check_server_and_database(client, database)
    from redislock._tools.relay.relay import Relay

    try:
        return Relay(client, url, **options)
    except redislock.ConfigurationError as error:
        invalid("--database", error)
