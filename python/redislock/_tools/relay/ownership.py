"""Keeps a relay from moving the entries of a stream to another database than the other relays.

Each database has a random id, and Redis stores the id of the stream's database. The first relay that misses
either of them sets it. A relay that cannot compare the two copies anyway, because it may be the right one.
"""

import logging
import secrets
import time
from collections.abc import Callable
from typing import Final

import sqlalchemy as sa

import redislock
from redislock._tools.relay.database import Database, ReadOnlyError
from redislock._tools.relay.schema import account_changes, database_id
from redislock._tools.relay.stream import Stream

# Seconds until the next attempt, after a failure:
_DATABASE_RETRY_INTERVAL: Final = 60.0
_MASTER_RETRY_INTERVAL: Final = 30.0

_logger = logging.getLogger("redislock.relay")


class Ownership:
    """Whether a stream belongs to a database."""

    def __init__(self, stream: Stream, database: Database) -> None:
        self._stream = stream
        self._database = database
        self._has_id = False  # the database, at the last attempt
        self._database_failed_at: float | None = None
        self._owner = ""  # the last id that Redis has named
        self._master_failed_at: float | None = None
        self._is_refused = False

    def claim(self) -> None:
        """Let the stream belong to the database, even if it has belonged to another one."""
        own_id = self._read_or_create_id()
        self._database.wait_for_standby()
        # The warning comes first, because a claim that ends with an error can still have replaced the id.
        if self._stream.owner() not in ("", own_id) and not self._shows_rows():
            _logger.warning(
                "this takes the stream %s from another database, whose relays then copy nothing, and %s "
                "shows no row of the stream. If --database is wrong, go back: repeat this command with the "
                "--database of those relays",
                self._stream.key,
                self._database.url,
            )
        self._stream.replace_owner(own_id)

    def check(self, *, has_failing_master: bool) -> None:
        """Raise `redislock.Error` if the stream belongs to another database.

        Args:
            has_failing_master: a request to a master of the cluster has failed in this round. If the id's
                master has failed lately, too, it is not asked, because waiting would delay the other parts.
        """
        if own_id := self._own_id():
            if not (has_failing_master and _is_recent(self._master_failed_at, _MASTER_RETRY_INTERVAL)):
                self._ask_for_owner(own_id)
            self._is_refused = self._owner not in ("", own_id)
        if self._is_refused:
            raise redislock.Error(
                f"the stream {self._stream.key} belongs to another database than {self._database.url}, so "
                "this relay copies nothing; correct --database. If the stream must move to this database, "
                "run the relay once with --claim-stream"
            )

    # ---- In the database

    def _shows_rows(self) -> bool:
        """Return whether the table has a row of the stream that the relay's user may read."""
        stream = account_changes.c.stream
        try:
            return bool(self._database.read(sa.select(stream).where(stream == self._stream.key).limit(1)))
        except redislock.ServerError:  # a relay needs only the right to insert
            return False

    def _own_id(self) -> str:
        """Return the database's id, or an empty text if it refuses to create or to show one."""
        if self._has_id:
            self._has_id = False  # after an error, the database may be another one
            with self._database.beside_table() as connection:
                own_id = _read_id(connection)
            if own_id:
                self._has_id = True
                return own_id
        if _is_recent(self._database_failed_at, _DATABASE_RETRY_INTERVAL):
            return ""
        try:
            own_id = self._read_or_create_id()
        except ReadOnlyError:  # it cannot copy either, and must not do so unchecked after a promotion
            raise
        except redislock.ServerError as error:
            if self._database_failed_at is None:
                _warn(f"it cannot create or read the table {database_id.name}: {error}")
            self._database_failed_at = time.monotonic()
            return ""
        self._has_id, self._database_failed_at = True, None
        return own_id

    def _read_or_create_id(self) -> str:
        with self._database.beside_table(defines=True) as connection:
            database_id.create(connection, checkfirst=True)
            if not _read_id(connection):
                connection.execute(database_id.insert().values(id=secrets.token_hex(16)))
            return _read_id(connection)

    # ---- In Redis

    def _ask_for_owner(self, own_id: str) -> None:
        """Update the last answer. It remains if Redis has lost the id, and this relay was refused."""
        owner = self._ask(self._stream.owner)
        if owner == "" and not self._is_refused:
            self._database.wait_for_standby()  # otherwise a failover could give the database a new id
            owner = self._ask(lambda: self._stream.offer_owner(own_id))
        self._owner = owner or self._owner

    def _ask(self, request: Callable[[], str]) -> str | None:
        """Return the answer, or None if there is none although the stream may be readable."""
        try:
            answer = request()
        except redislock.Error as error:
            if not self._stream.is_on_cluster and not isinstance(error, redislock.ServerError):
                raise
            if self._master_failed_at is None and not self._owner:
                _warn(f"Redis does not name the stream's database: {error}")
            self._master_failed_at = time.monotonic()
            return None
        self._master_failed_at = None
        return answer


def _read_id(connection: sa.Connection) -> str:
    return connection.scalar(sa.select(sa.func.min(database_id.c.id))) or ""


def _is_recent(moment: float | None, seconds: float) -> bool:
    return moment is not None and time.monotonic() < moment + seconds


def _warn(reason: str) -> None:
    _logger.warning("the relay cannot check that its database is the right one, because %s", reason)
