"""Runs the calls of the asyncio client. `_runner` does the same for threads."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_scoped_session

from redislock.sql._call import FAILURES

if TYPE_CHECKING:
    from redislock.sql._call import Call
    from redislock.sql._database import Database

T = TypeVar("T")
Engine: TypeAlias = AsyncEngine
Connection: TypeAlias = AsyncConnection | AsyncSession


class Runner:
    """Connects, waits and repeats as a `Call` decides.

    The attempts run in a task of their own. When this task is cancelled, psycopg waits until the server has
    ended the statement. The caller does not have to wait for this, so it always returns at its deadline.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._tasks: set[asyncio.Task[Any]] = set()
        self._permits = asyncio.Semaphore(database.max_calls)

    async def run(self, call: Call[T], connection: Connection | None) -> T:
        """Return the result of the call's work."""
        if connection is not None:
            return await _to_connection(connection).run_sync(call.run_in)
        task = asyncio.ensure_future(self._make_attempts(call))
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        try:
            await asyncio.wait([task], timeout=call.remaining)
        except asyncio.CancelledError:
            call.give_up()
            task.cancel()
            raise
        if task.done():
            return task.result()
        task.cancel()
        raise call.give_up()

    async def aclose(self) -> None:
        """Refuse further calls, and wait for the others. Close an engine that the client has created."""
        self._database.is_closed = True
        if self._tasks:
            await asyncio.wait(self._tasks)
        if self._database.is_own:
            await self._database.engine.dispose()

    async def _make_attempts(self, call: Call[T]) -> T:
        engine: AsyncEngine = self._database.engine_for_calls
        while True:
            try:
                async with self._permits if call.is_limited else contextlib.nullcontext():
                    call.prepare_attempt()
                    async with engine.connect() as own:
                        return await own.run_sync(call.attempt)
            except FAILURES as error:
                pause = call.pause_after(error)
            await asyncio.sleep(pause)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # otherwise asyncio logs the error of a call that has given up


def _to_connection(given: object) -> Connection:
    found = given() if isinstance(given, async_scoped_session) else given
    if not isinstance(found, AsyncConnection | AsyncSession):
        raise TypeError(
            f"connection must be an AsyncConnection or an AsyncSession, not {type(given).__name__}"
        )
    return found
