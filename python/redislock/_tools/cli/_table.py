"""Shared options and functions of `audit` and `rebuild`, which read the table of changes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

import redislock
from redislock._tools.cli._common import fail, flag, invalid, make_console, option
from redislock._tools.cli._group import FAULT
from redislock._tools.cli.relay import check_server_and_database

if TYPE_CHECKING:
    from redislock._tools.relay.database import Database

DEFAULT_WAIT: Final = 30
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)

DatabaseUrl = Annotated[
    str | None, option("URL", "Database of the relay: postgresql://... or sqlite:///file.")
]
OtherKeys = Annotated[
    bool, flag("Continue although the table names another balance_key for the accounts.", "--other-keys")
]


def time_option(text: str) -> Any:
    """Return an option whose value becomes milliseconds since 1970."""
    return option("TIME", f"{text}, e.g. 2026-12-24T18:00Z. Without a time zone, it is local.", _parse_time)


def _parse_time(value: object) -> int:
    """Return milliseconds since 1970."""
    try:
        return (datetime.fromisoformat(str(value)).astimezone(UTC) - _EPOCH) // _MILLISECOND
    except ValueError, OverflowError:
        raise typer.BadParameter(f"must be a time like 2026-12-24T18:00Z, not {value!r}") from None


def show_time(time: int | datetime) -> str:
    """Return milliseconds since 1970, or a time in UTC, in a form that the options accept."""
    moment = _EPOCH + time * _MILLISECOND if isinstance(time, int) else time
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@contextlib.contextmanager
def open_table(
    client: redislock.Client, url: str | None, timeout: float, *, failure: str
) -> Iterator[Database]:
    """Open --database for reading. An error in the `with` block ends the command with the text `failure`."""
    url = check_server_and_database(client, url)
    from redislock._tools.relay.database import Database
    from redislock._tools.relay.schema import account_changes

    try:
        database = Database(url, timeout, account_changes, only_reads=True)
    except redislock.ConfigurationError as error:
        invalid("--database", error)
    try:
        yield database
    except redislock.ConfigurationError:
        raise
    except redislock.Error as error:
        fail(f"{failure}: {error}", FAULT)
    finally:
        database.close()


@contextlib.contextmanager
def progress_bar() -> Iterator[Callable[[str, int, int], None]]:
    """Show the progress on standard error, if that is a terminal."""
    from rich.progress import Progress

    console = make_console(stderr=True)
    with Progress(console=console, transient=True, disable=not console.is_terminal) as bars:
        task = bars.add_task("connecting", total=None)
        yield lambda step, done, count: bars.update(task, description=step, completed=done, total=count or 1)
