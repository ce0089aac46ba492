"""Replaces the views of `schema.py` that are missing or differ, as after an upgrade."""

import logging
import time
from typing import Final

import sqlalchemy as sa

import redislock
from redislock._tools.relay.database import Database
from redislock._tools.relay.schema import VIEWS

_RETRY_INTERVAL: Final = 60.0  # seconds. An attempt can delay copying, and the view's readers, by a second

_logger = logging.getLogger("redislock.relay")


class Views:
    """The views in one database. Copying does not need them, so their errors are only logged."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._unchecked = dict(VIEWS)
        self._tried_at: float | None = None

    def update(self) -> None:
        """Replace the views that differ, unless this is done, or has failed a short time ago."""
        if self._tried_at is not None and time.monotonic() < self._tried_at + _RETRY_INTERVAL:
            return
        for name, query in list(self._unchecked.items()):
            try:
                self._update(name, query)
                del self._unchecked[name]
            except redislock.Error as error:
                if self._tried_at is None:
                    _logger.warning(
                        "the view %s may be outdated; the relay keeps copying, and tries again later: %s",
                        name,
                        error,
                    )
        self._tried_at = time.monotonic()

    def _update(self, name: str, query: str) -> None:
        with self._database.beside_table() as connection:
            plan = _plan_for_sqlite if connection.dialect.name == "sqlite" else _plan_for_postgres
            statements = plan(connection, name, query)
        if statements:
            with self._database.beside_table(defines=True) as connection:
                for statement in statements:
                    _execute(connection, statement)


def _plan_for_sqlite(connection: sa.Connection, name: str, query: str) -> list[str]:
    """Return the statements that replace a view, or none if it is up to date."""
    create = f"CREATE VIEW {name} AS {query}"
    stored = connection.exec_driver_sql("SELECT sql FROM sqlite_master WHERE name = ?", (name,)).scalar()
    return [] if stored == create.strip() else [f"DROP VIEW IF EXISTS {name}", create]


def _plan_for_postgres(connection: sa.Connection, name: str, query: str) -> list[str]:
    """Do the same. PostgreSQL stores a query in its own words, so compare with a view that is rolled back."""
    _execute(connection, f"CREATE TEMPORARY VIEW redislock_wanted AS {query}")
    describe = "SELECT pg_get_viewdef(oid), reloptions FROM pg_class WHERE oid = to_regclass(%s)"
    wanted, _ = connection.exec_driver_sql(describe, ("pg_temp.redislock_wanted",)).one()
    stored, options = connection.exec_driver_sql(describe, (name,)).first() or (None, None)
    # REPLACE keeps the grants, but would reset options such as `security_invoker`.
    with_options = f"WITH ({', '.join(options)})" if options else ""
    return [] if stored == wanted else [f"CREATE OR REPLACE VIEW {name} {with_options} AS {query}"]


def _execute(connection: sa.Connection, statement: str) -> None:
    connection.exec_driver_sql(statement, execution_options={"no_parameters": True})  # it may contain `%`
