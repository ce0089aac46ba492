"""The commands that read or change accounts. `reservations` has those for reserved money."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Annotated, Final, cast

import typer

import redislock
from redislock.cli._common import (
    LARGEST,
    IfMissing,
    LockWait,
    MaxRetries,
    Output,
    StrategyName,
    argument,
    duration,
    integer,
    invalid,
    number,
    option,
    print_table,
    show_number,
    show_outcome,
    show_result,
    with_accounts,
)
from redislock.cli._group import AmountCommand

if TYPE_CHECKING:
    from collections.abc import Iterable

    from redislock._base.strategies import Strategy

LOWEST_FLOOR: Final = 1 - 10**15

User = Annotated[str, argument("USER", "Owner of the account.")]
Amount = Annotated[int, argument("AMOUNT", "Positive integer in the smallest unit, e.g. cents.", integer(1))]
IdempotencyKey = Annotated[
    str | None, option("KEY", "Apply the request only once, even if it is sent again with this key.")
]
Floor = Annotated[
    int | None,
    number("Lowest balance that may remain, e.g. -500 for a credit of 500. Default: 0.", LOWEST_FLOOR, 0),
]

app = typer.Typer()


@app.command(cls=AmountCommand)
@with_accounts
def init(
    client: redislock.Client,
    user: User,
    initial: Annotated[int, argument("BALANCE", "Integer, may be negative.", integer(-LARGEST))],
    if_missing: IfMissing = False,
) -> Output:
    """Set a balance and clear the account's history.

    Open reservations end, and their money does not return.

    Examples:
        redislock init alice 100
        redislock init alice 100 --if-missing
        redislock init 123 5000 --url redis://localhost:6380 --json
    """
    result = client.init(user, initial, if_missing=if_missing)
    existed = if_missing and not result.created
    return show_result(result, f"{user} {'already ' * existed}has {result.balance:,}")


@app.command()
@with_accounts
def balance(client: redislock.Client, user: User) -> Output:
    """Print a balance.

    Exit code 1 if the account does not exist.

    Examples:
        redislock balance alice
        redislock balance alice --json
    """
    found = client.balance(user)
    return show_number(found, {"user": user, "balance": found}, no_account(user))


@app.command(cls=AmountCommand)
@with_accounts
def deposit(
    client: redislock.Client, user: User, amount: Amount, idempotency_key: IdempotencyKey = None
) -> Output:
    """Add to a balance.

    Examples:
        redislock deposit alice 50
        redislock deposit alice 50 --idempotency-key invoice-17
    """
    result = client.deposit(user, amount, idempotency_key=idempotency_key)
    return show_change(result, user, f"deposited {amount:,} to {user}")


@app.command(cls=AmountCommand)
@with_accounts
def withdraw(
    client: redislock.Client,
    user: User,
    amount: Amount,
    *,
    strategy: StrategyName = "lua",
    idempotency_key: IdempotencyKey = None,
    floor: Floor = None,
    max_retries: MaxRetries = None,
    lock_wait: LockWait = 1.0,
    lock_lease: Annotated[float, duration("For lock: seconds after which the lock expires.")] = 5.0,
) -> Output:
    """Withdraw from a balance.

    Exit code 1 if the withdrawal was refused, e.g. for a low balance, a busy lock or a conflict.

    Examples:
        redislock withdraw alice 3
        redislock withdraw alice 3 --floor -500
        redislock withdraw alice 3 --idempotency-key order-1042 --json
        redislock withdraw alice 3 --strategy lock --lock-wait 0.2
    """
    result = client.withdraw(
        user,
        amount,
        strategy=cast("Strategy", strategy),
        idempotency_key=idempotency_key,
        floor=floor,
        max_retries=max_retries,
        wait=lock_wait,
        lease=lock_lease,
    )
    return show_change(result, user, f"withdrew {amount:,} from {user}")


@app.command(cls=AmountCommand)
@with_accounts
def transfer(
    client: redislock.Client,
    source: Annotated[str, argument("SOURCE", "The account that pays.")],
    target: Annotated[str, argument("TARGET", "The account that receives.")],
    amount: Amount,
    idempotency_key: IdempotencyKey = None,
) -> Output:
    """Move money from one account to another, in one step.

    Exit code 1 if it was refused. Then nothing has changed.

    Examples:
        redislock transfer alice bob 30
        redislock transfer alice bob 30 --idempotency-key rent-2026-12
    """
    result = client.transfer(source, target, amount, idempotency_key=idempotency_key)
    return _show_move(result)


@app.command(cls=AmountCommand)
@with_accounts
def move(
    client: redislock.Client,
    changes: Annotated[
        list[str], argument("USER=CHANGE", "An account and the change of its balance, e.g. alice=-30.")
    ],
    idempotency_key: IdempotencyKey = None,
    floor: Floor = None,
) -> Output:
    """Change several balances in one step: all of them or none.

    Exit code 1 if an account refused its change. The output names this account.

    Examples:
        redislock move alice=-30 bob=+20 carol=+10
        redislock move alice:gold=-50 alice:gems=+5 --idempotency-key swap-7
        redislock move user:7=-3 team:2=-3 month:2026-12=-3 --floor -100
    """
    result = client.move(_read_changes(changes), idempotency_key=idempotency_key, floor=floor)
    return _show_move(result)


@app.command()
@with_accounts
def history(
    client: redislock.Client,
    user: User,
    limit: Annotated[int, number("Maximum number of entries.", 1, 1_000_000, names=("--limit", "-n"))] = 20,
) -> Output:
    """List the changes of a balance, newest first.

    Examples:
        redislock history alice
        redislock history alice --limit 5 --json
    """
    entries = client.history(user, limit)
    missing = not entries and client.balance(user) is None

    def print_entries() -> None:
        headings = ("change", "balance"), ("time", "strategy", "idempotency key")
        print_table(*headings, map(_history_row, entries))

    text = print_entries if entries else f"{user} has no deposits or withdrawals yet"
    return Output([each.as_dict() for each in entries], text, no_account(user) if missing else "")


@app.command()
@with_accounts
def outcome(
    client: redislock.Client,
    user: User,
    key: Annotated[str, argument("KEY", "The idempotency key of the request.")],
) -> Output:
    """Print the stored result of a request with an idempotency key.

    Exit code 1 if the request was refused, or if no result is stored.

    Examples:
        redislock outcome alice order-1042
        redislock outcome alice order-1042 --json
    """
    found = client.outcome(user, key)
    if found is None:
        return Output({"status": None}, "", f"no result is stored for the request {key} of {user}")
    balance = f"{found.balance or 0:,}"
    if found:
        return show_result(
            found, f"{key} changed the balance of {user} by {found.amount or 0:+,} to {balance}"
        )
    return show_result(found, f"{key} changed nothing; the balance of {user} was {balance}")


@app.command()
@with_accounts
def delete(client: redislock.Client, user: User) -> Output:
    """Delete an account and its history.

    Open reservations end, and their money does not return. Exit code 1 if the account does not exist.

    Examples:
        redislock delete alice
    """
    result = client.delete(user)
    text = f"deleted {user}" if result else f"{user} has no account"
    return show_result(result, text)


def show_change(
    result: redislock.Result | redislock.BudgetResult, user: str, change: str, **texts: str
) -> Output:
    """Return the output for a change of one account. `texts` replaces the texts of some statuses."""
    balance, more = result.balance, {}
    if isinstance(result, redislock.BudgetResult):  # a reservation can have further budgets
        balance = more["balance"] = result.balances.get(user)
    ok = change if balance is None else f"{change}, balance {balance:,}"
    return show_outcome(result, {**_refusals(user, balance), "ok": ok, **texts}, **more)


def no_account(user: str) -> str:
    """Return that the account does not exist, and how to create it."""
    return f"{user} has no account; create one with: redislock init {shlex.quote(user)} BALANCE"


def _refusals(user: str, balance: int | None) -> dict[str, str]:
    """Return why the account refused a change, by status."""
    return {
        "insufficient": f"{user} has only {balance or 0:,}",
        "missing": no_account(user),
        "overflow": f"the balance of {user} would exceed the largest possible balance",
        "lock_busy": f"the account of {user} is locked by another caller; wait longer with --lock-wait",
        "lock_lost": "the lock expired before the commit; use a longer --lock-lease",
        "conflict": "every attempt conflicted with another writer; allow more with --max-retries",
        "retry_later": "nothing was changed, because the change stream is full; try again",
    }


def _show_move(result: redislock.BudgetResult) -> Output:
    user = result.refused_by or ""
    ok = ", ".join(f"{name} has {balance:,}" for name, balance in result.balances.items())
    return show_outcome(result, {**_refusals(user, result.balances.get(user)), "ok": ok})


def read_change(argument_name: str, text: str, example: str) -> tuple[str, int]:
    """Return the name and the number in a text like alice=-30."""
    found = re.fullmatch(r"(.+)=([+-][0-9]{1,19})", text, re.DOTALL)
    if found is None:
        invalid(argument_name, f"must be like {example}, not {text!r}")
    return found[1], int(found[2])


def _read_changes(texts: Iterable[str]) -> dict[str, int]:
    changes: dict[str, int] = {}
    for each in texts:
        user, change = read_change("USER=CHANGE", each, "alice=-30 or bob=+30")
        if user in changes:
            invalid("USER=CHANGE", f"{user} is named twice")
        changes[user] = change
    return changes


def _history_row(entry: redislock.HistoryEntry) -> tuple[str, ...]:
    time = entry.time.astimezone().isoformat(sep=" ", timespec="milliseconds")
    return f"{entry.amount:+,}", f"{entry.balance:,}", time, entry.strategy, entry.idempotency_key or ""
