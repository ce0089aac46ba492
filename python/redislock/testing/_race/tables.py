"""Saves, restores and reads the rows and sequences of one database, on a connection that no proxy holds."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from redislock.testing._race.model import FIRST_ID, Entry, name_binary

if TYPE_CHECKING:
    from psycopg import Connection

_IDS_PER_SEQUENCE: Final = 1000
# The user's tables with the columns that INSERT accepts. Tables of extensions are left out.
_TABLES: Final = """
SELECT c.oid::regclass::text, string_agg(quote_ident(attname), ', ' ORDER BY attnum)
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
WHERE relkind = 'r' AND relpersistence != 't' AND c.oid >= 16384 AND attgenerated = ''
  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
GROUP BY 1
"""
_ROWS: Final = "SELECT {}, row_to_json(t.*)::text FROM ONLY {} t"
# The name of each sequence, and how far it can count upwards.
_SEQUENCES: Final = """
SELECT format('%I.%I', schemaname, sequencename), CASE WHEN increment_by > 0 THEN max_value ELSE 0 END
FROM pg_sequences WHERE schemaname NOT LIKE 'pg\\_temp%' ORDER BY 1
"""
_POSITION: Final = "SELECT {}, last_value, is_called FROM {}"


class Tables:
    """The constructor saves the present state. Tables that are created later count as having been empty."""

    def __init__(self, connection: Connection[Any]) -> None:
        self._connection = connection
        connection.execute("SET session_replication_role = replica; SET lock_timeout = '3s'")  # no triggers
        self._saved_rows, self._saved_positions = self._rows(), self._positions()
        self._copies = {name: f"pg_temp.saved_{number}" for number, name in enumerate(self._saved_rows)}
        for name, copy in self._copies.items():
            connection.execute(f"CREATE TABLE {copy} AS TABLE ONLY {name}")
        self._first_ids: dict[str, int] = {}

    def restore(self) -> None:
        """Restore the saved state. Raises AssertionError if an open transaction prevents this."""
        from psycopg.errors import LockNotAvailable

        statements, rows = [], self._rows()
        for name, columns in self._tables().items():
            if rows.get(name) != self._saved_rows.get(name):
                statements.append(f"DELETE FROM ONLY {name}")  # noqa: S608 - the server has quoted the names
                if copy := self._copies.get(name):
                    insert = f"INSERT INTO {name} ({columns}) OVERRIDING SYSTEM VALUE"
                    statements.append(f"{insert} SELECT {columns} FROM {copy}")  # noqa: S608
        try:
            self._connection.execute("; ".join(statements))
        except LockNotAvailable:
            raise AssertionError("race cannot restore the rows: commit the open transaction") from None
        for name, position in self._positions().items():
            if name not in self._saved_positions:
                self._connection.execute(f"ALTER SEQUENCE {name} RESTART")
            elif position != (saved := self._saved_positions[name]):
                self._connection.execute("SELECT setval(%s, %s, %s)", [name, *saved])

    def move_sequences(self) -> None:
        """Let each sequence continue with large numbers of its own, so that its ids can be found anywhere."""
        self._first_ids, positions = {}, self._positions()
        for name, highest in self._connection.execute(_SEQUENCES).fetchall():
            first = FIRST_ID + len(self._first_ids) * _IDS_PER_SEQUENCE
            if positions[name][0] < first < highest - _IDS_PER_SEQUENCE:
                self._connection.execute("SELECT setval(%s, %s)", [name, first])
                self._first_ids[name] = first

    def new_ids(self) -> set[str]:
        """Return the numbers that the sequences have given out since `move_sequences`."""
        ends = {name: min(last, FIRST_ID + 1_000_000) for name, (last, _) in self._positions().items()}
        return {
            str(position + 1)
            for name, first in self._first_ids.items()
            for position in range(first, ends[name])
        }

    def read(self) -> list[Entry]:
        """Return the rows of the tables that differ from the saved state."""
        rows = self._rows()
        changed = [name for name in rows | self._saved_rows if rows.get(name) != self._saved_rows.get(name)]
        return [Entry(name, row) for name in changed for row in map(_show_row, rows.get(name, ["{}"]))]

    def _tables(self) -> dict[str, str]:
        return dict(self._connection.execute(_TABLES).fetchall())

    def _positions(self) -> dict[str, list[Any]]:
        """Return the last value of each sequence, and whether it was given out."""
        return dict(self._ask_each(_POSITION, [name for name, _ in self._connection.execute(_SEQUENCES)]))

    def _rows(self) -> dict[str, list[str]]:
        """Return the sorted rows of the tables that have any, as JSON."""
        rows: dict[str, list[str]] = {}
        for name, (row,) in sorted(self._ask_each(_ROWS, list(self._tables()))):
            rows.setdefault(name, []).append(row)
        return rows

    def _ask_each(self, query: str, names: list[str]) -> list[tuple[str, list[Any]]]:
        """Run a query for each name in one round trip. It selects the name's position first."""
        union = " UNION ALL ".join(query.format(*position_and_name) for position_and_name in enumerate(names))
        return [(names[number], row) for number, *row in self._connection.execute(union)] if names else []


def _show_row(text: str) -> str:
    columns = json.loads(text, parse_float=str).items()
    return f"({', '.join(f'{name}: {_show_column(value)}' for name, value in columns) or 'no rows'})"


def _show_column(value: object) -> str:
    if isinstance(value, str) and value.startswith("\\x"):  # bytea
        return name_binary(value.encode())
    return "NULL" if value is None else str(value)
