"""Lets the calls of a user finish before Locust kills the user: `CallGate`."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

import gevent
from gevent.event import Event

if TYPE_CHECKING:
    from collections.abc import Iterator


# Seconds. By default, a call ends after 5 s. A master waits 10 s for the last counts of its workers.
_MAX_WAIT: Final = 6.0


class CallGate:
    """A context manager for the calls of one user. While the user is being stopped, no new call begins."""

    def __init__(self) -> None:
        self._in_flight = 0
        self._all_finished = Event()
        self._user_stopped: Event | None = None  # exists while the gate is closed

    def __enter__(self) -> None:
        if self._user_stopped is not None:
            self._user_stopped.wait()  # the user is killed here
        self._in_flight += 1

    def __exit__(self, *_: object) -> None:
        self._in_flight -= 1
        if self._user_stopped is not None and not self._in_flight:
            self._all_finished.set()

    @contextlib.contextmanager
    def closed(self) -> Iterator[None]:
        """Wait for the calls in flight, then run the block, which kills the user."""
        self._user_stopped = user_stopped = Event()
        if self._in_flight:
            self._all_finished.clear()
            self._all_finished.wait(_MAX_WAIT)
        # Open the gate for calls in `on_stop`. The event loop runs this just before it kills the user.
        gevent.get_hub().loop.run_callback(self._open)
        try:
            yield
        finally:
            user_stopped.set()  # other greenlets of this user continue

    def _open(self) -> None:
        self._user_stopped = None
