"""The command `relay`: moves orders, or changes of accounts, from a Redis stream into a database."""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from typing import TYPE_CHECKING, Annotated, Final

import typer

import redislock
from redislock.cli._common import (
    DEFAULT_TIMEOUT,
    Database,
    Moved,
    Prefix,
    StockKey,
    Stream,
    Url,
    argument,
    duration,
    fail,
    flag,
    invalid,
    number,
    open_client,
)
from redislock.cli._group import FAULT, UsageError, end_on_signals, print_error, print_text, print_warnings
from redislock.cli.recovery import open_relay

if TYPE_CHECKING:
    from redislock.recovery.relay import Relay
    from redislock.scenarios.relay import OutboxRelay

_INTERVAL: Final = 1.0  # seconds between two lines

app = typer.Typer()


@app.command()
def relay(
    sku: Annotated[str | None, argument("SKU", "Item whose orders are moved.")] = None,
    *,
    accounts: Annotated[bool, flag("Instead of orders, copy the changes of accounts.", "--accounts")] = False,
    database: Database = None,
    stream: Stream = None,
    moved: Moved = False,
    stock_key: StockKey = None,
    url: Url = None,
    prefix: Prefix = None,
    batch: Annotated[
        int | None,
        number(
            "Maximum number of entries per transaction. Default: 500 orders, or 5,000 changes.", 1, 100_000
        ),
    ] = None,
    idle: Annotated[
        float | None,
        duration(
            "Seconds after which to move orders that another relay process has only read. Default: 5.",
            positive=False,
        ),
    ] = None,
    once: Annotated[bool, flag("Move the entries that exist, and stop.", "--once")] = False,
    timeout: Annotated[
        float, duration("Timeout of each request in seconds; with --once, of the whole run.")
    ] = DEFAULT_TIMEOUT,
) -> None:
    """Move orders, or changes of accounts, from a Redis stream into a database, until Ctrl-C.

    Orders come from the outbox of an item. Changes of accounts are recorded by clients with the option
    change_stream or recovery. If Redis loses data, the relay restores the accounts of clients with recovery.

    Each entry arrives exactly once. Several relay processes can run at the same time, and each can be killed
    at any time: another one continues. While the database or Redis is down, the command waits. If
    they contradict each other, it says what to do, and waits, too.

    Exit codes: 0 for success, even after Ctrl-C; 1 if an order was invalid; 3 if the command ends with a
    database or Redis error, or if --once leaves entries behind.

    Examples:
        redislock relay shoes --database postgresql://shop@localhost/shop
        redislock relay flash-sale --database sqlite:///orders.db --once
        redislock relay --accounts --database postgresql:///bank
        redislock relay --accounts --stream '{eu}' --database postgresql:///bank
    """
    if accounts and sku is not None:
        invalid("--accounts", "cannot be combined with an item")
    for name, given in (("--stream", stream), ("--moved", moved or None)):
        if given is not None and not accounts:
            invalid(name, "needs --accounts")
    for name, order_option in (("--stock-key", stock_key), ("--idle", idle)):
        if order_option is not None and accounts:
            invalid(name, "cannot be combined with --accounts")
    if not accounts and sku is None:
        raise UsageError("missing argument 'SKU'; to copy changes of accounts, use --accounts")
    if database is None:
        raise UsageError("missing option '--database': a URL, e.g. sqlite:///orders.db")
    if sku is None:
        with (
            open_client(url, prefix, timeout, change_stream=stream or True) as client,
            open_relay(
                client, database, stream=stream, batch=batch or 5000, moved=moved, timeout=timeout
            ) as copying,
        ):
            _copy_accounts(copying, timeout, once=once)
        return
    with open_client(url, prefix, timeout, stock_key=stock_key) as client:
        _move_orders(
            client, sku, database, timeout, batch=batch or 500, idle=5.0 if idle is None else idle, once=once
        )


def _copy_accounts(copying: Relay, timeout: float, *, once: bool) -> None:
    _announce("changes of accounts", copying.stream.client.url, copying.tables.url)
    drained = True
    with print_warnings(logging.getLogger("redislock.relay")):
        if once:
            drained = copying.drain(timeout)
        else:
            with end_on_signals():
                copying.run(threading.Event(), _Printer(copying).print)
    typer.echo(f"total: {copying.moved:,} moved")
    if copying.error or not drained:
        fail(copying.error or "--timeout ended before the relay had finished; run the command again", FAULT)


def _move_orders(
    client: redislock.Client,
    sku: str,
    database: str,
    timeout: float,
    *,
    batch: int,
    idle: float,
    once: bool,
) -> None:
    from redislock.scenarios.relay import OutboxRelay
    from redislock.scenarios.relay_tables import OrderTable

    with contextlib.ExitStack() as stack:
        try:
            table = stack.enter_context(OrderTable(database, timeout=timeout))
        except redislock.ConfigurationError as error:
            invalid("--database", error)
        table.prepare()
        outbox = OutboxRelay(client, sku, table, batch=batch, idle=idle)
        _announce(f"orders of {sku}", client.url, table.url)
        drained = True
        with contextlib.closing(outbox):
            if once:
                drained = outbox.drain(threading.Event(), timeout)
            else:
                with end_on_signals():
                    outbox.run(threading.Event(), _Printer(outbox).print)
        _print_total(outbox)
        if outbox.error or not drained:
            reason = "another relay process has read, but not moved, the remaining entries; try again later"
            fail(outbox.error or reason, FAULT)
        if outbox.rejected:
            fail(f"{outbox.rejected:,} invalid entries were moved to the stream {outbox.rejected_key}")


def _announce(what: str, source: str, target: str) -> None:
    print_text(f"moving {what} from {source} to {target}")
    typer.get_text_stream("stdout").flush()


class _Printer:
    """Prints a line per second while entries are moved, and a line for each new error."""

    def __init__(self, relay: OutboxRelay | Relay) -> None:
        self._relay = relay
        self._next = 0.0
        self._printed = (0, "")

    def print(self) -> None:
        """Print what has changed; called after each step."""
        relay, now = self._relay, time.monotonic()
        state = (relay.moved, relay.error)
        if state == self._printed or (state[1] == self._printed[1] and now < self._next):
            return
        if relay.error and relay.error != self._printed[1]:
            print_error(relay.error)
        elif not relay.error:
            typer.echo(f"{relay.moved:,} moved")
            typer.get_text_stream("stdout").flush()
        self._printed, self._next = state, now + _INTERVAL


def _print_total(outbox: OutboxRelay) -> None:
    duplicates = f", {outbox.duplicates:,} already in the database" if outbox.duplicates else ""
    rejected = f", {outbox.rejected:,} invalid" if outbox.rejected else ""
    typer.echo(f"total: {outbox.moved:,} moved{duplicates}{rejected}")
