"""The commands `stock level`, `stock set` and `stock add`."""

import shlex
from typing import Annotated

import typer

import redislock
from redislock._base.limits import MAX_AMOUNT, MAX_NAME_LENGTH
from redislock._tools.cli._common import Output, argument, integer
from redislock._tools.cli._group import AmountCommand, Group, show_help
from redislock._tools.cli.accounts import (
    Force,
    IfMissing,
    advise_on_key,
    check_force,
    keeping_results,
    reading_accounts,
    show_change,
    show_existing,
    show_result,
    with_accounts,
)


def _name(value: object) -> str:
    text = str(value)
    if 0 < len(text.encode(errors="surrogateescape")) <= MAX_NAME_LENGTH:
        return text
    raise typer.BadParameter(f"must be 1 to {MAX_NAME_LENGTH:,} bytes long")


Sku = Annotated[str, argument("SKU", "Name of the item.", _name)]

app = typer.Typer(cls=Group, invoke_without_command=True, callback=show_help, help="Show, set or add stock.")


@app.command()
@reading_accounts
def level(client: redislock.Client, sku: Sku) -> Output:
    """Print the stock level of an item.

    Exit code 1 if the item does not exist.

    Examples:
        redislock stock level tee
        redislock stock level tee --json
    """
    found = client.stock(sku).level()
    return Output({"sku": sku, "level": found}, str(found), _no_stock(client, sku) if found is None else "")


@app.command("set", cls=AmountCommand)
@with_accounts
def set_level(
    client: redislock.Client,
    sku: Sku,
    units: Annotated[int, argument("N", "Units in stock, at least 0.", integer(0, MAX_AMOUNT))],
    if_missing: IfMissing = False,
    force: Force = False,
) -> Output:
    """Create a stock. An existing stock is refused.

    --force overwrites the number of units, including reserved ones. Open reservations end; the limits of
    customers stay.

    Examples:
        redislock stock set tee 10 --if-missing
        redislock stock set tee 10 --force --json
    """
    check_force(force=force, if_missing=if_missing)
    stock = client.stock(sku)
    result = stock.set(units) if force else stock.create(units)
    if force or result.created:
        return show_result(result, f"{sku}: {result.balance:,} in stock")
    text = f"{sku} already has {result.balance:,} in stock"
    advice = "To add to it, use `redislock stock add`. --force overwrites it, and deletes the stock's history"
    return show_existing(result, text, advice, if_missing=if_missing)


@app.command(cls=AmountCommand)
@keeping_results
def add(
    client: redislock.Client,
    sku: Sku,
    units: Annotated[
        int, argument("N", "Number of units; negative for lost ones.", integer(-MAX_AMOUNT, MAX_AMOUNT))
    ],
    request_id: Annotated[
        str, argument("REQUEST_ID", "Id of the delivery, which is added only once.", _name)
    ],
) -> Output:
    """Add delivered units to the stock.

    The server remembers REQUEST_ID for 400 days, unless the URL has idempotency_ttl.

    Examples:
        redislock stock add tee 50 delivery-7
    """
    result = client.stock(sku).add(units, request_id)
    added = f"added {units:,} to {sku}, {result.balance or 0:,} of {sku} left"
    return show_change(result, sku, ok=added, missing=_no_stock(client, sku))


def _no_stock(client: redislock.Client, sku: str) -> str:
    key = client.keys(client.stock(sku))["balance"]
    return f"{sku} does not exist; {advise_on_key(key, '--stock-key', f'stock set {shlex.quote(sku)} N')}"
