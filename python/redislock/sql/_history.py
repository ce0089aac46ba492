"""The history of the accounts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import sqlalchemy as sa

from redislock import _core
from redislock.sql._dialects import NOW_MS
from redislock.sql._schema import history

if TYPE_CHECKING:
    from collections.abc import Sequence

    from redislock._core import HistoryEntry
    from redislock.sql._request import Request
    from redislock.sql._transactions import Transaction

DEFAULT_LIMIT: Final = 100
_LONGEST_BY_DEFAULT: Final = 110
"""A client without a limit lets no history grow beyond this. So a longer one is that of another client."""
_TRIM_INTERVAL: Final = 64
"""A history is trimmed to its limit whenever the version of its account is a multiple of this number."""
_BATCH: Final = 1000
"""Accounts in one DELETE. The databases limit the number of parameters."""

_OF_ACCOUNT: Final = history.c.user_id == sa.bindparam("user")
_ADD: Final = sa.insert(history).values(time_ms=NOW_MS)
_ADD_AND_FIND_OLDEST: Final = _ADD.returning(
    sa.select(sa.func.min(history.c.version)).where(_OF_ACCOUNT).correlate(None).scalar_subquery()
)
_READ: Final = (
    sa.select(history).where(_OF_ACCOUNT).order_by(history.c.version.desc()).limit(sa.bindparam("limit"))
)
_CLEAR: Final = sa.delete(history).where(history.c.user_id.in_(sa.bindparam("users", expanding=True)))
_TRIM: Final = sa.delete(history).where(_OF_ACCOUNT, history.c.version <= sa.bindparam("last_to_delete"))


def add(transaction: Transaction, request: Request, user: str, balance: int, version: int) -> None:
    """Add an entry for an account that the request has changed to this balance and version."""
    if request.history_limit == 0:
        return
    entry = {
        "user_id": user,
        "version": version,
        "amount": request.changes[user],
        "balance": balance,
        "strategy": request.action,
        "idempotency_key": request.key,
    }
    limit = DEFAULT_LIMIT if request.history_limit is None else request.history_limit
    must_trim = version % _TRIM_INTERVAL == 0
    if request.history_limit is None and version > _LONGEST_BY_DEFAULT:  # each entry has its own version
        oldest = transaction.write(_ADD_AND_FIND_OLDEST, entry | {"user": user}).scalar_one() or version
        previous_length = version - oldest
        if previous_length > _LONGEST_BY_DEFAULT:
            limit = previous_length
        must_trim |= previous_length >= _LONGEST_BY_DEFAULT
    else:
        transaction.write(_ADD, entry)
    if must_trim:
        transaction.write(_TRIM, {"user": user, "last_to_delete": version - limit})


def read(transaction: Transaction, user: str, limit: int) -> list[HistoryEntry]:
    """Return the latest entries, newest first."""
    make = _core._make_entry  # noqa: SLF001 - users do not create entries
    return [
        make(row.amount, row.balance, row.time_ms, row.strategy, row.idempotency_key or "", "")
        for row in transaction.read(_READ, {"user": user, "limit": limit})
    ]


def clear(transaction: Transaction, users: Sequence[str]) -> None:
    """Delete all entries of these accounts."""
    for start in range(0, len(users), _BATCH):
        transaction.write(_CLEAR, {"users": users[start : start + _BATCH]})
