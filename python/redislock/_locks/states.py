"""Remembers how often each owner (thread, greenlet, task or process) has acquired a lock.

See "Who owns a lock" in architecture.md.
"""

from __future__ import annotations

import itertools
import os
import sys
import weakref
from typing import TYPE_CHECKING, Any

from redislock._base.fork import notice_fork
from redislock._base.state_lock import state_lock

if TYPE_CHECKING:
    from collections.abc import Hashable, MutableMapping

    from redislock._base.client_parts import ClientParts
    from redislock._locks.scope import Owner

_CLEANUP_SIZE = 64  # owners of one lock; beyond this number, owners that have ended are removed

Block = tuple[int, int, int]
"""Identifies a `with` block. The first two numbers identify the frame that contains it."""

_numbers = itertools.count()


def block_here() -> Block:
    """Return a new key for the `with` block whose `__enter__` or `__exit__` calls this function.

    A frame is a running function, generator or coroutine. The address of its code distinguishes it from ended
    ones, which may have had the same address.
    """
    frame = sys._getframe(1).f_back
    return id(frame), id(frame and frame.f_code), next(_numbers)


class State(dict[Any, str]):
    """The `HeldLock` objects that one owner has not released, the latest last.

    For permits and read locks of the process, the value is the id of the thread, greenlet or task that has
    acquired them. Other threads can change this dict at any time, so iterate over a `copy`, which is atomic.

    `blocks` contains what the owner's open `with` blocks have acquired, the innermost last. `in_block` is
    true while the owner acquires the lock for a new block.
    """

    __slots__ = ("__weakref__", "blocks", "in_block", "process", "ref")

    def __init__(self) -> None:
        super().__init__()
        self.blocks: dict[Block, Any] = {}
        self.in_block = False
        self.process = os.getpid()
        self.ref = weakref.ref(self)

    def latest(self) -> Any:
        """Return the latest `HeldLock`, or None."""
        return next(reversed(self.copy()), None)

    def remove_lost(self, caller_id: str) -> None:
        """Forget what this caller has acquired and no longer holds."""
        for held, each in self.copy().items():
            if each == caller_id and held.remaining == 0.0:
                self.pop(held, None)

    def next_to_release(self, caller_id: str) -> Any:
        """Return the latest permit that nobody is releasing, if possible one of the caller; or None."""
        of_other = None
        for held, each in reversed(self.copy().items()):
            if held._unclaimed:
                if each == caller_id:
                    return held
                of_other = of_other or held
        return of_other


class States(dict["weakref.ref[Owner]", State]):
    """The states of a lock by owner. Reentrant locks with the same name and client share one object."""

    __slots__ = ("__weakref__", "cleanup_size")

    def __init__(self) -> None:
        super().__init__()
        self.cleanup_size = _CLEANUP_SIZE  # at this number of owners, `_add` removes those that have ended

    def of(self, owner: Owner) -> State:
        """Return the state of an owner; create it if necessary."""
        state = self.get(owner.key)
        return self._add(owner) if state is None else state

    def _add(self, owner: Owner) -> State:
        if len(self) >= self.cleanup_size:
            # Keep the states of living owners, even if empty: an owner may be waiting for the lock. Of
            # owners that have ended, keep only locks that are still held, and those of open blocks.
            for key, state in self.copy().items():
                if key() is None and not state.blocks and all(each.remaining == 0.0 for each in state.copy()):
                    self.pop(key, None)
            self.cleanup_size = max(_CLEANUP_SIZE, 2 * len(self))
        return self.setdefault(owner.key, State())

    def leave_block(self, caller: Owner, block: Block) -> Any:
        """Return what the `with` block that ends now had acquired, or None.

        It may have begun in another thread or task, but in the same frame. Only with an `ExitStack`, or if
        `__exit__` is called directly, the frame differs. Then this is the innermost block of the caller or,
        if the caller has no open block, of the latest owner that has one.
        """
        own = self.of(caller)
        blocks = list(own.blocks)  # a copy, because another thread may end one of them
        if blocks and blocks[-1][:2] == block[:2] and own.process == os.getpid():  # nearly always
            return own.blocks.pop(blocks[-1], None)
        for frame in (block[:2], None):
            for state in (own, *reversed(list(self.values()))):
                if not state.blocks or state.process != os.getpid():
                    continue
                for each in reversed(list(state.blocks)):
                    # None: another thread has just left this block.
                    if frame in {None, each[:2]} and (acquired := state.blocks.pop(each, None)) is not None:
                        return acquired
        return None


def states_for(client: ClientParts, identity: Hashable, *, reentrant: bool) -> States:
    """Return the `States` for a new lock. Reentrant locks of a client with equal `identity` share them."""
    if not reentrant:
        return States()
    registry: MutableMapping[Hashable, States] = client._reentrant
    states = registry.get(identity)
    if states is not None:
        return states
    notice_fork()
    with state_lock:  # `setdefault` of this class is not atomic
        return registry.setdefault(identity, States())
