"""The functions of the lock classes that differ in asyncio: find the owner, sleep, run callbacks.

`caller` has the same functions for threads and greenlets.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar

from redislock._locks.callbacks import loop_runner as callback_runner
from redislock._locks.scope import act_for, party_of
from redislock._locks.scope import owner_in_task as find_owner
from redislock._locks.scope import running_task as find_waiter

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

__all__ = ["callback_runner", "find_owner", "find_waiter", "for_caller", "party_of", "sleep"]

P = ParamSpec("P")
R = TypeVar("R")

sleep = asyncio.sleep


def for_caller(method: Callable[P, Coroutine[Any, Any, R]]) -> Callable[P, Coroutine[Any, Any, R]]:
    """Decorate a coroutine method so that the owner of the lock is the task that called the method.

    Another task may run the coroutine: ``asyncio.wait_for(lock.acquire(), 1)`` creates one up to Python 3.11.
    """

    @functools.wraps(method)
    def call(*args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]:
        return act_for(find_owner(), method(*args, **kwargs))

    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(call)
    # asyncio.iscoroutinefunction looks for this attribute.
    call._is_coroutine = asyncio.coroutines._is_coroutine  # type: ignore[attr-defined]
    return call
