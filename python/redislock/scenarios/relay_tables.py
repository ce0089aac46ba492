"""The table of orders, which a relay fills, in PostgreSQL or SQLite."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redislock.scenarios.backends import require_sql

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Self

    from redislock.sql._relay import Entry

__all__ = ["OrderTable"]

_MAX_QTY: Final = 2**63 - 1


class OrderTable:
    """The table `redislock_orders`, in which each order has one row per item.

    Thread-safe. Raises the exceptions of `redislock.sql`.
    """

    def __init__(self, url: str, *, timeout: float = 5.0) -> None:
        require_sql()
        from redislock import sql

        # Wait longer for locks than usual: a batch of another relay takes longer than a withdrawal.
        self._client = sql.Client(url, timeout=timeout, lock_wait=timeout)

    @property
    def url(self) -> str:
        """The database, without a password."""
        return self._client.url

    def prepare(self) -> None:
        """Create the tables if they do not exist."""
        self._client.migrate()

    def close(self) -> None:
        """Close the connections."""
        self._client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @staticmethod
    def is_valid(entry: Entry) -> bool:
        """Return whether an entry is an order, or the return of one."""
        _, order_id, sku, _, qty, time_ms = entry
        return bool(
            order_id and sku and qty and abs(qty) <= _MAX_QTY and time_ms is not None and time_ms >= 0
        )

    def add(self, entries: Sequence[Entry]) -> int:
        """Add the orders that are missing, and mark returned ones. Return how many entries were new."""
        from redislock.sql._relay import add_orders

        return add_orders(self._client, entries)

    def find_conflicts(self, entries: Sequence[Entry]) -> set[str]:
        """Return the stream ids of orders whose id and item belong to a different order in the table."""
        from redislock.sql._relay import find_conflicting_orders

        return find_conflicting_orders(self._client, entries)

    def count(self, sku: str, id_prefix: str = "") -> tuple[int, int]:
        """Return the number of orders of an item whose id begins with `id_prefix`, and of their units.

        Returned orders are not counted.
        """
        from redislock.sql._relay import count_orders

        return count_orders(self._client, sku, id_prefix)

    def copy(self, sku: str, id_prefix: str) -> int:
        """Add the orders that SQL strategies recorded with their withdrawals. Return how many were added."""
        from redislock.sql._relay import copy_from_requests

        return copy_from_requests(self._client, sku, id_prefix)
