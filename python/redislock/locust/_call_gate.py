"""Lets the calls of a user and its greenlets finish before the user ends: `CallGate`."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING, Final, TypeVar

import gevent
from gevent.event import Event

from redislock import ClosedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

R = TypeVar("R")

# Seconds. By default, a call ends after 5 s. A master waits 10 s for the last counts of its workers.
_MAX_WAIT: Final = 6.0
_MAX_WAIT_AFTER_KILL: Final = 1.0


class _UserEndedError(ClosedError):
    """Ends a greenlet that outlives its user. This is normal, so gevent prints no traceback."""


class CallGate:
    """A context manager for the calls of one user, which may come from several greenlets.

    While the user is being stopped, new calls wait. After its end, they raise `redislock.ClosedError`.
    """

    def __init__(self) -> None:
        self._in_flight = 0
        self._senders: list[gevent.Greenlet] = []  # those of the calls in flight that have no result yet
        self._all_finished = Event()
        self._opened: Event | None = None  # exists while the gate is closed
        self._has_ended = False
        self._wait_left = _MAX_WAIT  # for `closed` and `end` together

    def __enter__(self) -> None:
        while self._opened is not None:
            self._opened.wait()  # the user is killed here
        if self._has_ended:
            gevent.sleep(0)  # a loop that ignores errors must not block the process
            raise _UserEndedError("the user has stopped; wait for its greenlets in the task or in on_stop")
        self._in_flight += 1

    def __exit__(self, *_: object) -> None:
        self._in_flight -= 1
        if not self._in_flight and (self._opened is not None or self._has_ended):
            self._all_finished.set()

    def send(self, request: Callable[[], R]) -> R:
        """Make the request of a call that has entered the gate. `end` may kill the greenlet meanwhile."""
        sender = gevent.getcurrent()
        self._senders.append(sender)
        try:
            return request()
        finally:
            self._senders.remove(sender)

    @contextlib.contextmanager
    def closed(self) -> Iterator[None]:
        """Wait for the calls in flight, then run the block, which kills the user."""
        self._opened = self._opened or Event()
        try:
            self._wait_for_calls()
        finally:
            # Open the gate for `on_stop`, which may make calls, or wait for greenlets that do.
            # The event loop runs this just before it kills the user, and wakes the waiting calls after that.
            gevent.get_hub().loop.run_callback(self._open)
        yield

    def end(self) -> None:
        """Refuse new calls, and wait for those in flight.

        If they take too long, or if Locust kills the waiting user, kill them. They then count as unknown.
        """
        self._has_ended = True
        hub = gevent.get_hub()
        if _UserEndedError not in hub.NOT_ERROR:
            hub.NOT_ERROR += (_UserEndedError,)
        try:
            self._wait_for_calls()
        finally:
            if self._senders:
                for sender in self._senders:
                    gevent.kill(sender)  # does not wait
                self._all_finished.clear()
                self._all_finished.wait(_MAX_WAIT_AFTER_KILL)

    def _wait_for_calls(self) -> None:
        if self._in_flight:
            deadline = time.monotonic() + self._wait_left
            self._all_finished.clear()
            self._all_finished.wait(self._wait_left)
            self._wait_left = max(0.0, deadline - time.monotonic())

    def _open(self) -> None:
        opened, self._opened = self._opened, None
        if opened is not None:  # two stops of the user may overlap
            opened.set()
