"""All requests except withdrawals, deposits and transfers. They are generators, like the strategies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from redislock import _core
from redislock._base.errors import ServerError
from redislock.sql._strategies import Outcome, Request, Rows, as_text, changes_of

if TYPE_CHECKING:
    from collections.abc import Generator

    from redislock._base.errors import Error
    from redislock._core import Health
    from redislock.sql._statements import Step, Steps

    Running = Generator[Step, list[Rows], Any]


# Settings of PostgreSQL, in the order of the statement `HEALTH`, and the warnings if they are off.
_WARNINGS: Final = {
    "fsync": "fsync is off: a power failure can lose or damage all data; use fsync = on",
    "synchronous_commit": "synchronous_commit is off: a crash loses the latest commits; set it to on",
    "full_page_writes": "full_page_writes is off: a crash can leave partly written pages; set it to on",
}


def init(steps: Steps, request: Request) -> Running:
    """Set a balance and clear the history."""
    [[version]], _ = yield steps.init
    return Outcome("ok", request.values["balance"], created=int(version) == 0)


def init_if_missing(steps: Steps, request: Request) -> Running:
    """Create an account, or leave an existing one as it is."""
    while True:
        created, rows = yield steps.init_if_missing
        if rows:  # otherwise, the account existed and was deleted before its balance was read
            return Outcome("ok", int(rows[0][0]), created=bool(created))


def reset(steps: Steps, request: Request) -> Running:
    """Set several balances and clear their histories."""
    yield steps.reset
    return Outcome("ok", None)


def balance(steps: Steps, request: Request) -> Running:
    """Return the balance, or None."""
    [rows] = yield steps.read[0]
    return int(rows[0][0]) if rows else None


def history(steps: Steps, request: Request) -> Running:
    """Return the latest changes, newest first."""
    [rows] = yield steps.history
    return rows


def outcome(steps: Steps, request: Request) -> Running:
    """Return the stored outcome of a request, or None. Set the `changes` of the request."""
    values = request.values
    [rows] = yield steps.read_record
    if not rows:
        return None
    [(operation, amount, status, balance)] = rows
    request.changes = changes_of(as_text(operation), values["user"], int(amount))
    balances = {values["user"]: int(balance)}
    for other in request.changes.keys() - balances:  # of a transfer
        values["other"] = other
        [rows] = yield steps.read_records
        balances |= {as_text(user): int(each) for stored, *_, each, user in rows if stored == operation}
    return Outcome(as_text(status), None, replayed=True, balances=balances)


def delete(steps: Steps, request: Request) -> Running:
    """Delete the account and its history."""
    rows, _ = yield steps.delete
    return Outcome("ok" if rows else "missing", None)


def health(steps: Steps, request: Request) -> Running:
    """Return version, role and settings of the database."""
    [rows] = yield steps.health
    return [as_text(each) for each in rows[0]]


def to_health(dialect: str, found: Any, error: Error | None, elapsed: int) -> Health:
    """Return the result of `Client.health`. `elapsed` is in nanoseconds."""
    make = _core._make_health  # noqa: SLF001
    if error is not None and not isinstance(error, ServerError):
        return make(False, 0, "", "", "", [], str(error), {})
    if found is None:
        return make(True, elapsed, dialect, "", "", [str(error)], "", {})
    version, role, *settings = found
    names = tuple(_WARNINGS) if dialect == "postgresql" else ("journal_mode",)
    details = dict(zip(names, settings, strict=False))
    warnings = [warning for name, warning in _WARNINGS.items() if details.get(name) == "off"]
    if role != "primary":
        warnings.append("this server is a replica: it refuses writes; connect to its primary")
    return make(True, elapsed, dialect, version, role, warnings, "", details)
