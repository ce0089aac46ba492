"""Exceptions like those of a signal handler, which Python runs when it calls a function."""

import gc
import sys


class InterruptionError(Exception):
    pass


def interrupt_each_call(function):
    """Call `function(number)` repeatedly, and interrupt another call of redislock's Python code each time.

    Yields `number` and the name of the interrupted function, until a run was not interrupted.
    """
    number = 0
    while (interrupted := _interrupt(function, number)) is not None:
        yield number, interrupted
        number += 1
    assert number > 5


def _interrupt(function, number):
    calls = []

    def count(frame, event, _):
        if event == "call" and frame.f_globals.get("__name__", "").startswith("redislock."):
            calls.append(frame.f_code.co_name)
            if len(calls) > number:
                raise InterruptionError

    gc.disable()  # otherwise, the finalizer of an earlier test's client could be interrupted instead
    sys.setprofile(count)
    try:
        function(number)
    except InterruptionError:
        return calls[-1]
    finally:
        sys.setprofile(None)
        gc.enable()
    return None
