"""The functions of the lock classes that differ outside asyncio: find the owner, sleep, run callbacks.

`async_caller` has the same functions for asyncio.
"""

from __future__ import annotations

import sys
import time

from redislock._base.waiters import hub_of_this_thread
from redislock._locks.callbacks import hub_or_thread_runner as callback_runner
from redislock._locks.loop_party import blocking_party as party_of
from redislock._locks.scope import owner_here as find_owner
from redislock._locks.scope import owner_here as find_waiter

__all__ = ["callback_runner", "find_owner", "find_waiter", "party_of", "sleep"]

_LONGEST_SLEEP = 0.5  # seconds; `PyThreadState_SetAsyncExc` does not interrupt `time.sleep`


def sleep(seconds: float) -> None:
    """Block this thread, or only this greenlet if the thread has a gevent hub."""
    if "gevent" in sys.modules and hub_of_this_thread() is not None:
        import gevent

        gevent.sleep(seconds)
        return
    while seconds > _LONGEST_SLEEP:
        time.sleep(_LONGEST_SLEEP)
        seconds -= _LONGEST_SLEEP
    time.sleep(seconds)
