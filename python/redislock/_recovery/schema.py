"""The tables of the relay, for PostgreSQL and SQLite. Times are milliseconds since 1970."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from sqlalchemy import (
    DDL,
    BigInteger,
    Column,
    Index,
    LargeBinary,
    MetaData,
    PrimaryKeyConstraint,
    Table,
    Text,
    event,
    inspect,
    select,
)

from redislock._recovery.entries import FORMAT, check_format
from redislock._recovery.errors import FormatError

if TYPE_CHECKING:
    from sqlalchemy import Connection

metadata = MetaData()
_Ascii = Text().with_variant(Text(collation="C"), "postgresql")  # is compared byte by byte


class State(NamedTuple):
    """What the database knows about a stream with recovery."""

    stream: str
    prefix: str
    address: str
    """Of the Redis server."""
    layout: str
    """Patterns that match all keys that can be restored."""
    token: str
    """Of the current epoch."""
    position: str
    """Of the last entry that was copied, or the start of the epoch."""
    digest: str
    """Of this entry. Empty at the start of an epoch."""
    complete: str
    """The position at which the first copy or the last `reconcile --trust` has ended. Empty until then."""
    stale: str = ""
    """Why the copy lacks changes, so that no relay may restore it. Empty unless this is known."""
    format: str = FORMAT


relay_state = Table(
    "redislock_relay_state",
    metadata,
    *(Column(name, Text, nullable=False, primary_key=name == "stream") for name in State._fields),
)
"""One row for each stream with recovery."""

relay_epochs = Table(
    "redislock_relay_epochs",
    metadata,
    Column("stream", Text, nullable=False),
    Column("token", Text, primary_key=True),
    Column("position", Text, nullable=False),
)
"""Where each earlier epoch has ended."""

redis_keys = Table(
    "redislock_redis_keys",
    metadata,
    Column("stream", _Ascii, nullable=False),
    Column("id", LargeBinary, primary_key=True),
    Column("name", LargeBinary, nullable=False),
    Column("value", LargeBinary),
    Column("expires", BigInteger),
    Column("keep", BigInteger, nullable=False),
    Column("position", _Ascii, nullable=False),
    Index("redislock_redis_keys_position", "stream", "position", "id"),
    Index("redislock_redis_keys_keep", "stream", "keep"),
)
"""The last image of each key. `id` is the SHA-256 of stream and name, so that every name fits the index.

A sorted set or a deleted key has no value. `keep` is the latest expiry that the key has ever had: until then,
a snapshot of Redis can contain the key. `position` is the end of the last batch that has written the key.
"""

redis_members = Table(
    "redislock_redis_members",
    metadata,
    Column("stream", Text, nullable=False),
    Column("key_id", LargeBinary, primary_key=True),
    Column("id", LargeBinary, primary_key=True),
    Column("member", LargeBinary, nullable=False),
    Column("score", Text, nullable=False),
)
"""The members of sorted sets. `id` is the SHA-256 of the member."""


def _table_of_changes(name: str, *more: Column[str]) -> Table:
    return Table(
        name,
        metadata,
        Column("stream", _Ascii),
        Column("entry_id", _Ascii),
        Column("digest", _Ascii),
        Column("n", BigInteger),
        Column("at", BigInteger),
        Column("kind", Text),
        Column("account", Text),
        Column("amount", BigInteger),
        Column("balance", BigInteger),
        Column("expires_at", BigInteger),
        Column("action", Text),
        Column("request", Text),
        Column("memo", Text),
        Column("buyer", Text),
        *more,
        PrimaryKeyConstraint("stream", "entry_id", "digest", "n"),
    )


account_changes = _table_of_changes("redislock_account_changes")
"""For people: one row for the `n`th account of each entry. Nothing is restored from this table."""

late_changes = _table_of_changes("redislock_late_changes", Column("handled", Text))
"""The same for entries that do not count, because their server had been replaced.

The operator sets `handled`. A deleted row would appear again if Redis loads the same snapshot again.
"""

# An id can be used again when its record has expired. So the orders with one id are numbered, and a refund
# gets the number of the latest one. Naive orders have no record, so no refund belongs to them.
_ORDERS: Final = """
SELECT order_id, sku, -amount AS qty, user_id, created_at, returned_qty
FROM (
  SELECT *,
    CAST(sum(refund) OVER (PARTITION BY stream, sku, order_id, is_naive, nth) AS bigint) AS returned_qty
  FROM (
    SELECT stream, request AS order_id, account AS sku, buyer AS user_id, at AS created_at, amount,
      action = 'naive' AS is_naive,
      CASE WHEN action = 'refund' THEN amount ELSE 0 END AS refund,
      count(nullif(action, 'refund'))
        OVER (PARTITION BY stream, account, request, action = 'naive' ORDER BY at, entry_id) AS nth
    FROM redislock_account_changes
    WHERE kind = 'stock'
      AND (action = 'refund' OR amount < 0 AND action IN ('lua', 'lock', 'watch', 'naive', 'move', 'confirm'))
  ) AS numbered
) AS summed
WHERE amount < 0
"""
"""The view `redislock_orders`: one row for each item of each order. It is created with its table."""

for _dialect, _create in (("postgresql", "CREATE OR REPLACE VIEW"), ("sqlite", "CREATE VIEW IF NOT EXISTS")):
    _statement = DDL(f"{_create} redislock_orders AS {_ORDERS}")  # type: ignore[no-untyped-call]
    event.listen(account_changes, "after_create", _statement.execute_if(dialect=_dialect))


def check_existing_tables(connection: Connection, url: str) -> None:
    """Raise `FormatError` if another version has created the tables, or has written a state."""
    inspector = inspect(connection)
    existing = [table for name, table in metadata.tables.items() if inspector.has_table(name)]
    for table in existing:
        columns = {column["name"] for column in inspector.get_columns(table.name)}
        if missing := [column.name for column in table.c if column.name not in columns]:
            raise FormatError(url, f"{table.name} lacks these columns: {', '.join(missing)}")
    if relay_state in existing:
        for stored in connection.scalars(select(relay_state.c.format)).all():
            check_format(stored, url)
