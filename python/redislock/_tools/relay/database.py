"""Connections to the relay's database: everything that differs between PostgreSQL and SQLite.

Nothing may outlast a transaction in PostgreSQL's session. A pool such as PgBouncer gives the session to the
application next.
"""

import contextlib
import json
import sqlite3
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import psycopg
import sqlalchemy as sa
from sqlalchemy.dialects import sqlite

import redislock
from redislock.sql._connections import configure_sqlite, postgres_defaults
from redislock.sql._errors import is_locked, is_read_only, is_unavailable, reason_of, reason_of_all_hosts
from redislock.sql._standby import require_confirmation
from redislock.sql._urls import postgres_parameters, show_postgres, sqlite_path

_ROWS_FOR_COPY: Final = 200  # for fewer rows, one statement with JSON is faster than a temporary table
_ROWS_IN_PART: Final = 10_000
_COPY_TYPES: Final = {str: "text", int: "int8"}
_BEGIN: Final = """
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL application_name = 'redislock relay';
SET LOCAL lock_timeout = '1s';
SET LOCAL client_min_messages = warning;
SELECT set_config('synchronous_commit', 'on', true)
WHERE current_setting('synchronous_commit') IN ('off', 'local')
"""
_BEGIN_READ_ONLY: Final = """
BEGIN READ ONLY;
SET LOCAL application_name = 'redislock audit';
SET LOCAL lock_timeout = '{:g}s'
"""
_CHECK_STANDBY: Final = """
SELECT current_setting('synchronous_standby_names') <> '' AS has_standby,
  has_column_privilege(ids, 'id', 'SELECT') AND has_column_privilege(ids, 'id', 'UPDATE') AS may_update_id
FROM to_regclass('redislock_database') AS ids
"""
_UPDATE_ID: Final = "UPDATE redislock_database SET id = id"
_WRITE_WITHOUT_ID: Final = """
SELECT pg_advisory_xact_lock(hashtext('redislock standby'));
CREATE TEMPORARY TABLE redislock_written () ON COMMIT DROP
"""
_USE_SCHEMA_OF_TABLE: Final = """
SELECT set_config('search_path', relnamespace::regnamespace::text, true)
FROM pg_class WHERE oid = %s::regclass
"""
# A relay that freezes before its commit blocks the others, which insert the same rows.
_END_FROZEN_RELAYS: Final = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE application_name = 'redislock relay' AND datname = current_database() AND usename = session_user
  AND state = 'idle in transaction' AND state_change < now() - interval '2 s'
"""
# Not true while it waits for its client, or for a standby. It may wait for the workers of a parallel query.
_IS_WORKING: Final = """
SELECT 1 FROM pg_stat_activity
WHERE pid = %s AND state = 'active'
  AND wait_event_type IS DISTINCT FROM 'Client' AND wait_event IS DISTINCT FROM 'SyncRep'
"""


class ReadOnlyError(redislock.ServerError):
    """The database accepts no writes at present, for example because it is a standby."""


class _Connection(psycopg.Connection[Any]):
    """Closes itself if the server is silent, unless another connection shows that a statement is running.

    TCP does not notice a frozen server or proxy, and psycopg has no timeout for statements.
    """

    seconds = 0.0
    """How long the server may be silent."""
    open_another: Callable[[], _Connection] | None = None
    _server_process: int | None = None

    def begin(self, *, only_reads: bool) -> None:
        """Begin a transaction, and note its process. Behind a pool, each one can have another."""
        begin = _BEGIN_READ_ONLY.format(self.seconds) if only_reads else _BEGIN
        self._server_process = None
        cursor = self.execute(f"{begin}; SELECT pg_backend_pid()")
        while cursor.nextset():
            pass
        [(self._server_process,)] = cursor.fetchall()

    def wait(self, gen: Any, *arguments: Any, **options: Any) -> Any:
        """Run one exchange with the server. psycopg calls this for each of them."""
        try:
            return super().wait(self._until_silence(gen), *arguments, **options)
        except TimeoutError:
            self.close()
            raise psycopg.OperationalError(f"no answer for {self.seconds:g} s") from None

    def _until_silence(self, exchange: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
        ready, heard_at, is_last_wait = None, time.monotonic(), False
        while True:
            try:
                ready = yield exchange.send(ready)  # 0 after each 0.1 s without an event
            except StopIteration as end:
                return end.value
            if is_last_wait and not ready:
                raise TimeoutError
            is_silent = not ready and time.monotonic() > heard_at + self.seconds
            # The statement may have ended during this check, so wait another 0.1 s for its answer.
            is_last_wait = is_silent and not self._is_working()
            if ready or is_silent:
                heard_at = time.monotonic()

    def _is_working(self) -> bool:
        if self.open_another is not None:
            with contextlib.suppress(psycopg.Error), self.open_another() as other:
                return other.execute(_IS_WORKING, [self._server_process]).fetchone() is not None
        return False


class Database:
    """Writes to one table. Connects when it is used, and then creates the table if it is missing.

    Args:
        url: ``postgresql://...`` or ``sqlite:///file``.
        timeout: seconds to wait for a connection, for a silent server, or for SQLite's lock.
        table: its definition. The real table may have further columns.
        only_reads: create nothing, and refuse a standby, whose table may be outdated.
    """

    def __init__(self, url: str, timeout: float, table: sa.Table, *, only_reads: bool = False) -> None:
        self._table = table
        self._is_sqlite = url.startswith("sqlite:")
        self._only_reads = only_reads
        open_engine = _open_sqlite if self._is_sqlite else _open_postgres
        self._engine, self.url = open_engine(url, timeout, only_reads=only_reads)
        self._has_table = False

    def close(self) -> None:
        """Close the connections."""
        self._engine.dispose()

    def check(self) -> None:
        """Raise `redislock.Error` unless the database answers."""
        with self._connect() as connection:
            connection.exec_driver_sql("SELECT 1")

    def read(self, query: sa.Select[Any]) -> Sequence[sa.Row[Any]]:
        """Return the rows of a query. It blocks no other relay."""
        with self._connect() as connection:
            self._begin(connection)
            return connection.execute(query).all()

    def read_in_parts(self, query: sa.Select[Any]) -> Iterator[Sequence[sa.Row[Any]]]:
        """Yield the rows of a query, some thousand at a time. All of them are from one moment."""
        with self._connect() as connection:
            self._begin(connection)
            yield from connection.execution_options(yield_per=_ROWS_IN_PART).execute(query).partitions()

    @contextlib.contextmanager
    def transaction(self) -> Iterator[sa.Connection]:
        """Commit what the `with` block writes, unless it raises an exception."""
        with self._connect() as connection:
            self._begin(connection, writes=True)
            yield connection
            with require_confirmation(connection, "check the standby"):
                connection.commit()

    @contextlib.contextmanager
    def beside_table(self, *, defines: bool = False) -> Iterator[sa.Connection]:
        """Like `transaction`, but names mean objects in the table's schema, whatever the user's search path.

        Args:
            defines: exclude other relays that create or replace something. Otherwise nothing is committed.
        """
        with self._connect() as connection:
            self._begin(connection, writes=defines)
            if not self._is_sqlite:
                connection.exec_driver_sql(_USE_SCHEMA_OF_TABLE, (self._table.name,))
            if defines:
                self._exclude_other_relays(connection)
            yield connection
            if defines:
                connection.commit()

    def wait_for_standby(self) -> None:
        """Return when a synchronous standby, if there is one, has all that is committed."""
        if not self._is_sqlite:
            with self.transaction() as connection:
                _make_commit_wait(connection)

    def insert(self, rows: Sequence[Sequence[Any]]) -> None:
        """Insert rows with all columns in one transaction. Skip those that exist.

        Afterwards, a synchronous standby has them all.
        """
        if not rows:
            return
        table = self._table
        with self.transaction() as connection:
            if self._is_sqlite:
                connection.execute(sqlite.insert(table).on_conflict_do_nothing(), _to_dicts(table, rows))
            elif _insert_into_postgres(connection, table, rows) < len(rows):
                _make_commit_wait(connection)  # the skipped rows may be only on the primary

    @contextlib.contextmanager
    def _connect(self) -> Iterator[sa.Connection]:
        try:
            with self._engine.connect() as connection:
                if not self._has_table:
                    self._prepare_table(connection)
                yield connection
        except (sa.exc.DBAPIError, psycopg.Error, sqlite3.Error) as error:
            self._has_table = False  # somebody may have replaced the database
            self.close()  # after a switchover, only a new connection reaches the new primary
            raise self._explain(error) from None

    def _begin(self, connection: sa.Connection, *, writes: bool = False) -> None:
        """Begin a transaction. Unless it is committed, the end of `_connect` rolls it back."""
        connection.begin()  # sends nothing, because the drivers are in autocommit mode
        driver: Any = connection.connection.driver_connection
        if self._is_sqlite:
            driver.execute("BEGIN IMMEDIATE" if writes else "BEGIN")
        else:
            driver.begin(only_reads=self._only_reads)

    def _exclude_other_relays(self, connection: sa.Connection) -> None:
        if not self._is_sqlite:  # which has only one writer
            connection.exec_driver_sql("SELECT pg_advisory_xact_lock(hashtext('redislock relay'))")

    def _prepare_table(self, connection: sa.Connection) -> None:
        """Create the table if it is missing. Refuse one that lacks a column."""
        table = self._table
        self._begin(connection)
        if not sa.inspect(connection).has_table(table.name):
            if self._only_reads:
                raise redislock.ServerError(f"the database {self.url} has no table {table.name}")
            connection.rollback()
            self._begin(connection, writes=True)
            self._exclude_other_relays(connection)
            table.create(connection, checkfirst=True)
        existing = {column["name"] for column in sa.inspect(connection).get_columns(table.name)}
        connection.commit()
        if missing := [column.name for column in table.c if column.name not in existing]:
            raise redislock.ServerError(
                f"{table.name} in {self.url} lacks these columns: {', '.join(missing)}; add them, or use the "
                "version of redislock that has created the table"
            )
        self._has_table = True

    def _explain(self, error: Exception) -> redislock.Error:
        database = f"the database {self.url}"
        if is_locked(error):
            self._end_frozen_relays()
            return redislock.Error(f"another transaction holds a lock in {database}")
        if is_unavailable(error):
            return redislock.ConnectionError(f"{database} is not available: {reason_of_all_hosts(error)}")
        refusal = ReadOnlyError if is_read_only(error) else redislock.ServerError
        return refusal(f"{database} has refused a statement: {reason_of(error)}")

    def _end_frozen_relays(self) -> None:
        if not self._is_sqlite and not self._only_reads:
            with contextlib.suppress(sa.exc.DBAPIError), self._engine.connect() as connection:
                connection.exec_driver_sql(_END_FROZEN_RELAYS)


def _make_commit_wait(connection: sa.Connection) -> None:
    """Write something if there is a synchronous standby, because only then does the commit wait for it.

    While the commit waits, it keeps its locks. So later attempts fail at the lock, instead of leaving more
    and more waiting processes. This is no `DO` block, because the user may lack the right to use PL/pgSQL.
    """
    has_standby, may_update_id = connection.exec_driver_sql(_CHECK_STANDBY).one()
    if has_standby and not (may_update_id and connection.exec_driver_sql(_UPDATE_ID).rowcount):
        connection.exec_driver_sql(_WRITE_WITHOUT_ID)


def _insert_into_postgres(connection: sa.Connection, table: sa.Table, rows: Sequence[Sequence[Any]]) -> int:
    """Insert the rows that do not exist, and return their number."""
    if len(rows) >= _ROWS_FOR_COPY:
        return connection.exec_driver_sql(_insert_from(_copy(connection, table, rows), table)).rowcount
    source = f"json_populate_recordset(CAST(NULL AS {table.name}), %s)"
    as_json = json.dumps(_to_dicts(table, rows), ensure_ascii=False)
    return connection.exec_driver_sql(_insert_from(source, table), (as_json,)).rowcount


def _insert_from(source: str, table: sa.Table) -> str:
    """Return a statement for PostgreSQL. `source` is a table or function with the columns of `table`."""
    columns = ", ".join(table.c.keys())
    return f"INSERT INTO {table.name} ({columns}) SELECT {columns} FROM {source} ON CONFLICT DO NOTHING"  # noqa: S608 - our names


def _to_dicts(table: sa.Table, rows: Sequence[Sequence[Any]]) -> list[dict[str, Any]]:
    names = table.c.keys()
    return [dict(zip(names, row, strict=True)) for row in rows]


def _copy(connection: sa.Connection, table: sa.Table, rows: Sequence[Sequence[Any]]) -> str:
    """Copy rows to a table that ends with the transaction, and return its name. COPY cannot skip rows.

    It has only the relay's columns, because a column that the user has added may refuse NULL.
    """
    name, columns = f"{table.name}_rows", ", ".join(table.c.keys())
    connection.exec_driver_sql(
        f"CREATE TEMPORARY TABLE {name} ON COMMIT DROP AS SELECT {columns} FROM {table.name} WITH NO DATA"  # noqa: S608 - our names
    )
    driver: Any = connection.connection.driver_connection
    statement = f"COPY pg_temp.{name} FROM STDIN (FORMAT binary)"
    with driver.cursor() as cursor, cursor.copy(statement) as copy:
        copy.set_types([_COPY_TYPES[column.type.python_type] for column in table.c])
        for row in rows:
            copy.write_row(row)
    return f"pg_temp.{name}"


def _open_sqlite(url: str, timeout: float, *, only_reads: bool) -> tuple[sa.Engine, str]:
    """Return an engine and the URL for messages."""
    path = Path(sqlite_path(url))

    def connect() -> sqlite3.Connection:
        if only_reads:
            uri = f"{path.absolute().as_uri()}?mode=ro"
            return sqlite3.connect(uri, uri=True, timeout=timeout, isolation_level=None)
        connection = sqlite3.connect(path, timeout=timeout, isolation_level=None, check_same_thread=False)
        configure_sqlite(connection)
        return connection

    def check_file(_connection: object, pooled: sa.pool.ConnectionPoolEntry, _proxy: object) -> None:
        """Connect again if the file was deleted or replaced. SQLite would keep writing to the old one."""
        inode = path.stat().st_ino if path.exists() else None
        if pooled.info.setdefault("inode", inode) != inode:
            raise sa.exc.DisconnectionError

    engine = sa.create_engine("sqlite://", creator=connect, poolclass=sa.QueuePool)
    sa.event.listen(engine, "checkout", check_file)
    return engine, url


def _check_encoding(connection: _Connection, url: str) -> None:
    """Refuse a database that cannot store every text. One such memo would stop all copying."""
    encoding = connection.info.parameter_status("server_encoding")
    if encoding not in ("UTF8", "SQL_ASCII"):
        raise redislock.ConfigurationError(
            f"the database {url} has the encoding {encoding}, which cannot store all names and memos; "
            "use one that was created with ENCODING 'UTF8'"
        )


def _open_postgres(url: str, timeout: float, *, only_reads: bool) -> tuple[sa.Engine, str]:
    """Return an engine and the URL for messages, which has no password."""
    given = postgres_parameters(url)
    seconds = max(2, int(timeout))
    defaults = postgres_defaults(connect_timeout=seconds, silence=seconds)
    has_several_hosts = "," in given.get("host", "") + given.get("hostaddr", "")
    primary = {"target_session_attrs": "read-write"} if has_several_hosts else {}
    required = {"client_encoding": "UTF8"} | ({"target_session_attrs": "primary"} if only_reads else {})

    def open_connection() -> _Connection:
        parameters = {**defaults, **primary, **given, **required}
        connection = _Connection.connect(**parameters, autocommit=True)
        connection.seconds = seconds
        return connection

    def connect() -> _Connection:
        connection = open_connection()
        connection.open_another = open_connection
        try:
            _check_encoding(connection, show_postgres(given))
        except BaseException:
            connection.close()
            raise
        return connection

    return sa.create_engine("postgresql+psycopg://", creator=connect), show_postgres(given)
