"""The tables and views of the relay. Times are milliseconds since 1970."""

from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import DDL, BigInteger, Column, MetaData, PrimaryKeyConstraint, Table, Text, event

from redislock._base.strategies import ON_REDIS
from redislock._tools.relay.entries import Entry, to_integer, to_sortable
from redislock._tools.relay.statement import STATEMENT

_MAX_TEXT: Final = 2000  # bytes
_Ascii = Text().with_variant(Text(collation="C"), "postgresql")  # is compared byte by byte

account_changes = Table(
    "redislock_account_changes",
    MetaData(),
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
    PrimaryKeyConstraint("stream", "entry_id", "digest", "n"),
)
"""One row for the `n`th account of each entry."""

database_id = Table("redislock_database", MetaData(), Column("id", Text, primary_key=True))
"""One row with a random id, see `ownership.py`."""

_ORDER_ACTIONS: Final = ", ".join(f"'{action}'" for action in (*ON_REDIS, "move", "confirm"))

# An id can be used again when its record has expired. So the orders with one id are numbered, and a refund
# gets the number of the latest one. Naive orders have no record, so no refund belongs to them.
_ORDERS: Final = f"""
SELECT order_id, sku, -amount AS qty, user_id, created_at, returned_qty
FROM (
  SELECT *,
    CAST(sum(refund) OVER (PARTITION BY stream, sku, order_id, is_naive, nth) AS bigint) AS returned_qty
  FROM (
    SELECT stream, request AS order_id, account AS sku, buyer AS user_id, at AS created_at, amount,
      action = 'naive' AS is_naive,
      CASE WHEN action = 'refund' THEN amount ELSE 0 END AS refund,
      count(nullif(action, 'refund'))
        OVER (PARTITION BY stream, account, request, action = 'naive' ORDER BY entry_id) AS nth
    FROM redislock_account_changes
    WHERE kind = 'stock'
      AND (action = 'refund' OR amount < 0 AND action IN ({_ORDER_ACTIONS}))
  ) AS numbered
) AS summed
WHERE amount < 0
"""  # noqa: S608 - our names
"""One row for each item of each order."""

VIEWS: Final = {"redislock_orders": _ORDERS, "redislock_statement": STATEMENT}
"""The query of each view. A view may use earlier ones.

They are created with the table, and `views.py` replaces those that differ. So a new version of a view must
keep the names, types and order of the columns. It may add columns at the end.
"""

for _name, _query in VIEWS.items():
    for _dialect, _create in (("postgresql", "OR REPLACE VIEW"), ("sqlite", "VIEW IF NOT EXISTS")):
        _statement = DDL(f"CREATE {_create} {_name} AS {_query.replace('%', '%%')}")  # type: ignore[no-untyped-call]
        event.listen(account_changes, "after_create", _statement.execute_if(dialect=_dialect))


def to_rows(stream: str, entries: Sequence[Entry]) -> list[tuple[Any, ...]]:
    """Return the rows for `account_changes`. The database can store them whatever the fields contain."""
    return [
        (
            stream,
            to_sortable(entry.id),
            entry.digest,
            n,
            to_integer(entry.fields.get("at")),
            _to_text(change.get("kind", "account")),
            _to_text(change.get("user")),
            to_integer(change.get("amount")),
            to_integer(change.get("balance")),
            to_integer(change.get("expires_at")),
            _to_text(entry.fields.get("strategy")),
            _to_text(entry.fields.get("id")),
            _to_text(entry.fields.get("memo")),
            _to_text(change.get("buyer")),
        )
        for entry in entries
        for n, change in enumerate(entry.changes)
    ]


def _to_text(field: str | None) -> str | None:
    """Return a field as text that every database accepts, or None if it is empty."""
    if not field:
        return None
    if field.isascii() and "\0" not in field:
        return field[:_MAX_TEXT]
    text = field.encode("latin-1").decode(errors="backslashreplace").replace("\0", "\\0")
    return text.encode()[:_MAX_TEXT].decode(errors="ignore")
