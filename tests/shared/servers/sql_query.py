"""Read the tables of a database without redislock."""

import contextlib
import sqlite3
from typing import Any


def query(url: str, text: str) -> list[tuple[Any, ...]]:
    """Return the rows of a query, on PostgreSQL or SQLite."""
    if url.startswith("sqlite:///"):
        with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as database:
            return database.execute(text).fetchall()
    import psycopg

    with psycopg.connect(url) as connection:
        return connection.execute(text).fetchall()
