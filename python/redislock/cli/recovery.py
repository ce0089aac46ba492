"""The command `reconcile`: switches recovery on, and compares Redis with the database of the relay."""

from __future__ import annotations

import logging
import sys
from typing import TYPE_CHECKING, Annotated, Any

import typer

import redislock
from redislock.cli._common import (
    DEFAULT_TIMEOUT,
    BalanceKey,
    Database,
    Json,
    Moved,
    Output,
    Prefix,
    Stream,
    Timeout,
    Url,
    choice,
    fail,
    flag,
    invalid,
    open_client,
    option,
    print_table,
)
from redislock.cli._group import REFUSED, UsageError, print_warnings
from redislock.scenarios.backends import require_sql

if TYPE_CHECKING:
    from redislock.recovery.entries import Image
    from redislock.recovery.reconcile import Difference
    from redislock.recovery.relay import Relay

app = typer.Typer()


@app.command()
def reconcile(
    *,
    database: Database = None,
    trust: Annotated[
        str | None,
        option(
            "SIDE",
            "redis: switch recovery on, and copy all accounts to the database. database: replace all "
            "accounts on Redis.",
            choice("redis", "database"),
        ),
    ] = None,
    yes: Annotated[bool, flag("With --trust: do not ask before data is replaced.", "--yes")] = False,
    moved: Moved = False,
    stream: Stream = None,
    balance_key: BalanceKey = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Compare Redis with the database that `redislock relay --accounts` fills, or replace one of them.

    Without --trust, the command prints the keys that differ, and their accounts. Clients can continue
    meanwhile. With --trust database, they wait.

    Exit code 1 if keys differ, or if you do not confirm.

    Examples:
        redislock reconcile --database postgresql:///bank --trust redis
        redislock reconcile --database postgresql:///bank
        redislock reconcile --database postgresql:///bank --trust database --yes
    """

    def confirm(warning: str) -> None:
        if not yes and not sys.stdin.isatty():
            fail(f"nothing was changed. {warning} To continue, add --yes")
        if not yes and not typer.confirm(f"{warning} Continue?", err=True):
            fail("nothing was changed")

    if trust is None and (yes or moved):
        invalid("--yes" if yes else "--moved", "needs --trust")
    options = {"balance_key": balance_key, "change_stream": stream or True, "recovery": True}
    with (
        open_client(url, prefix, timeout, **options) as client,
        open_relay(client, database, stream=stream, moved=moved, timeout=timeout) as relay,
        print_warnings(logging.getLogger("redislock.relay")),
    ):
        from redislock.recovery.reconcile import compare, trust_database, trust_redis

        shown = relay.tables.url
        if trust == "redis":
            text = f"recovery is on, and {shown} contains all accounts"
            if not trust_redis(relay, client._accounts.layout, confirm):  # noqa: SLF001
                text = (
                    f"recovery is on; so far, there are no accounts with the prefix {relay.stream.prefix!r}"
                )
            output = Output({"trusted": trust}, text)
        elif trust == "database":
            trust_database(relay, confirm)
            output = Output({"trusted": trust}, f"restored all accounts from {shown}")
        else:
            output = _show_differences(client, compare(relay), shown)
    output.print(as_json=as_json)


def _show_differences(client: redislock.Client, found: list[Difference], url: str) -> Output:
    if not found:
        return Output([], f"all accounts agree with {url}")
    data = [
        {
            "account": client._accounts.owner_of(each.key.encode("latin-1")),  # noqa: SLF001
            "key": _decode(each.key),
            "redis": _describe(each.on_redis),
            "database": _describe(each.in_database),
        }
        for each in found
    ]
    rows = [[text or "-" for text in each.values()] for each in data]
    titles = ("account", "key", "on Redis", "in the database")
    return Output(data, lambda: print_table((), titles, rows), code=REFUSED)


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
    try:
        require_sql()
        from redislock.recovery.relay import Relay

        return Relay(client, database, **options)
    except redislock.ConfigurationError as error:
        invalid("--database", error)
