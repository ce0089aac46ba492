"""The tables: accounts, their history, and the stored results of requests.

They are defined with SQLAlchemy Core, for PostgreSQL and SQLite, and users can query them with it.
"""

from __future__ import annotations

from typing import Final

from sqlalchemy import (
    DDL,
    BigInteger,
    CheckConstraint,
    Column,
    Index,
    Integer,
    MetaData,
    PrimaryKeyConstraint,
    SmallInteger,
    Table,
    Text,
    event,
)

__all__ = ["VERSION", "accounts", "history", "metadata", "requests"]

VERSION: Final = 6
"""The version of the tables below. Increase it with each change."""

metadata = MetaData()

accounts = Table(
    "redislock_accounts",
    metadata,
    Column("user_id", Text, primary_key=True),
    Column("balance", BigInteger, nullable=False),
    Column("version", BigInteger, nullable=False, server_default="0"),
)
"""One row per account. `version` counts the changes of its balance."""

# Leaves free space for new row versions, so that updates do not have to change the index.
_FILLFACTOR: Final = DDL("ALTER TABLE %(fullname)s SET (fillfactor = 50)")  # type: ignore[no-untyped-call]
event.listen(accounts, "after_create", _FILLFACTOR.execute_if(dialect="postgresql"))

history = Table(
    "redislock_history",
    metadata,
    Column("user_id", Text, nullable=False),
    Column("version", BigInteger, nullable=False),
    Column("amount", BigInteger, nullable=False),
    Column("balance", BigInteger, nullable=False),
    Column("time_ms", BigInteger, nullable=False),
    Column("strategy", Text, nullable=False),
    Column("idempotency_key", Text),
    PrimaryKeyConstraint("user_id", "version"),
)
"""One row per change. `amount` is negative for a withdrawal; `balance` and `version` are the new values."""

requests = Table(
    "redislock_requests",
    metadata,
    Column("user_id", Text, nullable=False),
    Column("idempotency_key", Text, nullable=False),
    Column("operation", Text, nullable=False),
    Column("amount", BigInteger, nullable=False),
    Column("status", Text, nullable=False),
    Column("balance", BigInteger, nullable=False),
    Column("expires_ms", BigInteger, nullable=False),
    PrimaryKeyConstraint("user_id", "idempotency_key"),
    Index("redislock_requests_expires_ms", "expires_ms"),
)
"""The stored results of requests with an idempotency key."""

schema = Table(
    "redislock_schema",
    metadata,
    Column("version", Integer, nullable=False),
    Column("singleton", SmallInteger, primary_key=True, server_default="1"),
    CheckConstraint("singleton = 1", name="redislock_schema_one_row"),
)
