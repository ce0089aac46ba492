"""The servers that clients may still change while redislock's pytest plugin protects all others.

The list is in the core (`bindings/allowed_servers.hpp`). It has no effect outside of such tests.
"""

import contextlib
import os
from collections.abc import Iterable
from typing import NamedTuple

from redislock import _core

__all__ = ["Database", "allow", "allow_until", "loopback"]


class Database(NamedTuple):
    """An entry of the list."""

    address: str
    """``host:port``, or the path of a Unix socket."""
    number: int | None = None
    """None: all databases, of all services."""
    service: str = ""
    """The name of a master, if the address is that of a Sentinel."""


def loopback(port: int | str) -> Database:
    """Return all databases of a local port. In URLs, 127.0.0.1 and ::1 count as ``localhost``."""
    return Database(f"localhost:{port}")


def allow(databases: Iterable[tuple[str, int | None, str]]) -> None:
    """Allow these databases until the process ends."""
    for database in databases:
        _core.allow_database(database)


def allow_until(end: contextlib.ExitStack, databases: Iterable[tuple[str, int | None, str]]) -> None:
    """Allow these databases until `end` is closed."""
    for database in databases:
        _core.allow_database(database)
        end.callback(_revoke, database, os.getpid())


def _revoke(database: tuple[str, int | None, str], owner: int) -> None:
    """Do nothing in a forked child, which shares the list with its parent."""
    if os.getpid() == owner:
        _core.revoke_database(database)
