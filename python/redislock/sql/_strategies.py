"""The strategies. They are generators that yield a step, get the resulting rows, and return the outcome.

They do no I/O, so the same code works with threads, greenlets and asyncio, and with PostgreSQL and SQLite. If
the database refuses a step, the exception is thrown into the generator. `_operation` handles exceptions that
a strategy does not catch.

`steps.read[request.keyed]` is the variant of a step with or without an idempotency key (see `Steps`).
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from redislock import _core
from redislock._base.errors import IdempotencyMismatchError
from redislock._base.limits import MAX_BALANCE
from redislock.sql._faults import DisconnectedError, DuplicateError, RefusedError, RetryableError
from redislock.sql._statements import TRIM_INTERVAL, Step, Steps
from redislock.sql._waits import Pause

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping, Sequence


# The same range as for the Redis strategies, in seconds.
_MIN_PAUSE: Final = _core.default_settings()["least_conflict_pause"]
_MAX_PAUSE: Final = _core.default_settings()["most_conflict_pause"]


@dataclasses.dataclass(slots=True)
class Request:
    """The arguments of a strategy, and counters of its cost so far."""

    values: dict[str, Any]
    """The parameters of the statements, by name."""
    keyed: bool = False
    """Whether the request has an idempotency key."""
    retries: int = 0
    accounts: tuple[str | int, ...] = ()
    """The accounts as the caller has named them."""
    changes: dict[str, int] = dataclasses.field(default_factory=dict)
    """How the balances change if the request succeeds."""
    attempts: int = 0
    """Includes the attempts before a lost connection, after which the strategy starts again."""
    round_trips: int = 0
    statements: int = 0
    transactions: int = 0
    """Includes steps that are a transaction by themselves."""


class Outcome(NamedTuple):
    """What a call returns; `to_result` makes a `Result` of it."""

    status: str
    balance: int | None
    replayed: bool = False
    created: bool = False
    balances: Mapping[str, int] | None = None
    """Of a transfer: those of its accounts that exist."""


Rows = list[tuple[Any, ...]]

if TYPE_CHECKING:
    Running = Generator[Step | Pause, list[Rows], Outcome]
    Strategy = Callable[[Steps, Request], Running]


def changes_of(operation: str, user: str, amount: int) -> dict[str, int]:
    """Return how a request changes the balances. `operation` is the column of its record."""
    kind, _, names = operation.partition(" ")
    if kind == "transfer":
        source, target = json.loads(names)
        return {source: -amount, target: amount}
    return {user: amount if kind == "deposit" else -amount}


def withdraw_atomic(steps: Steps, request: Request) -> Running:
    """Subtract in one statement, if the balance suffices."""
    return (yield from _change_atomically(steps, request, steps.take, "insufficient"))


def deposit(steps: Steps, request: Request) -> Running:
    """Add in one statement, unless the balance would overflow."""
    return (yield from _change_atomically(steps, request, steps.add, "overflow"))


def _change_atomically(steps: Steps, request: Request, change: Sequence[Step], status: str) -> Running:
    while True:
        request.attempts += 1
        try:
            [rows] = yield change[request.keyed]
        except DuplicateError:
            outcome = yield from _replay_or_delete(steps, request)
            if outcome is not None:
                return outcome
            continue
        if rows:
            return (yield from _finish(steps, request, rows))
        rows, *records = yield steps.read[request.keyed]
        outcome = _recorded(request, records) or _status_error(request, rows, status)
        if outcome is None:
            continue  # the balance has changed in the meantime and is sufficient now
        outcome = yield from _record(steps, request, outcome)
        if outcome is not None:
            return outcome


def withdraw_for_update(steps: Steps, request: Request) -> Running:
    """Lock the row in a transaction, check the balance in Python, and write."""
    return (yield from _withdraw_in_transaction(steps, request, steps.lock))


def withdraw_serializable(steps: Steps, request: Request) -> Running:
    """Read in a SERIALIZABLE transaction, check the balance in Python, and write."""
    return (yield from _withdraw_in_transaction(steps, request, steps.begin_serializable))


def _withdraw_in_transaction(steps: Steps, request: Request, begin: Sequence[Step]) -> Running:
    values = request.values
    last_attempt = request.attempts + 1 + request.retries
    while True:
        request.attempts += 1
        try:
            _, rows, *records = yield begin[request.keyed]
            outcome = _recorded(request, records) or _status_error(request, rows, "insufficient")
            if outcome is None:
                values["read"] = int(rows[0][0])
                values["balance"] = values["read"] - values["amount"]
                rows, _ = yield steps.commit_write[request.keyed]
                return (yield from _finish(steps, request, rows))
            if not request.keyed or outcome.replayed or outcome.status == "missing":
                yield steps.rollback
                return outcome
            values["status"], values["balance"] = outcome.status, outcome.balance
            yield steps.commit_record
        except DuplicateError:
            # With FOR UPDATE, this is an expired record. With SERIALIZABLE, another request with the same
            # key may also have committed first.
            recorded = yield from _replay_or_delete(steps, request)
            if recorded is not None:
                return recorded
        except RetryableError:
            if request.attempts >= last_attempt:
                return Outcome("conflict", None)
            yield pause(request.attempts)
        else:
            return outcome


def withdraw_version(steps: Steps, request: Request) -> Running:
    """Read balance and version, check the balance in Python, and write if the version is still the same."""
    values = request.values
    last_attempt = request.attempts + 1 + request.retries
    while True:
        request.attempts += 1
        rows, *records = yield steps.read_version[request.keyed]
        outcome = _recorded(request, records) or _status_error(request, rows, "insufficient")
        if outcome is not None:
            outcome = yield from _record(steps, request, outcome)
            if outcome is not None:
                return outcome
            continue
        values["read"], values["seen"] = int(rows[0][0]), int(rows[0][1])
        values["balance"] = values["read"] - values["amount"]
        try:
            [rows] = yield steps.swap[request.keyed]
        except DuplicateError:
            outcome = yield from _replay_or_delete(steps, request)
            if outcome is not None:
                return outcome
            continue
        if rows:
            return (yield from _finish(steps, request, rows))
        if request.attempts >= last_attempt:
            return Outcome("conflict", None)
        yield pause(request.attempts)


def withdraw_naive(steps: Steps, request: Request) -> Running:
    """Read, subtract in Python, and write. This overwrites changes that other callers made in between."""
    return (yield from _change_naively(steps, request, -request.values["amount"], "insufficient"))


def deposit_naive(steps: Steps, request: Request) -> Running:
    """Read, add in Python, and write. This overwrites changes that other callers made in between."""
    return (yield from _change_naively(steps, request, request.values["amount"], "overflow"))


def _change_naively(steps: Steps, request: Request, change: int, status: str) -> Running:
    values = request.values
    request.attempts += 1
    [rows] = yield steps.read[0]
    outcome = _status_error(request, rows, status)
    if outcome is not None:
        return outcome
    values["read"] = int(rows[0][0])
    values["balance"] = values["read"] + change
    [rows] = yield steps.overwrite
    return (yield from _finish(steps, request, rows))


def _finish(steps: Steps, request: Request, rows: Rows) -> Running:
    """Return the outcome of a change. Delete old data at intervals."""
    if not rows:
        return Outcome("missing", None)  # the account was deleted after it was read
    if int(rows[0][1]) % TRIM_INTERVAL == 0:
        yield from delete_old_data(steps, request)
    return Outcome("ok", int(rows[0][0]))


def delete_old_data(steps: Steps, request: Request) -> Generator[Step, list[Rows], None]:
    """Trim the history of the account `user`, and delete expired records. Errors are ignored."""
    with contextlib.suppress(RefusedError, DisconnectedError):
        if steps.logs:
            yield steps.trim
        if request.keyed:
            yield steps.delete_expired


def _status_error(request: Request, rows: Rows, status: str) -> Outcome | None:
    """Return the outcome if the change is impossible, or None if it is possible."""
    if not rows:
        return Outcome("missing", None)
    balance, values = int(rows[0][0]), request.values
    if status == "insufficient":
        possible = balance >= values["needed"]
    else:
        possible = balance <= MAX_BALANCE - values["amount"]
    return None if possible else Outcome(status, balance)


def _recorded(request: Request, records: Sequence[Rows]) -> Outcome | None:
    """Return the recorded outcome of an earlier request with the same key, or None."""
    if not records or not records[0]:
        return None
    operation, amount, status, balance = records[0][0]
    check_record(request, operation, amount)
    return Outcome(as_text(status), int(balance), replayed=True)


def check_record(request: Request, operation: str | bytes, amount: int | bytes) -> None:
    """Raise IdempotencyMismatchError if the record with these values belongs to another request."""
    if (as_text(operation), int(amount)) != (request.values["operation"], request.values["amount"]):
        raise IdempotencyMismatchError(
            f"idempotency_key '{request.values['key']}' was used for another operation or amount on this "
            "account; nothing was changed; use a new key"
        )


def _record(
    steps: Steps, request: Request, outcome: Outcome
) -> Generator[Step | Pause, list[Rows], Outcome | None]:
    """Store the outcome of a refused request, so that a repetition gets the same outcome.

    Returns None if there was an expired record with the same key. It has been deleted; the caller has to
    start again.
    """
    if not request.keyed or outcome.replayed or outcome.status == "missing":
        return outcome
    request.values["status"], request.values["balance"] = outcome.status, outcome.balance
    try:
        yield steps.insert_record
    except DuplicateError:
        return (yield from _replay_or_delete(steps, request))
    return outcome


def _replay_or_delete(steps: Steps, request: Request) -> Generator[Step | Pause, list[Rows], Outcome | None]:
    """Return the recorded outcome for this key. If the record has expired, delete it and return None."""
    [rows] = yield steps.read_record
    outcome = _recorded(request, [rows])
    if outcome is None:
        yield steps.delete_record
    return outcome


def pause(attempts: int) -> Pause:
    """Return a random pause before the next attempt. It grows with the number of attempts."""
    longest = min(_MAX_PAUSE, _MIN_PAUSE * 2 ** min(attempts, 10))  # 10: avoids an overflow
    return Pause(random.uniform(longest / 4, longest))  # noqa: S311 - jitter, not a secret


def as_text(value: str | bytes) -> str:
    """Return the value as a str. PostgreSQL returns text as bytes."""
    return value.decode() if isinstance(value, bytes) else value


STRATEGIES: Final[dict[str, Strategy]] = {
    "for_update": withdraw_for_update,
    "version": withdraw_version,
    "atomic": withdraw_atomic,
    "serializable": withdraw_serializable,
    "naive": withdraw_naive,
}
