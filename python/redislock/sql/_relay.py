"""Inserts what the relay moves into a database: orders and their returns.

Each entry is applied once, however often it arrives. A batch is one parameter, a JSON array of arrays, so it
takes one statement and one round trip. The scenarios also use this module, to insert and count orders.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, TypeAlias, cast

from redislock._base.errors import TimeoutError  # noqa: A004
from redislock.sql._statements import Step, define
from redislock.sql._strategies import Outcome, as_text
from redislock.sql._texts import without_nul

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from redislock.sql import Client
    from redislock.sql._statements import Statement, Steps
    from redislock.sql._strategies import Request, Rows

Entry: TypeAlias = tuple[Any, ...]
"""An entry as `_core.Outbox.read` returns it. The first value is its id in the stream."""

_QTY: Final = 4  # the position of the quantity in an order


def _define(name: str, text: str, *, writes: bool = False) -> Statement:
    """Define a statement that reads a batch from {entries}. In `text`, #0 is the first value of an entry."""
    postgres = re.sub(r"#(\d)", r"(entry ->> \1)", text)
    sqlite = re.sub(r"#(\d)", r"json_extract(value, '$[\1]')", text)
    return define(
        name,
        postgres.replace("{entries}", "json_array_elements(:entries) AS entry"),
        sqlite.replace("{entries}", "json_each(:entries)"),
        writes=writes,
    )


# Several relays work at the same time, so a return can arrive before its order. The first entry inserts the
# row, the second one completes it, unless it belongs to a different order with the same id. Rows are sorted,
# so that two callers with the same rows cannot deadlock.
_SAME_ORDER: Final = (
    "redislock_orders.qty = excluded.qty "
    "AND coalesce(redislock_orders.user_id, '') = coalesce(excluded.user_id, '')"
)
_ADD_ORDERS: Final = Step(
    _define(
        "add_orders",
        "INSERT INTO redislock_orders (order_id, sku, user_id, qty, created_at, stream_id) "
        "SELECT #1, #2, nullif(#3, ''), CAST(#4 AS bigint), CAST(#5 AS bigint), nullif(#0, '') "
        "FROM {entries} WHERE true ORDER BY 1, 2 ON CONFLICT (order_id, sku) DO UPDATE "
        "SET created_at = excluded.created_at, stream_id = excluded.stream_id "
        f"WHERE redislock_orders.created_at IS NULL AND {_SAME_ORDER} RETURNING order_id",
        writes=True,
    ),
    commits=True,
)
_ADD_RETURNS: Final = Step(
    _define(
        "add_returns",
        "INSERT INTO redislock_orders (order_id, sku, user_id, qty, returned_at) "
        "SELECT #1, #2, nullif(#3, ''), -CAST(#4 AS bigint), CAST(#5 AS bigint) "
        "FROM {entries} WHERE true ORDER BY 1, 2 ON CONFLICT (order_id, sku) DO UPDATE "
        "SET returned_at = excluded.returned_at "
        f"WHERE redislock_orders.returned_at IS NULL AND {_SAME_ORDER} RETURNING order_id",
        writes=True,
    ),
    commits=True,
)
_CONFLICTING_ORDERS: Final = Step(
    _define(
        "conflicting_orders",
        "SELECT #0 FROM {entries} JOIN redislock_orders ON order_id = #1 AND sku = #2 "
        "WHERE qty <> abs(CAST(#4 AS bigint)) OR coalesce(user_id, '') <> #3 "
        "OR (CAST(#4 AS bigint) > 0 AND stream_id <> #0)",
    )
)
_COUNT: Final = Step(
    define(
        "count_orders",
        "SELECT count(*), coalesce(sum(qty), 0) FROM redislock_orders WHERE sku = :sku "
        "AND returned_at IS NULL AND substr(order_id, 1, length(:id_prefix)) = :id_prefix",
    )
)
_COPY: Final = Step(
    define(
        "copy_orders",
        "INSERT INTO redislock_orders (order_id, sku, qty, created_at) "
        "SELECT idempotency_key, :stored_sku, amount, expires_ms - :ttl FROM redislock_requests "
        "WHERE user_id = :sku AND operation = 'withdraw' AND status = 'ok' "
        "AND substr(idempotency_key, 1, length(:id_prefix)) = :id_prefix "
        "ON CONFLICT (order_id, sku) DO NOTHING RETURNING order_id",
        writes=True,
    ),
    commits=True,
)


def add_orders(client: Client, orders: Sequence[Entry]) -> int:
    """Insert orders, and mark the rows of returned ones. Return how many entries were new.

    An order is (stream_id, order_id, sku, user, qty, milliseconds since 1970). A return has a negative `qty`.
    """
    new = 0
    for step, returned in ((_ADD_ORDERS, False), (_ADD_RETURNS, True)):
        # If several entries have the same row, take the first: PostgreSQL refuses to change a row twice.
        rows = {each[1:3]: each for each in reversed(orders) if (each[_QTY] < 0) == returned}
        if rows:
            new += len(_run(client, step, list(rows.values())))
    return new


def find_conflicting_orders(client: Client, orders: Sequence[Entry]) -> set[str]:
    """Return the stream ids of entries whose row belongs to a different order with the same id and SKU."""
    return {as_text(row[0]) for row in _run(client, _CONFLICTING_ORDERS, orders)}


def count_orders(client: Client, sku: str, id_prefix: str = "") -> tuple[int, int]:
    """Return the number of orders of a stock, and the number of their units, without returned orders.

    Only orders whose id begins with `id_prefix` are counted.
    """
    values = {"sku": without_nul(sku), "id_prefix": without_nul(id_prefix)}
    [(orders, items)] = _rows(client, _COUNT, values)
    return int(orders), int(items)


def copy_from_requests(client: Client, sku: str, id_prefix: str) -> int:
    """Insert an order for each withdrawal from account `sku` whose idempotency key begins with `id_prefix`.

    Returns how many were inserted.
    """
    ttl = client._ttl_ms  # noqa: SLF001 - the same package
    values = {"sku": sku, "stored_sku": without_nul(sku), "id_prefix": id_prefix, "ttl": ttl}
    return len(_rows(client, _COPY, values))


def _run(client: Client, step: Step, entries: Sequence[Entry]) -> Rows:
    """Run a step with a batch of entries, and return its rows."""
    text = json.dumps(entries, separators=(",", ":"))
    if "\\u0000" in text or "\\\\0" in text:
        text = json.dumps(
            [[without_nul(part) if isinstance(part, str) else part for part in entry] for entry in entries]
        )
    return _rows(client, step, {"entries": text})


def _rows(client: Client, step: Step, values: dict[str, Any]) -> Rows:
    """Run one step, and return its rows."""

    def work(_: Steps, request: Request) -> Generator[Step, list[Rows], Rows]:
        request.attempts += 1
        [rows] = yield step
        return rows

    # `keyed`, because these requests are idempotent and may be repeated after a lost connection.
    operation = client._make_operation(work, values, None, keyed=True)  # noqa: SLF001 - the same package
    rows = client._run(operation)  # noqa: SLF001
    if isinstance(rows, Outcome):  # lock_busy
        raise TimeoutError("the database was locked for longer than lock_wait; nothing was applied")
    return cast("Rows", rows)
