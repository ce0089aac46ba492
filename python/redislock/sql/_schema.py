"""The tables: accounts, their history, and request records.

They are defined with SQLAlchemy Core, for PostgreSQL and SQLite, and users can query them with it. For speed,
the strategies do not use SQLAlchemy: their statements are plain text in `_statements`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from sqlalchemy import (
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
)
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.schema import CreateIndex, CreateTable

from redislock._base.errors import SchemaError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from sqlalchemy.engine import Dialect

__all__ = [
    "VERSION",
    "accounts",
    "check_version",
    "history",
    "make_statements",
    "metadata",
    "requests",
]

VERSION: Final = 6
"""The version of the tables below. Increase it with each change."""

metadata = MetaData()

accounts = Table(
    "redislock_accounts",
    metadata,
    Column("user_id", Text, primary_key=True),
    Column("balance", BigInteger, nullable=False),
    Column("version", BigInteger, nullable=False, server_default="0"),
    # Leaves free space for new row versions, so that updates do not have to change the index.
    postgresql_with={"fillfactor": "50"},
)
"""One row per account. `version` counts the changes of its balance."""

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
"""The outcomes of requests with an idempotency key."""

schema = Table(
    "redislock_schema",
    metadata,
    Column("version", Integer, nullable=False),
    Column("singleton", SmallInteger, primary_key=True, server_default="1"),
    CheckConstraint("singleton = 1", name="redislock_schema_one_row"),
)

_DIALECTS: Final[dict[str, Callable[[], Dialect]]] = {
    "postgresql": postgresql.dialect,
    "sqlite": sqlite.dialect,
}


def make_statements(dialect: str) -> list[str]:
    """Return the statements that create missing tables, to be run in one transaction."""
    target = _DIALECTS[dialect]()
    statements: list[str] = []
    for table in metadata.sorted_tables:
        statements.append(str(CreateTable(table, if_not_exists=True).compile(dialect=target)))
        statements.extend(
            str(CreateIndex(index, if_not_exists=True).compile(dialect=target)) for index in table.indexes
        )
    statements.append(
        f"INSERT INTO redislock_schema (version, singleton) VALUES ({VERSION}, 1) ON CONFLICT DO NOTHING"
    )
    return statements


def check_version(versions: Sequence[int] | None, tables: Sequence[str] = ()) -> bool:
    """Return whether the tables of redislock exist.

    Args:
        versions: the rows of `redislock_schema`, or None if there is no such table.
        tables: the names of tables that exist.

    Raises:
        SchemaError: they have another version, or another program created a table with the same name.
    """
    if versions:
        if versions[0] != VERSION:
            raise SchemaError(
                f"the tables in this database are of schema version {versions[0]}, and this redislock knows "
                f"version {VERSION}; use the version that created them, or another database"
            )
        return True
    ours = sorted(set(tables) & set(metadata.tables))
    if ours:
        raise SchemaError(
            f"this database has a table {ours[0]!r} that redislock did not make; "
            "name another database or schema"
        )
    return False
