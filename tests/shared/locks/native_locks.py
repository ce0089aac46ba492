"""Acquire locks through the native core, without the public API."""

import itertools
import os
import weakref
from collections.abc import Sequence
from typing import Any

from redislock import _core
from redislock._base.options import make_options
from redislock._base.waiters import BlockingWaiter

_callers = itertools.count(1)
_all_lockers: weakref.WeakSet[Locker] = weakref.WeakSet()


def _after_fork_in_child() -> None:
    for locker in list(_all_lockers):
        locker.abandon_after_fork()


os.register_at_fork(after_in_child=_after_fork_in_child)


def make_token(caller: str | None = None) -> bytes:
    """Return a token for the caller, by default a new one."""
    return _core.make_token(caller or f"t{next(_callers)}")


def queue_key(name: str) -> str:
    """Return the key of the queue of waiters for a lock."""
    return f"{{{name}}}:redislock:queue"


class Locker:
    """A client that acquires locks, from any number of threads."""

    def __init__(self, url: str, **options: Any) -> None:
        parsed = make_options(url, options)
        self._waiter = BlockingWaiter(parsed, None)
        self.locks = _core.Locks(parsed)
        _all_lockers.add(self)

    def run(self, operation: Any) -> Any:
        """Run an operation of `locks` to its end."""
        return self._waiter.run(operation)

    def acquire(
        self,
        names: str | bytes | Sequence[str | bytes],
        *,
        token: bytes | None = None,
        kind: str = "m",
        lease: float | None = 30.0,
        wait: float | None = 0.0,
        **more: Any,
    ) -> Any:
        """Acquire locks; return None if they are busy.

        Kinds: m mutex, p permit of a semaphore, r reader, w writer.
        """
        name_list = [names] if isinstance(names, (str, bytes)) else list(names)
        held = self.run(self.locks.acquire(name_list, kind, token or make_token(), lease, wait, **more))
        if held is not None:
            held.kept = True  # not released when this object is deleted
        return held

    def release(self, held_lock: Any) -> bool:
        """Release the lock; return whether it was still held."""
        released: bool = self.run(self.locks.release(held_lock))
        return released

    def abandon_after_fork(self) -> None:
        """Discard the parent's connections, as the clients do."""
        self._waiter.abandon_after_fork()

    def close(self) -> None:
        """Close the connections."""
        self._waiter.close()
