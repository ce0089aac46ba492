"""Runs the calls of the blocking client. `_async_runner` does the same for asyncio."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, TypeAlias, TypeVar

import sqlalchemy as sa
from sqlalchemy.orm import Session

from redislock.sql._call import FAILURES

if TYPE_CHECKING:
    from redislock.sql._call import Call
    from redislock.sql._database import Database

T = TypeVar("T")
Engine: TypeAlias = sa.Engine
Connection: TypeAlias = sa.Connection | Session


class Runner:
    """Connects, waits and repeats as a `Call` decides."""

    def __init__(self, database: Database) -> None:
        self._database = database

    def run(self, call: Call[T], connection: Connection | None) -> T:
        """Return the result of the call's work."""
        if connection is not None:
            return call.run_in(connection)
        while True:
            call.prepare_attempt()
            try:
                with self._database.engine_for_calls.connect() as own:
                    return call.attempt(own)
            except FAILURES as error:
                pause = call.pause_after(error)
            time.sleep(pause)

    def close(self) -> None:
        """Refuse further calls. Close the connections, unless the engine belongs to the application."""
        self._database.is_closed = True
        if self._database.is_own:
            self._database.engine.dispose()
