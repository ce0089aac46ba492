"""The command `record`: brings existing balances into the table of changes."""

import time
from collections.abc import Mapping
from typing import Annotated, Any, Final

import typer

import redislock
from redislock._tools.cli._common import (
    DEFAULT_TIMEOUT,
    BalanceKey,
    Json,
    Output,
    Prefix,
    StockKey,
    Timeout,
    Url,
    fail,
    invalid,
    open_client,
    option,
)
from redislock._tools.cli._group import FAULT, OK, REFUSED, print_error, print_text
from redislock._tools.cli._in_flight import open_calls
from redislock._tools.cli.relay import check_server
from redislock._tools.relay.record import MAX_ENTRIES, Outcome, Recording
from redislock._tools.relay.totals import Name

_PROBLEMS: Final = {
    "reserved": "it has a reservation, so its row has no balance; repeat the command later",
    "unreadable": "not recorded, because its value is no integer like 100, or a key has another type",
    "invalid_name": "not recorded, because redislock cannot use this name; rename its key",
    "missing": "not recorded, because it does not exist; check its name and stock_key",
}
_REMINDER_INTERVAL: Final = 60  # seconds

app = typer.Typer()


@app.command()
def record(
    *,
    stock: Annotated[list[str] | None, option("SKU", "Record this stock, too. Can be repeated.")] = None,
    url: Url = None,
    prefix: Prefix = None,
    balance_key: BalanceKey = None,
    stock_key: StockKey = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Bring existing balances into the table of changes.

    The command writes the balance and the expiry of each account, and of the named stocks, to the change
    stream. It changes no account, so payments can continue, and it can be repeated. Use the application's
    URL.

    It pauses while the stream has more than 10,000 entries, so a relay must run. It continues after a bad
    value, and tries accounts with reservations again for up to 30 seconds. Then it lists each account that it
    could not record. It is enough if each account was recorded in one of several runs.

    Exit codes: 0 if all were recorded; 1 if it lists any, or has recorded nothing; 3 if it has not finished.

    Examples:
        redislock record
        redislock record --balance-key 'balance:{user}' --stock tee --stock cap
    """
    options = {"balance_key": balance_key, "stock_key": stock_key, "change_stream": True}
    with open_client(url, prefix, timeout, **options) as client:
        check_server(client)
        for sku in stock or ():
            _check_sku(client, sku)
        try:
            with open_calls(url, prefix, timeout, **options) as calls:
                outcomes = Recording(client, calls, _PauseReporter()).run(stock or ())
        except redislock.ConfigurationError:
            raise
        except redislock.Error as error:
            fail(f"the recording has not finished: {error}; correct the cause, and repeat the command", FAULT)
    data = _to_json(outcomes)
    if not any(name.kind == "account" for name in outcomes):
        print_error("no account was found; check prefix and balance_key")
    code = OK if data["recorded"] and not data["problems"] else REFUSED
    Output(data, lambda: _print(data), code=code).print(as_json=as_json)


def _check_sku(client: redislock.Client, sku: str) -> None:
    try:
        client.keys(client.stock(sku))
    except ValueError as error:
        invalid("--stock", error)


class _PauseReporter:
    """Says why the command pauses. A slow relay causes many short pauses, so it does not report each."""

    def __init__(self) -> None:
        self._next_at = time.monotonic()

    def __call__(self, entries: int) -> None:
        if time.monotonic() >= self._next_at:
            self._next_at = time.monotonic() + _REMINDER_INTERVAL
            print_error(
                f"pausing while the stream has more than {MAX_ENTRIES:,} entries (now {entries:,}), to leave "
                "room for payments; check that a relay runs"
            )


def _to_json(outcomes: Mapping[Name, Outcome]) -> dict[str, Any]:
    return {
        "recorded": list(outcomes.values()).count("recorded"),
        "problems": [
            {"problem": outcome, **name._asdict()}
            for name, outcome in outcomes.items()
            if outcome in _PROBLEMS
        ],
    }


def _print(data: dict[str, Any]) -> None:
    for found in data["problems"]:
        print_text(f"{found['kind']} {found['account']}: {_PROBLEMS[found['problem']]}")
    print_text(f"recorded: {data['recorded']:,}, problems: {len(data['problems']):,}")
