"""Remembers how often each owner (thread, greenlet, task or process) has acquired a lock.

See "Who owns a lock" in architecture.md.
"""

from __future__ import annotations

import os
import weakref
from typing import TYPE_CHECKING, Any

from redislock._base.fork import notice_fork
from redislock._base.state_lock import state_lock

if TYPE_CHECKING:
    from collections.abc import Hashable
    from types import FrameType

    from redislock._base.guard import GuardedCall
    from redislock._locks.scope import Owner

_CLEANUP_SIZE = 64  # entries; beyond this number, those of ended owners and deleted locks are removed


def _place_of(frame: FrameType | None) -> tuple[int, int]:
    """Return what identifies a frame: a running function, generator or coroutine.

    The address of its code distinguishes it from ended ones, which may have had the same address.
    """
    return id(frame), id(frame and frame.f_code)


class Block:
    """A `with` block in this frame. `held` is the `HeldLock` that it has acquired."""

    __slots__ = ("held", "place")

    def __init__(self, frame: FrameType | None) -> None:
        self.place = _place_of(frame)
        self.held: Any = None


class State(dict[Any, str]):
    """The `HeldLock` objects that one owner has not released, the latest last.

    For permits and read locks of the process, the value is the id of the thread, greenlet or task that has
    acquired them. Other threads can change this dict at any time, so iterate over a `copy`, which is atomic.

    The keys of `blocks` are the owner's open `with` blocks, the innermost last.
    """

    __slots__ = ("__weakref__", "blocks", "process", "ref")

    def __init__(self) -> None:
        super().__init__()
        self.blocks: dict[Block, None] = {}
        self.process = os.getpid()
        self.ref = weakref.ref(self)

    def latest(self) -> Any:
        """Return the latest `HeldLock`, or None."""
        return next(reversed(self.copy()), None)

    def remove_lost(self, caller_id: str) -> None:
        """Forget what this caller has acquired and no longer holds."""
        for held, holder_id in self.copy().items():
            if holder_id == caller_id and held.remaining == 0.0:
                self.pop(held, None)

    def next_to_release(self, caller_id: str) -> Any:
        """Return the latest permit that nobody is releasing, if possible one of the caller; or None."""
        of_other = None
        for held, holder_id in reversed(self.copy().items()):
            if held._unclaimed:
                if holder_id == caller_id:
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
                if key() is None and not state.blocks and all(held.remaining == 0.0 for held in state.copy()):
                    self.pop(key, None)
            self.cleanup_size = max(_CLEANUP_SIZE, 2 * len(self))
        return self.setdefault(owner.key, State())

    def leave_block(self, caller: Owner, call: GuardedCall) -> Any:
        """Return the `HeldLock` that this call of `__exit__` has to release, or None.

        The result is the same if this is repeated for the same call, also after an exception.
        """
        while not call.has_subject:
            state, block = self._find_block(self.of(caller), _place_of(call.frame))
            held = block and block.held
            try:
                if block is not None:
                    del state.blocks[block]  # atomic, and not a call: rule "store last" in architecture.md
            except KeyError:  # another thread has just left this block
                continue
            call.subject, call.has_subject = held, True
        return call.subject

    def _find_block(self, own: State, place: tuple[int, int]) -> tuple[State, Block | None]:
        """Return the block that ends now, and the state in which it is open. `own` is that of the caller.

        It may have begun in another thread or task, but in the same frame. Only with an `ExitStack`, or if
        `__exit__` is called directly, the frame differs. Then this is the innermost block of the caller or,
        if the caller has no open block, of the latest owner that has one.
        """
        blocks = list(own.blocks)  # a copy, because another thread may end one of them
        if blocks and blocks[-1].place == place and own.process == os.getpid():  # nearly always
            return own, blocks[-1]
        for wanted in (place, None):
            for state in (own, *reversed(list(self.values()))):
                if not state.blocks or state.process != os.getpid():
                    continue
                for block in reversed(list(state.blocks)):
                    if wanted in {None, block.place}:
                        return state, block
        return own, None


class ReentrantStates:
    """The `States` of a client's reentrant locks. Only the lock objects keep them alive.

    Not a `WeakValueDictionary`: it runs Python code when a value is deleted, and Python would ignore the
    exception of a signal handler there.
    """

    def __init__(self) -> None:
        self._references: dict[Hashable, weakref.ref[States]] = {}
        self._cleanup_size = _CLEANUP_SIZE

    def of(self, identity: Hashable) -> States:
        """Return the `States` that the locks with this identity share."""
        states = self._find(identity)
        if states is not None:
            return states
        notice_fork()
        with state_lock:
            states = self._find(identity)
            if states is None:
                self._remove_deleted()
                states = States()
                self._references[identity] = weakref.ref(states)
            return states

    def _find(self, identity: Hashable) -> States | None:
        reference = self._references.get(identity)
        return None if reference is None else reference()

    def _remove_deleted(self) -> None:
        if len(self._references) >= self._cleanup_size:
            for identity, reference in self._references.copy().items():
                if reference() is None:
                    self._references.pop(identity, None)
            self._cleanup_size = max(_CLEANUP_SIZE, 2 * len(self._references))
