"""The commands that set, show or sell stock."""

from __future__ import annotations

import shlex
import uuid
from typing import TYPE_CHECKING, Annotated, Any, Final, cast

import typer

from redislock._base.durations import DEFAULT_HOLD
from redislock._base.strategies import is_sql_url
from redislock.cli._common import (
    DEFAULT_TIMEOUT,
    Hold,
    IfMissing,
    Json,
    Output,
    Prefix,
    StockKey,
    StrategyName,
    Stream,
    Timeout,
    Url,
    argument,
    integer,
    invalid,
    number,
    open_account_client,
    option,
    show_number,
    show_outcome,
    show_result,
    why_missing,
    with_stock,
)
from redislock.cli._group import AmountCommand, Group, show_help
from redislock.cli.accounts import refusals_of
from redislock.scenarios.backends import require_sql

if TYPE_CHECKING:
    import redislock.sql
    from redislock._base.strategies import Strategy

MAX_STOCK: Final = 10**15 - 1
_MAX_NAME: Final = 1024  # bytes


def _name(value: object) -> str:
    text = str(value)
    if 0 < len(text.encode(errors="surrogateescape")) <= _MAX_NAME:
        return text
    raise typer.BadParameter(f"must be 1 to {_MAX_NAME:,} bytes long")


Sku = Annotated[str, argument("SKU", "Name of the item.", _name)]
Units = Annotated[int, argument("N", "Number of units.", integer(1, MAX_STOCK))]
OrderId = Annotated[str, argument("ID", "Id of the reservation or order.", _name)]
Customer = Annotated[str | None, option("USER", "Customer.", _name)]
Limit = Annotated[int | None, number("Maximum units per customer; needs --user.", 1, MAX_STOCK)]

app = typer.Typer()
group = typer.Typer(
    cls=Group,
    invoke_without_command=True,
    callback=show_help,
    help="Set, show, add, reserve or delete stock.",
)


@group.command("set", cls=AmountCommand)
def set_level(
    sku: Sku,
    units: Annotated[int, argument("N", "Units in stock, at least 0.", integer(0, MAX_STOCK))],
    *,
    if_missing: IfMissing = False,
    stream: Stream = None,
    stock_key: StockKey = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Set the number of units, including reserved ones. Open reservations end; the limits of customers stay.

    In a SQL database (--url postgresql://... or sqlite:///...), the stock is the account with the name of the
    item.

    Examples:
        redislock stock set tee 10
        redislock stock set tee 10 --if-missing --json
    """
    if is_sql_url(url):
        with _open_database(url, timeout) as database:
            database.init(sku, units, if_missing=if_missing)
            _show_level(sku, database.balance(sku)).print(as_json=as_json)
        return
    with open_account_client(url, prefix, timeout, stream=stream, stock_key=stock_key) as client:
        result = client.stock(sku).set(units, if_missing=if_missing)
    show_result(result, f"{sku}: {result.balance:,} in stock").print(as_json=as_json)


@group.command()
def level(
    sku: Sku,
    *,
    stream: Stream = None,
    stock_key: StockKey = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Print the stock level of an item.

    Exit code 1 if the item does not exist.

    Examples:
        redislock stock level tee
        redislock stock level tee --json
    """
    client: Any
    if is_sql_url(url):
        with _open_database(url, timeout) as client:
            found = client.balance(sku)
    else:
        with open_account_client(url, prefix, timeout, stream=stream, stock_key=stock_key) as client:
            found = client.stock(sku).level()
    _show_level(sku, found).print(as_json=as_json)


@group.command(cls=AmountCommand)
@with_stock
def add(
    client: redislock.Client,
    sku: Sku,
    units: Annotated[
        int, argument("N", "Number of units; negative for lost ones.", integer(-MAX_STOCK, MAX_STOCK))
    ],
    delivery_id: Annotated[str, argument("ID", "Id of the delivery, which is added only once.", _name)],
) -> Output:
    """Add delivered units to the stock.

    Examples:
        redislock stock add tee 50 delivery-7
    """
    result = client.stock(sku).add(units, delivery_id)
    return _show_outcome(result, sku, f"added {units:,} to {sku}")


@group.command(cls=AmountCommand)
@with_stock
def reserve(
    client: redislock.Client,
    sku: Sku,
    units: Units,
    order_id: OrderId,
    *,
    hold: Hold = DEFAULT_HOLD,
    user: Customer = None,
    limit: Limit = None,
) -> Output:
    """Reserve units, until they are confirmed or cancelled or the reservation expires.

    The same id reserves only once.

    Examples:
        redislock stock reserve tee 2 web-1043
        redislock stock reserve tee 2 web-1043 --hold 600 --user bob --limit 3
    """
    _check_limit(user, limit)
    reservation = client.stock(sku).reserve(units, order_id, hold=hold, user=user, limit=limit)
    return _show_order(reservation.result, sku, order_id)


@group.command()
@with_stock
def extend(client: redislock.Client, sku: Sku, order_id: OrderId, hold: Hold = DEFAULT_HOLD) -> Output:
    """Let a reservation last longer.

    Exit code 1 if there is no such reservation.

    Examples:
        redislock stock extend tee web-1043 --hold 600
    """
    stock = client.stock(sku)
    return _show_existing(client.extend(stock, order_id, hold), stock, order_id)


@group.command()
@with_stock
def confirm(client: redislock.Client, sku: Sku, order_id: OrderId) -> Output:
    """Sell the units of a reservation. If it has expired, they are taken from the stock again.

    Exit code 1 if there is no such reservation, or if its units are sold out. Then the order is cancelled.

    Examples:
        redislock stock confirm tee web-1043
    """
    stock = client.stock(sku)
    return _show_existing(client.confirm(stock, order_id), stock, order_id)


@group.command()
@with_stock
def cancel(client: redislock.Client, sku: Sku, order_id: OrderId) -> Output:
    """Return the units of a reservation to the stock.

    Exit code 1 if there is no such reservation.

    Examples:
        redislock stock cancel tee web-1043
    """
    stock = client.stock(sku)
    return _show_existing(client.cancel(stock, order_id), stock, order_id)


@group.command()
@with_stock
def delete(client: redislock.Client, sku: Sku) -> Output:
    """Delete an item, its open reservations and the limits of its customers.

    Exit code 1 if the item does not exist.

    Examples:
        redislock stock delete tee
    """
    result = client.stock(sku).delete()
    return show_result(result, f"deleted {sku}" if result else f"{sku} does not exist")


def _show_level(sku: str, found: int | None) -> Output:
    return show_number(found, {"sku": sku, "level": found}, _no_stock(sku))


def _open_database(url: str | None, timeout: float) -> redislock.sql.Client:
    """Return a client of the database. Create its tables if they are missing."""
    require_sql()
    from redislock import sql

    client = sql.connect(url or "", timeout=timeout)
    client.migrate()
    return client


@app.command()
@with_stock
def order(
    client: redislock.Client,
    sku: Sku,
    *,
    qty: Annotated[int, number("Units to order.", 1, MAX_STOCK, names=("--qty", "-q"))] = 1,
    user: Customer = None,
    limit: Limit = None,
    order_id: Annotated[
        str | None,
        option(
            "ID", "Id of the order. Orders with the same id are executed only once. Default: random.", _name
        ),
    ] = None,
    strategy: StrategyName = "lua",
) -> Output:
    """Order units of an item.

    Exit code 1 if the order was refused. If an order with this id has succeeded before, nothing is sold, and
    its result is printed again.

    Examples:
        redislock order tee
        redislock order tee --qty 2 --user bob --limit 3
        redislock order tee --order-id web-1042 --strategy watch --json
    """
    _check_limit(user, limit)
    if limit is not None and strategy != "lua":
        invalid("--limit", "needs --strategy lua")
    order_id = order_id or uuid.uuid4().hex
    stock = client.stock(sku)
    result = stock.order(qty, order_id, strategy=cast("Strategy", strategy), user=user, limit=limit)
    return _show_order(result, sku, order_id)


def _check_limit(user: str | None, limit: int | None) -> None:
    if limit is not None and user is None:
        invalid("--limit", "needs --user")


def _show_existing(result: redislock.Result, stock: redislock.Stock, order_id: str) -> Output:
    """Return the output for a change of an existing reservation or order."""
    sku = stock.name
    has_stock = result or stock.level() is not None
    missing = why_missing(sku, order_id, result.state) if has_stock else _no_stock(sku)
    return _show_order(result, sku, order_id, missing=missing)


def _show_order(result: redislock.Result, sku: str, order_id: str, **texts: str) -> Output:
    """Return the output for a change of a reservation or order."""
    units = f" for {abs(result.amount):,}" if result.amount else ""
    change = f"{order_id}{units} is {result.state or 'confirmed'}"
    return _show_outcome(result, sku, change, order_id=order_id, **texts)


def _show_outcome(result: redislock.Result, sku: str, change: str, missing: str = "", **more: str) -> Output:
    texts = {
        **refusals_of(result),
        "ok": change if result.balance is None else f"{change}, {result.balance:,} of {sku} left",
        **dict.fromkeys(("lock_busy", "lock_lost", "conflict"), "nothing was changed; try again"),
        "missing": missing or _no_stock(sku),
    }
    return show_outcome(result, texts, **more)


def _no_stock(sku: str) -> str:
    return f"{sku} does not exist; create it with: redislock stock set {shlex.quote(sku)} N"
