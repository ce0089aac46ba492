"""The locks of the blocking client in an asyncio event loop.

The blocking client stops the loop while it waits. So it must not wait for a lock that only another task of
this loop would release.
"""

from __future__ import annotations

import sys
import weakref
from typing import TYPE_CHECKING, Any

from redislock._locks.scope import Party, is_cell, parties_of_tasks, party_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from redislock import _core
    from redislock._locks.scope import Acquisition, Owner

_modules = sys.modules


class LoopParty(Party):
    """What a thread or greenlet has acquired while it ran an event loop, in any task and context."""

    __slots__ = ("loop", "tasks")

    def __init__(self, first: Party, loop: Any) -> None:
        super().__init__(first.owner_id, first.id)
        self.loop = weakref.ref(loop)
        # Not a `WeakKeyDictionary`, whose Python callback would ignore the exception of a signal handler.
        self.tasks: dict[weakref.ref[Acquisition], weakref.ref[Any]] = {}


class TaskParty(Party):
    """The current task or callback, for one call of the blocking client.

    All tasks of a loop have the same `id`, because all of them wait while one does. So the server finds
    deadlocks in which one task holds a lock and another one waits.
    """

    __slots__ = ("_context", "_is_thread", "_loop", "_task")

    def __init__(self, owner: Owner, loop: Any) -> None:
        self._context = party_of(owner)  # a task may have inherited it, and share it with others
        shared = owner.loop_party
        if not (isinstance(shared, LoopParty) and shared.loop() is loop):
            owner.loop_party = shared = LoopParty(self._context, loop)
        super().__init__(shared.owner_id, shared.id)
        self._loop = shared
        self._task = _modules["asyncio"].current_task(loop)
        self._is_thread = owner.runner is None

    def _is_own(self, acquisition: Acquisition) -> bool:
        """Return whether something in the caller's context is not that of another task that still runs."""
        reference = self._loop.tasks.get(weakref.ref(acquisition))
        task = None if reference is None else reference()
        if task is None or task is self._task or task.done():
            return True
        return self._task is not None and is_cell(self._task)

    def acquired(self, key: bytes) -> list[Acquisition]:
        return [acquisition for acquisition in self._context.acquired(key) if self._is_own(acquisition)]

    def remember(self, acquisition: Acquisition, keys: Iterable[bytes]) -> None:
        self._context.remember(acquisition, keys)
        self._loop.remember(acquisition, keys)
        if self._task is not None:
            tasks = self._loop.tasks
            tasks[weakref.ref(acquisition, tasks.pop)] = weakref.ref(self._task)

    def blocking_locks(self, keys: Iterable[bytes], kind: str) -> list[_core.HeldLock]:
        in_context = [acquisition for key in keys for acquisition in self._context.acquired(key)]
        of_others = [acquisition._endless() for acquisition in in_context if not self._is_own(acquisition)]
        return [lock for lock in self._context.blocking_locks(keys, kind) if lock not in of_others]

    def locks_of_other_tasks(self, keys: Iterable[bytes], kind: str) -> list[_core.HeldLock]:
        # While a greenlet waits, the loop may continue in another one.
        with_asyncio_client = parties_of_tasks(self._loop.loop()) if self._is_thread else []
        own = self.blocking_locks(keys, kind)
        return [
            lock
            for party in (self._loop, *with_asyncio_client)
            for lock in party.blocking_locks(keys, kind)
            if lock not in own
        ]


def blocking_party(owner: Owner) -> Party:
    """Return the party of an owner that calls the blocking client."""
    # The public get_running_loop() raises if no loop runs. Another thread may be importing asyncio.
    find_loop = getattr(_modules.get("asyncio"), "_get_running_loop", None)
    loop = None if find_loop is None or owner.party else find_loop()
    return party_of(owner) if loop is None else TaskParty(owner, loop)
