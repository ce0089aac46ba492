"""The commands that read or change accounts."""

import functools
import shlex
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, cast

import typer

import redislock
from redislock._base.limits import MAX_AMOUNT, MAX_BALANCE, MAX_HISTORY
from redislock._base.strategies import ON_REDIS, Strategy
from redislock._base.text import brief_duration, show_duration
from redislock._tools.cli._common import (
    BalanceKey,
    LockWait,
    MaxRetries,
    Output,
    StockKey,
    argument,
    choice,
    duration,
    flag,
    integer,
    invalid,
    number,
    open_client,
    option,
    print_table,
    with_client,
)
from redislock._tools.cli._group import OK, REFUSED, AmountCommand, print_text
from redislock._tools.relay.stream import Stream

# Seconds. The application may repeat the request of a command, and its own `idempotency_ttl` is unknown.
_KEEP_RESULTS: Final = 400 * 86_400
_LAST_MEMBER: Final = "; if a tuple has paid, name its last member"

User = Annotated[str, argument("USER", "Owner of the account.")]
Amount = Annotated[
    int, argument("AMOUNT", "Positive integer in the smallest unit, e.g. cents.", integer(1, MAX_AMOUNT))
]
IdempotencyKey = Annotated[
    str | None,
    option(
        "KEY",
        "Apply the request only once, even if it is sent again with this key. The key lasts 400 days, unless "
        "the URL has idempotency_ttl.",
    ),
]
RefundKey = Annotated[
    str, option("KEY", "Name of this refund, e.g. the id of the return. Each key refunds only once.")
]
Floor = Annotated[
    int | None,
    number("Lowest balance that may remain, e.g. -500 for a credit of 500. Default: 0.", -MAX_AMOUNT, 0),
]
StrategyName = Annotated[
    str,
    option(
        "NAME",
        "lua (one Lua script), lock (under a lock), watch (WATCH and EXEC), or naive (loses updates under "
        "contention).",
        choice(*ON_REDIS),
        names=("--strategy", "-s"),
    ),
]
IfMissing = Annotated[bool, flag("If it already exists, change nothing, and succeed.", "--if-missing")]
Force = Annotated[bool, flag("If it already exists, overwrite it.", "--force")]
Memo = Annotated[str | None, option("TEXT", "A note for the history, at most 256 bytes.")]
Name = Annotated[
    str, argument("NAME", "Owner of the account (of a tuple, the last), or with --stock, name of the item.")
]
RequestId = Annotated[
    str, argument("REQUEST_ID", "Idempotency key of the request, or id of the reservation or order.")
]
IsStock = Annotated[bool, flag("NAME is a stock, not an account.", "--stock")]

type _Tuples = Mapping[Any, tuple[Any, ...]]
"""The tuples of a request, each under its last member."""

app = typer.Typer()


def _open_account_client(
    url: str | None, prefix: str | None, timeout: float, *, keeps_results: bool = False, **options: Any
) -> redislock.Client:
    """Return a client for changes beside an application, whose options may be missing from the URL.

    It writes to the change stream if the URL says so, or if the stream is used. It leaves the trimming of
    histories to the application, unless the URL has a limit. With `keeps_results`, its stored results last
    400 days, unless the URL has another time. A refusal still lasts a day, so that a job can try again.
    """
    with open_client(url, prefix, timeout, **options) as client:
        in_url = client._options  # noqa: SLF001
        change_stream = in_url.change_stream or _is_used(Stream(client))
    if not in_url.has_option("history_limit"):
        options["history_limit"] = MAX_HISTORY
    if not keeps_results or in_url.has_option("idempotency_ttl"):
        return open_client(url, prefix, timeout, change_stream=change_stream, **options)
    client = open_client(
        url, prefix, timeout, change_stream=change_stream, idempotency_ttl=_KEEP_RESULTS, **options
    )
    client._accounts.keep_refusals_briefly()  # noqa: SLF001
    return client


def _is_used(stream: Stream) -> bool:
    try:
        return stream.is_used()
    except redislock.Error:
        if stream.is_on_cluster:
            raise  # the change could succeed on another master, and create a part that no relay copies
        # Assume so, so that no change bypasses it. The command checks its arguments, and then its own request
        # fails.
        return True


def reading_accounts(command: Callable[..., Output]) -> Callable[..., None]:
    """Do the same as `with_client` for a command that reads accounts or stock."""
    return with_client(command, balance_key=BalanceKey, stock_key=StockKey)


def with_accounts(command: Callable[..., Output]) -> Callable[..., None]:
    """Do the same as `with_client` for a command that changes accounts or stock."""
    return with_client(command, _open_account_client, balance_key=BalanceKey, stock_key=StockKey)


def keeping_results(command: Callable[..., Output]) -> Callable[..., None]:
    """Do the same as `with_accounts` for a command that stores the result of a new request.

    Not for `refund`: it would extend the application's own result, and with it the time for refunds.
    """
    make_client = functools.partial(_open_account_client, keeps_results=True)
    return with_client(command, make_client, balance_key=BalanceKey, stock_key=StockKey)


@app.command(cls=AmountCommand)
@with_accounts
def init(
    client: redislock.Client,
    user: User,
    initial: Annotated[
        int, argument("BALANCE", "Integer, may be negative.", integer(-MAX_BALANCE, MAX_BALANCE))
    ],
    if_missing: IfMissing = False,
    force: Force = False,
) -> Output:
    """Create an account. An existing account is refused.

    --force overwrites its balance and clears its history. Open reservations end, and their money does not
    return.

    Examples:
        redislock init alice 100 --if-missing
        redislock init alice 100 --force
        redislock init 123 5000 --if-missing --url redis://localhost:6380 --json
    """
    check_force(force=force, if_missing=if_missing)
    result = client.init(user, initial) if force else client.create(user, initial)
    if force or result.created:
        return show_result(result, f"{user} has {result.balance:,}")
    advice = (
        "To correct the balance, use `redislock deposit` or `redislock withdraw` with --memo. "
        "--force overwrites it, and deletes the account's history"
    )
    return show_existing(result, f"{user} already has {result.balance:,}", advice, if_missing=if_missing)


@app.command()
@reading_accounts
def balance(client: redislock.Client, user: User) -> Output:
    """Print a balance, and below it the open reservations. Reserved money is not part of the balance.

    Exit code 1 if the account does not exist.

    Examples:
        redislock balance alice
        redislock balance alice --json
        redislock balance 42 --balance-key 'balance:{user}'
    """
    reservations = client.reservations(user)
    found = reservations.balance

    def print_balance() -> None:
        print_text(str(found))
        if reservations.open:
            rows = (
                (f"{reservation.amount:,}", brief_duration(reservation.expires_in), reservation.request_id)
                for reservation in reservations.open
            )
            print_table(("reserved", "expires in"), ("request id",), rows)

    data = {
        "user": user,
        "balance": found,
        "reserved": reservations.reserved,
        "reservations": [reservation._asdict() for reservation in reservations.open],
    }
    return Output(data, print_balance, _no_account(client, user) if found is None else "")


@app.command(cls=AmountCommand)
@keeping_results
def deposit(
    client: redislock.Client,
    user: User,
    amount: Amount,
    idempotency_key: IdempotencyKey = None,
    memo: Memo = None,
) -> Output:
    """Add to a balance.

    Examples:
        redislock deposit alice 50
        redislock deposit alice 50 --idempotency-key invoice-17
    """
    result = client.deposit(user, amount, idempotency_key=idempotency_key, memo=memo)
    deposited = f"deposited {amount:,} to {user}, balance {result.balance or 0:,}"
    return show_change(result, user, ok=deposited, missing=_no_account(client, user))


@app.command(cls=AmountCommand)
@keeping_results
def withdraw(
    client: redislock.Client,
    user: User,
    amount: Amount,
    *,
    strategy: StrategyName = "lua",
    idempotency_key: IdempotencyKey = None,
    memo: Memo = None,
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
        strategy=cast(Strategy, strategy),
        idempotency_key=idempotency_key,
        memo=memo,
        floor=floor,
        max_retries=max_retries,
        wait=lock_wait,
        lease=lock_lease,
    )
    withdrew = f"withdrew {amount:,} from {user}, balance {result.balance or 0:,}"
    return show_change(result, user, ok=withdrew, missing=_no_account(client, user))


@app.command()
@reading_accounts
def history(
    client: redislock.Client,
    user: User,
    limit: Annotated[int, number("Maximum number of entries.", 1, MAX_HISTORY, names=("--limit", "-n"))] = 20,
) -> Output:
    """List the changes of a balance, newest first.

    Examples:
        redislock history alice
        redislock history alice --limit 5 --json
    """
    entries = client.history(user, limit)
    missing = not entries and client.balance(user) is None

    def print_entries() -> None:
        headings = ("change", "balance"), ("time", "action", "idempotency key", "memo")
        print_table(*headings, map(_history_row, entries))

    text = print_entries if entries else f"{user} has no deposits or withdrawals yet"
    return Output([entry.as_dict() for entry in entries], text, _no_account(client, user) if missing else "")


@app.command(cls=AmountCommand)
@with_accounts
def refund(
    client: redislock.Client,
    name: Name,
    request_id: RequestId,
    amount: Annotated[
        int | None,
        argument(
            "AMOUNT",
            "What NAME, or its tuple, gets or pays back. Default: the rest of the whole request.",
            integer(1, MAX_AMOUNT),
        ),
    ] = None,
    *,
    idempotency_key: RefundKey,
    stock: IsStock = False,
    memo: Memo = None,
) -> Output:
    """Give back what a request has charged, or reverse a deposit or a transfer.

    One request can have charged several accounts and stocks; NAME is one of them. None gets more than it has
    paid. If the outcome of the command is unknown, repeat it with the same arguments: it never refunds twice.

    Exit code 1 if nothing or less than AMOUNT is left, if a receiver cannot pay back, if no such request is
    stored, or if an account or a stock no longer exists.

    Pass the application's --prefix, --balance-key and --stock-key, unless the URL has them. If the request is
    stored for NAME, but not found for another of its accounts or stocks, the command refunds nothing, and
    exits with 1.

    Examples:
        redislock refund alice order-1042 2 --idempotency-key return-1
        redislock refund alice order-1042 --idempotency-key return-2
        redislock refund tee web-1043 --stock --idempotency-key return-3
    """
    budget = client.stock(name) if stock else name
    try:
        found = client.outcome(budget, request_id)
    except redislock.ConfigurationError as error:  # other key patterns than the application's
        return Output({"status": "missing"}, "", str(error))
    tuples = _find_tuples(client, budget, request_id)
    part = amount if amount is None or _has_receiver(found) else {budget: amount}
    result = client.refund(budget, request_id, part, idempotency_key=idempotency_key, memo=memo)
    back = [
        f"{account} {'got' if n > 0 else 'paid'} {abs(n):,} back"
        for account, n in result.amounts.items()
        if n
    ]
    refunded = ", ".join(back) or "nothing was given back"
    lost = ", ".join(f"{_name_gone(name, tuples)} to get {n:,}" for name, n in result.shortfalls.items())
    if result.state:
        state = f"is {result.state}"
    elif found is not None and found.state is None:
        state = "was refused, and has changed nothing"
    else:
        hint = "" if stock else _LAST_MEMBER
        state = f"is unknown or too old: its result lasts only for idempotency_ttl{hint}"
    too_little = f"less is left of what {_name(result.refused_by, tuples)} has paid or received"
    if result.state == "refunded":
        too_little = f"{request_id} was refunded completely before"
    elif result.balances:
        too_little = f"{result.refused_by} has too little to pay back"
    return show_change(
        result,
        str(budget),
        ok=refunded,
        partial=f"{refunded}; {lost}",
        insufficient=too_little,
        overflow=f"a balance would exceed {MAX_BALANCE:,}",  # the result does not say which
        missing=_name_gone(result.refused_by, tuples)
        if result.refused_by
        else f"{request_id} of {budget} {state}",
    )


def _find_tuples(client: redislock.Client, budget: Any, request_id: str) -> _Tuples:
    """Return the tuples of a stored request. A result has the sum of each under its last member's name."""
    operation, _ = client._accounts.outcome(budget, request_id, None)  # noqa: SLF001 - a result lacks them
    stored = client._run(operation).stored_budgets or ()  # noqa: SLF001
    budgets = [
        tuple(redislock.BudgetName(name, kind) if kind else name for name, kind in members)
        for members in stored
    ]
    return {members[-1]: members for members in budgets if len(members) > 1}


def _name(budget: object, tuples: _Tuples) -> str:
    return f"the tuple ({', '.join(map(str, tuples[budget]))})" if budget in tuples else str(budget)


def _name_gone(budget: object, tuples: _Tuples) -> str:
    """Say that a budget no longer exists. Of a tuple, a result does not tell which member."""
    return f"{'a member of ' if budget in tuples else ''}{_name(budget, tuples)} no longer exists"


def _has_receiver(found: redislock.Result | None) -> bool:
    """Return whether a request has added to an account. Then its refund changes all its accounts."""
    return found is not None and any(found.amounts[budget] > paid for budget, paid in found.paid.items())


@app.command()
@reading_accounts
def outcome(client: redislock.Client, name: Name, request_id: RequestId, stock: IsStock = False) -> Output:
    """Print the present state of a withdrawal, a deposit, a move, a reservation or an order.

    Exit code 1 if the request was refused, cancelled or completely refunded, if it is a reservation that has
    expired, or if no result is stored.

    Examples:
        redislock outcome alice order-1042
        redislock outcome tee web-1043 --stock --json
    """
    budget = client.stock(name) if stock else name
    found = client.outcome(budget, request_id)
    if found is None:
        error = f"no result is stored for the request {request_id} of {budget}{'' if stock else _LAST_MEMBER}"
        return Output({"status": None}, "", error)
    tuples = _find_tuples(client, budget, request_id)
    return show_result(found, f"{request_id} {_describe_outcome(found, budget, tuples)}")


def _describe_outcome(found: redislock.Result, budget: object, tuples: _Tuples) -> str:
    name, balance = _name(budget, tuples), f"{found.balance or 0:,}"
    amount, paid, refunded = (
        sum(numbers.get(member, 0) for member in tuples.get(budget, [budget]))
        for numbers in (found.amounts, found.paid, found.refunded)
    )
    if found.state is None:
        return f"changed nothing; the balance of {name} was {balance}"
    if found.state == "reserved":
        return f"has reserved {amount:,} of {name} for another {brief_duration(found.expires_in)}"
    if found.state in ("cancelled", "expired"):
        return f"is {found.state}"
    # `amount` is positive for a deposit, but also for a confirmed reservation. Only the latter has paid.
    difference = -paid if paid else amount
    change = f"changed the balance of {name} by {difference:+,} to {balance}"
    return f"{change}; {refunded:,} refunded" if refunded else change


def show_result(result: redislock.Result, text: str) -> Output:
    """Return the output for a result. The exit code is 1 if the request was refused."""
    return Output(result.as_dict(), f"{result.status}: {text}", code=OK if result else REFUSED)


def check_force(*, force: bool, if_missing: bool) -> None:
    """End the command if it should both overwrite and keep what exists."""
    if force and if_missing:
        invalid("--force", "overwrites what --if-missing keeps; pass only one of them")


def show_existing(result: redislock.Result, text: str, advice: str, *, if_missing: bool) -> Output:
    """Return the output for an account or stock that already existed: a refusal, unless `if_missing`."""
    if if_missing:
        return show_result(result, text)
    refusal = result.as_dict() | {"status": "exists"}
    return Output(refusal, text, error=f"{text}; nothing was changed. {advice}")


def show_change(result: redislock.Result, name: str, **texts: str) -> Output:
    """Return the output for a change of the account or stock `name`, with its attempts and duration.

    `texts` contains the texts for the statuses ``ok`` and ``missing``, and can replace the others.
    """
    refusals = {
        "insufficient": f"{name} has only {result.balance or 0:,}",
        "refunded": "the request was charged earlier, and then refunded",
        "overflow": f"the balance of {result.refused_by or name} would exceed {MAX_BALANCE:,}",
        "lock_busy": f"the account of {name} is locked by another caller; wait longer with --lock-wait",
        "lock_lost": "the lock expired before the commit; use a longer --lock-lease",
        "conflict": "every attempt conflicted with another writer; allow more with --max-retries",
        "retry_later": "nothing was changed, because the change stream is full; try again",
    }
    text = (refusals | texts)[str(result.status)]
    cost = f"{result.attempts} attempt{'s' * (result.attempts != 1)}, {show_duration(result.elapsed)}"
    if result.replayed:
        cost = "stored result of an earlier request"
    return show_result(result, f"{text} ({cost})")


def advise_on_key(key: str, pattern_option: str, create: str) -> str:
    """Return what to do about a key that does not exist. The data may be in another key."""
    return (
        f"there is no key {key}. If your keys have other names, pass {pattern_option}. "
        f"To create this key, run with the same options: redislock {create}"
    )


def _no_account(client: redislock.Client, user: str) -> str:
    advice = advise_on_key(client.keys(user)["balance"], "--balance-key", f"init {shlex.quote(user)} BALANCE")
    return f"{user} has no account; {advice}"


def _history_row(entry: redislock.HistoryEntry) -> tuple[str, ...]:
    time = entry.time.astimezone().isoformat(sep=" ", timespec="milliseconds")
    texts = time, entry.action, entry.idempotency_key or "", entry.memo or ""
    return f"{entry.amount:+,}", f"{entry.balance:,}", *texts
