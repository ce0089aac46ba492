"""Runs the calls of the blocking client. `_async_runner` does the same for asyncio."""

from __future__ import annotations

import contextlib
import threading
import time
import weakref
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

import sqlalchemy as sa
from sqlalchemy.orm import Session

from redislock._base.fork import notice_fork, reset_in_child
from redislock.sql._call import FAILURES
from redislock.sql._database import for_call

if TYPE_CHECKING:
    from collections.abc import Iterator

    from redislock.sql._call import Call
    from redislock.sql._database import Database

T = TypeVar("T")
Engine: TypeAlias = sa.Engine
Connection: TypeAlias = sa.Connection | Session


class Runner:
    """Connects, waits and repeats as a `Call` decides."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._queue = _Queue(database.max_calls)

    def run(self, call: Call[T], connection: Connection | None) -> T:
        """Return the result of the call's work."""
        notice_fork()
        if connection is not None:
            return call.run_in(connection)
        while True:
            try:
                with self._queue.turn(call) if call.is_limited else contextlib.nullcontext():
                    call.prepare_attempt()
                    with for_call(), self._database.engine.connect() as own:
                        return call.attempt(own)
            except FAILURES as error:
                pause = call.pause_after(error)
            time.sleep(pause)

    def close(self) -> None:
        """Refuse further calls. Close the connections, unless the engine belongs to the application."""
        notice_fork()
        self._database.is_closed = True
        if self._database.is_own:
            self._database.engine.dispose()


class _Queue:
    """Lets the first `size` calls run, in the order of their arrival. `threading.Semaphore` has no order."""

    def __init__(self, size: int) -> None:
        self._size = size
        self.clear()
        _queues.add(self)

    def clear(self) -> None:
        self._lock = threading.Lock()
        self._calls: list[threading.Event] = []

    @contextlib.contextmanager
    def turn(self, call: Call[Any]) -> Iterator[None]:
        may_run = threading.Event()
        try:
            with self._lock:
                self._calls.append(may_run)
                if len(self._calls) <= self._size:
                    may_run.set()
            if not may_run.wait(call.remaining):
                raise call.give_up()
            yield
        finally:
            with self._lock:
                self._calls = [each for each in self._calls if each is not may_run]
                if len(self._calls) >= self._size:
                    self._calls[self._size - 1].set()


def _after_fork_in_child() -> None:
    for queue in _queues:
        queue.clear()  # the calls of the parent's other threads never end here


_queues: weakref.WeakSet[_Queue] = weakref.WeakSet()
reset_in_child(_after_fork_in_child)
