"""Checks and creates the tables."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import sqlalchemy as sa

from redislock._base.errors import SchemaError
from redislock.sql._request import Outcome
from redislock.sql._schema import VERSION, metadata, schema

if TYPE_CHECKING:
    from redislock.sql._transactions import Transaction

_ADVISORY_LOCK: Final = int.from_bytes(b"relock", "big")


def missing_tables() -> SchemaError:
    """Return the error for a database without the tables of redislock."""
    return SchemaError("this database has no tables of redislock; create them with client.migrate()")


def has_tables(transaction: Transaction) -> bool:
    """Return whether the tables of redislock exist.

    Raises:
        SchemaError: they have another version, or another program has created a table with the same name.
    """
    inspector = sa.inspect(transaction.connection)
    has_table = partial(inspector.has_table, schema=transaction.connection.schema_for_object(schema))
    if has_table(schema.name):
        version = transaction.read(sa.select(schema.c.version)).scalar()
        if version != VERSION:
            raise SchemaError(
                f"the tables in this database are of schema version {version}, and this redislock knows "
                f"version {VERSION}; use the version that created them, or another database"
            )
        return True
    for name in filter(has_table, sorted(metadata.tables)):
        raise SchemaError(
            f"this database has a table {name!r} that redislock did not make; name another database or schema"
        )
    return False


def migrate(transaction: Transaction) -> Outcome:
    """Create the tables if they are missing, one caller at a time."""
    transaction.prepare_to_write()  # locks SQLite's file
    if transaction.dialect == "postgresql":
        transaction.read(sa.select(sa.func.pg_advisory_xact_lock(_ADVISORY_LOCK)))
    if not has_tables(transaction):
        metadata.create_all(transaction.connection, checkfirst=False)
        transaction.write(sa.insert(schema), {"version": VERSION, "singleton": 1})
    return Outcome("ok")
