"""The command `locks`: lists the locks on a server, once or repeatedly."""

# ruff: noqa: PLR0917 - one parameter per option is how typer reads a command

import datetime as dt
import itertools
import json
import os
import re
import time
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final

import typer
from rich.console import Group, RenderableType
from rich.live import Live
from rich.text import Text

import redislock
from redislock._base.text import printable
from redislock._locks.listing import ListedLock
from redislock._tools.cli._common import (
    Json,
    Prefix,
    Timeout,
    Url,
    invalid,
    make_console,
    number,
    open_client,
    option,
    print_json,
    seconds,
)
from redislock._tools.cli._group import Command, print_error, with_advice
from redislock._tools.cli.locks.graph import find_edges
from redislock._tools.cli.locks.table import show

DEFAULT_TIMEOUT: Final = 30.0
"""Longer than for other commands, because listing scans all keys of the server."""
_INTERVAL: Final = "2"
_OTHER_LINES: Final = 12
"""Lines of the terminal that --watch needs besides the rows of the table."""


class _WatchCommand(Command):
    """A command whose option `--watch` has an optional value."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Insert the default value of `--watch`."""
        end = args.index("--") if "--" in args else len(args)  # where the options end
        for index in range(end - 1, -1, -1):
            value = args[index + 1] if index + 1 < end else ""
            if args[index] in {"--watch", "-w"} and not re.match(r"[0-9.]", value):
                args.insert(index + 1, _INTERVAL)
        return super().parse_args(ctx, args)


app = typer.Typer()


@app.command(cls=_WatchCommand)
def locks(
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="NAME",
            help="Names of locks. Default: all locks of redislock with this --prefix.",
            show_default=False,
        ),
    ] = None,
    watch: Annotated[
        float | None,
        option(
            "[SECONDS]",
            f"Repeat at this interval until Ctrl-C; every {_INTERVAL} seconds if no number is given.",
            seconds(positive=True),
            names=("--watch", "-w"),
        ),
    ] = None,
    limit: Annotated[
        int, number("Approximate maximum number of rows.", 1, 1_000_000, names=("--limit", "-n"))
    ] = 100,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """List the locks that are held or waited for, with owners, leases, queues and deadlocks.

    The locks of redis-py need the default prefix. With --json and --watch, each listing is one line of
    JSON.

    Examples:
        redislock locks
        redislock locks orders:17 orders:18
        redislock locks --watch
        redislock locks --watch 0.5 --url redis://db.example:6379
        redislock locks --json
    """
    keys = [lock_name(name) for name in names or ()]
    with open_lock_client(url, prefix, timeout) as client:
        if watch is not None and as_json:
            _watch_as_json(client, keys, watch)
        elif watch is not None:
            _watch(client, keys, watch, limit)
        elif as_json:
            print_json(_as_dict(client.locks(*keys), client.url))
        else:
            console = make_console()
            console.print(show(client.locks(*keys), client.url, console, limit))


def lock_name(argument: str) -> bytes:
    """Return the name of a lock as the bytes that the user typed."""
    return os.fsencode(argument) or invalid("NAME", "must not be empty")


def open_lock_client(url: str | None, prefix: str | None, timeout: float) -> redislock.Client:
    """Return a client. End the command if the URL is invalid, or leads to no server."""
    client = open_client(url, prefix, timeout)
    if client._options.is_in_memory:  # noqa: SLF001
        invalid("--url", "memory:// exists only inside one process; use the address of a server")
    return client


def _as_dict(found: Sequence[ListedLock], url: str) -> dict[str, Any]:
    return {
        "url": url,
        "time": dt.datetime.now(dt.UTC).isoformat(timespec="milliseconds"),
        "locks": [lock.as_dict() for lock in sorted(found, key=lambda lock: lock.key)],
        "edges": [edge.as_dict() for edge in find_edges(found)],
    }


def _watch_as_json(client: redislock.Client, keys: Sequence[bytes], pause: float) -> None:
    for found, error in _refresh(client, keys, pause):
        if error:
            print_error(error)
        else:
            typer.echo(json.dumps(_as_dict(found, client.url)))


def _watch(client: redislock.Client, keys: Sequence[bytes], pause: float, most: int) -> None:
    console = make_console()

    def frame(found: Sequence[ListedLock], error: str) -> RenderableType:
        at = dt.datetime.now().astimezone().isoformat(sep=" ", timespec="seconds")
        head = Text(f"{client.url}, {at}, every {pause:g} s; Ctrl-C stops", "dim")
        rows = max(min(most, console.height - _OTHER_LINES), 1) if console.is_terminal else most
        return Group(
            head, show(found, client.url, console, rows), *([Text(error, "yellow")] if error else [])
        )

    frames = (frame(found, error) for found, error in _refresh(client, keys, pause))
    first = next(frames)  # may raise, so it runs before Live changes the terminal
    if not console.is_terminal:
        for next_frame in itertools.chain([first], frames):  # never ends
            console.print(next_frame)
            console.file.flush()
    with Live(first, console=console, auto_refresh=False) as live:
        for next_frame in frames:
            live.update(next_frame, refresh=True)


def _refresh(
    client: redislock.Client, keys: Sequence[bytes], pause: float
) -> Iterator[tuple[Sequence[ListedLock], str]]:
    """Yield the locks at each interval. After an error, yield the previous locks and the error's message."""
    found = client.locks(*keys)
    yield found, ""
    while True:
        time.sleep(pause)
        message = ""
        try:
            found = client.locks(*keys)
        except redislock.Error as error:
            message = printable(with_advice(str(error)))
        yield found, message
