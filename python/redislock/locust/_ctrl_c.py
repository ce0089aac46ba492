"""Raises the KeyboardInterrupt of Ctrl-C in the main greenlet, where Locust ends the run.

By default, Python raises it in the greenlet that happens to run. If that greenlet is about to count a
withdrawal, the count is lost, and the consistency check reports lost money. Also, some of Locust's greenlets
ignore the exception.
"""

from __future__ import annotations

import contextlib
import signal

import gevent
from gevent.hub import Hub


def interrupt_only_main_greenlet() -> None:
    """Replace Python's default handler of SIGINT. A program that has its own handler keeps it."""
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        with contextlib.suppress(ValueError):  # only the main thread can set a handler
            signal.signal(signal.SIGINT, _Handler())


class _Handler:
    """Lets a greenlet of gevent run until it waits. Other code, like the main program, is interrupted now.

    If the greenlet never waits, a second Ctrl-C interrupts it. `gevent.signal_handler` cannot do that.
    """

    def __init__(self) -> None:
        self._pending = False

    def __call__(self, *_: object) -> None:
        if self._pending or not isinstance(gevent.getcurrent(), (gevent.Greenlet, Hub)):
            raise KeyboardInterrupt
        self._pending = True
        gevent.get_hub().loop.run_callback_threadsafe(self._interrupt_main_greenlet)  # also wakes the loop

    def _interrupt_main_greenlet(self) -> None:
        self._pending = False
        gevent.get_hub().handle_system_error(KeyboardInterrupt, KeyboardInterrupt())
