"""Lets a greenlet wait while another one stops the run: `Stops`."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Final

import gevent

if TYPE_CHECKING:
    from locust.runners import Runner

_MAX_WAIT: Final = 60.0  # seconds after --stop-timeout; as long as Locust's master waits for its workers


class Stops:
    """The calls of a runner's `stop` that have not returned.

    Locust lets them overlap. The second call then kills users during their requests, or it returns before the
    consistency check has ended. A lock could cause a deadlock, because users may call `stop`, too.
    """

    def __init__(self) -> None:
        self._deadlines: list[float] = []

    def follow(self, runner: Runner) -> None:
        """Record the calls from now on."""
        stop = runner.stop

        def recorded_stop(*args: Any, **kwargs: Any) -> None:
            deadline = time.monotonic() + (runner.environment.stop_timeout or 0) + _MAX_WAIT
            self._deadlines.append(deadline)
            try:
                stop(*args, **kwargs)
            finally:
                self._deadlines.remove(deadline)

        runner.stop = recorded_stop  # type: ignore[method-assign]

    def wait(self) -> None:
        """Wait until each call has returned or passed its deadline."""
        while any(time.monotonic() < deadline for deadline in self._deadlines):
            gevent.sleep(0.01)
