"""Exceptions like those of a signal handler, which Python runs at each call, and after a call of C code."""

import gc
import itertools
import sys

from shared.suite.sampling import is_chosen


class InterruptionError(Exception):
    pass


def interrupt_each_call(function, *, after_c_calls=True, sampled=False):
    """Call `function(number)` repeatedly, and interrupt another call of redislock's Python code each time.

    Yields `number` and the name of the interrupted function, until a run was not interrupted. Meanwhile, the
    exception keeps its frames alive, as in a notebook. Fails if the exception does not reach the caller.

    Use the same names of locks in all runs. Otherwise the cleanup of old names makes each run longer.

    `sampled` leaves a third of the calls, with the first and the last one. A complete run reveals the last
    one. It yields None as the name, so that the caller can clean up.
    """
    number, latest = 0, -1
    while True:
        error, calls = _interrupt(function, number, after_c_calls)
        if error is not None:
            yield number, str(error)
            latest = number
            number = next(later for later in itertools.count(latest + 1) if not sampled or is_chosen(later))
        elif latest < calls - 1:  # the last call was left out
            yield number, None
            number = calls - 1
        else:
            break
    assert latest >= 5


def interrupt_next_call(name):
    """Interrupt the next call of a function of redislock with this name, before its first line.

    The test needs the fixture `profiling`.
    """

    def interrupt(frame, event, _):
        if event == "call" and frame.f_code.co_name == name and "redislock." in frame.f_globals["__name__"]:
            raise InterruptionError(name)  # this also removes the profile function

    sys.setprofile(interrupt)


def is_interruptible(frame, event, called):
    """Return whether Python runs signal handlers at this event of a profile function."""
    if event == "c_return":  # none runs between a native `__enter__` and its block
        return called.__name__ != "__enter__"
    # Python also reports a call when it closes a generator, but runs no handler then.
    return event == "call" and frame.f_code.co_name != "<genexpr>"


def _interrupt(function, number, after_c_calls):
    """Return the exception, or None, and the number of calls that the run has reached."""
    places = []

    def count(frame, event, called):
        if event == "c_return" and not after_c_calls:
            return
        if frame.f_globals.get("__name__", "").startswith(("redislock.", "weakref")) and is_interruptible(
            frame, event, called
        ):
            places.append(frame.f_code.co_name)
            if len(places) > number:
                raise InterruptionError(places[-1])

    gc.disable()  # otherwise, the finalizer of an earlier test's client could be interrupted instead
    sys.setprofile(count)
    try:
        function(number)
    except InterruptionError as error:
        return error, len(places)
    finally:
        sys.setprofile(None)
        gc.enable()
    assert len(places) <= number, f"the exception in {places[-1]} was swallowed"
    return None, len(places)
