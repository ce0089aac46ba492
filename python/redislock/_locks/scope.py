"""The possible owners of a lock in this process: threads, greenlets, tasks, and the process itself.

An `Owner` lives as long as its thread, greenlet or task. A forked child has new owners, so it does not own
its parent's locks. A `Party` remembers what was acquired, so that nobody waits for a lock of their own.
See "Who owns a lock" in architecture.md.
"""

from __future__ import annotations

import contextlib
import contextvars
import itertools
import sys
import threading
import weakref
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from redislock import _core
from redislock._base.fork import notice_fork, reset_in_child
from redislock._base.waiters import Anchor, hub_of_this_thread, in_ipython, is_patched_by_eventlet

if TYPE_CHECKING:
    from collections.abc import Coroutine, Iterable, MutableMapping

R = TypeVar("R")

_modules = sys.modules
_numbers = itertools.count(1)


class Acquisition(Protocol):
    """A lock that an owner has acquired: a `HeldLock` or an `OnceTurn`."""

    def _endless(self) -> _core.HeldLock | None:
        """Return the native lock if it is held until somebody releases it, otherwise None."""


# Pairs of kinds (see `Target`): the kind of the lock that is held, and the kind that has to wait for it.
_EXCLUSIVE = frozenset({"mm", "pp", "ww", "wr", "rw"})

_CLEANUP_SIZE = 64  # if there are more names, `remember` removes those that are no longer in use


class Party:
    """Who can be part of a deadlock: a task, or a thread or greenlet in one context (`contextvars`).

    A thread of a pool serves one request after another, each in its own context. If the second request waits
    for a lock of the first one, this is no deadlock: the first one may continue in another thread and release
    the lock. So the thread has a separate party for each context. `id` is part of the tokens of its locks.

    `lender` is another owner that waits for this party. If this is the `borrower` of the lender's party, it
    may use the lender's reentrant locks. See `LentLocks`.
    """

    __slots__ = ("_acquired", "_cleanup_size", "borrower", "id", "lender", "owner_id")

    def __init__(self, owner_id: str, party_id: str) -> None:
        self.id = party_id
        self.owner_id = owner_id
        self.lender: Owner | None = None
        self.borrower: Party | None = None
        self._acquired: dict[bytes, list[weakref.ref[Acquisition]]] = {}  # by the name of the lock
        self._cleanup_size = _CLEANUP_SIZE

    def acquired(self, key: bytes) -> list[Acquisition]:
        """Return what the party may use with this name. Some of it may have been released."""
        lender = party_of(self.lender) if self.lender else None
        lent = lender.acquired(key) if lender and lender.borrower is self else []
        return lent + [
            acquisition
            for reference in self._acquired.get(key, ())
            if (acquisition := reference()) is not None
        ]

    def remember(self, acquisition: Acquisition, keys: Iterable[bytes]) -> None:
        """Remember that the party has acquired a lock."""
        new = weakref.ref(acquisition)
        for key in keys:
            self._acquired[key] = references = [
                reference for reference in self._acquired.get(key, ()) if reference() is not None
            ]
            references.append(new)
        if len(self._acquired) > self._cleanup_size:
            self._acquired = {
                key: key_references for key, key_references in self._acquired.items() if self.acquired(key)
            }
            self._cleanup_size = max(_CLEANUP_SIZE, 2 * len(self._acquired))

    def blocking_locks(self, keys: Iterable[bytes], kind: str) -> list[_core.HeldLock]:
        """Return the party's locks that would block an acquisition until the party releases them.

        They may be on another server: check whether this one stores their tokens, too.
        """
        blocking = party_of(self.lender).blocking_locks(keys, kind) if self.lender else []
        for key in keys:
            for reference in self._acquired.get(key, ()):  # loops: each acquisition pays for this
                acquisition = reference()
                lock = None if acquisition is None else acquisition._endless()
                if lock is not None and lock.kind + kind in _EXCLUSIVE:
                    blocking.append(lock)
        return blocking

    def locks_of_other_tasks(self, keys: Iterable[bytes], kind: str) -> list[_core.HeldLock]:  # noqa: ARG002
        """Return the same for the tasks that cannot run while this party waits. See `TaskParty`."""
        return []


class Owner:
    """A thread, greenlet, task or process that can hold locks.

    `id` is unique in the process, and empty for the process itself. `key` is a weak reference to this object,
    for use as a dictionary key. `runner` is a weak reference to the greenlet or task, otherwise None.
    """

    __slots__ = ("__weakref__", "id", "key", "lifetime", "loop_party", "party", "runner")

    def __init__(self, kind: str, runner: Any = None) -> None:
        self.id = f"{kind}{next(_numbers)}" if kind else ""
        self.key = weakref.ref(self)
        self.runner = None if runner is None else weakref.ref(runner)
        self.lifetime: _core.Lifetime | None = None  # see `lifetime_of`
        self.party = None if kind in {"t", "g"} else Party(self.id, self.id)  # see `party_of`
        self.loop_party: Party | None = None  # see `LoopParty`


_threads = threading.local()
_greenlets: MutableMapping[Any, Owner] = weakref.WeakKeyDictionary()
_tasks: weakref.WeakKeyDictionary[Any, Owner] = weakref.WeakKeyDictionary()
_process = Owner("")
_owner_override: contextvars.ContextVar[Owner | None] = contextvars.ContextVar(
    "redislock_owner", default=None
)
_party: contextvars.ContextVar[Party | None] = contextvars.ContextVar("redislock_party", default=None)


def whole_process() -> Owner:
    """Return the owner that stands for the whole process."""
    notice_fork()
    return _process


def owner_here() -> Owner:
    """Return the current greenlet if its thread has a gevent hub or eventlet is in use, else the thread."""
    notice_fork()
    if ("gevent" in _modules and hub_of_this_thread() is not None) or is_patched_by_eventlet():
        greenlet = _modules["greenlet"].getcurrent()
        if greenlet.parent is None:  # the main greenlet: the thread may own locks from before it had a hub
            return _owner_of_thread()
        return _greenlets.get(greenlet) or _greenlets.setdefault(greenlet, Owner("g", greenlet))
    return _owner_of_thread()


def _owner_of_thread() -> Owner:
    try:
        return _threads.owner  # type: ignore[no-any-return]
    except AttributeError:
        _threads.owner = owner = Owner("t")
        return owner
    except RuntimeError:  # gevent's and eventlet's `local` no longer work when Python closes generators
        if not sys.is_finalizing():
            raise
        return Owner("t")


async def act_for(owner: Owner, coroutine: Coroutine[Any, Any, R]) -> R:
    """Await a coroutine in which `owner_in_task` returns `owner`, whichever task runs it."""
    before = _owner_override.set(owner)
    try:
        return await coroutine
    finally:
        with contextlib.suppress(ValueError):  # an unfinished coroutine may be closed in another context
            _owner_override.reset(before)


def owner_in_task() -> Owner:
    """Return the owner for which the current asyncio task acts: see `act_for`, by default the task itself."""
    return _owner_override.get() or running_task()


def running_task() -> Owner:
    """Return the current asyncio task, or the thread if there is no task (in callbacks, outside of loops).

    All cells of a notebook are one owner, which ends with their event loop.
    """
    notice_fork()
    asyncio = _modules["asyncio"]
    loop = asyncio._get_running_loop()  # the public get_running_loop() raises if no loop runs
    task = None if loop is None else asyncio.current_task()
    if task is None:
        return owner_here()
    runner = loop if is_cell(task) else task
    return _tasks.get(runner) or _tasks.setdefault(runner, Owner("a", runner))


def is_cell(task: Any) -> bool:
    """Return whether a task runs a cell of a notebook."""
    return in_ipython() and getattr(task.get_coro(), "__name__", "") == "run_cell_async"


def parties_of_tasks(loop: Any) -> list[Party]:
    """Return the parties that use the asyncio client in this loop: its unfinished tasks, and its cells."""
    # A copy, because other threads add tasks.
    runners: list[Any] = [reference() for reference in _tasks.keyrefs()]
    return [
        party_of(_tasks[runner])
        for runner in runners
        if runner is loop or (hasattr(runner, "get_loop") and runner.get_loop() is loop and not runner.done())
    ]


def party_of(owner: Owner) -> Party:
    """Return the party of an owner in the current context."""
    party = owner.party or _party.get()
    if party is None or party.owner_id != owner.id:
        party = Party(owner.id, f"{owner.id[0]}{next(_numbers)}")
        _party.set(party)
    return party


class LentLocks:
    """The locks of an owner that waits for a task. Meanwhile, the task may use the reentrant ones.

    If the owner waits for several tasks, only one of them may: otherwise, they would hold a lock together.
    """

    def __init__(self, lender: Owner, waiter: Owner) -> None:
        """`waiter` is the task that waits: the lender, or one that acts for it (see `act_for`)."""
        self._lender = party_of(lender)
        self._waiter = party_of(waiter)
        # The same id, so that the server finds deadlocks of which both are part.
        self._borrower = Party("", self._waiter.id)
        self._borrower.lender = lender
        self._lender.borrower = self._lender.borrower or self._borrower

    async def use_in_task(self, coroutine: Coroutine[Any, Any, R]) -> R:
        """Await a coroutine. Call this in a new task."""
        _owner_override.set(None)
        owner = running_task()
        self._borrower.owner_id = owner.id
        owner.party = self._borrower
        return await coroutine

    def take_back(self, *, task_continues: bool) -> None:
        """End this, because the lender no longer waits."""
        self._borrower.lender = None
        if self._lender.borrower is self._borrower:
            self._lender.borrower = None
        if task_continues and self._waiter.id:  # from now on, they can wait for each other's locks
            self._waiter.id = f"a{next(_numbers)}"


def lifetime_of(owner: Owner, loop: _core.Lifetime | None) -> _core.Lifetime | None:
    """Return the lifetime of an owner. `loop` is that of its event loop, or None."""
    # Outside of tasks, for example in a callback, asyncio locks belong to a thread. They end with the loop.
    if owner is _process or (owner.runner is None and loop is not None):
        return loop
    if owner.lifetime is None:
        owner.lifetime = lifetime = _core.Lifetime(loop)
        runner = owner.runner and owner.runner()
        if owner.runner is None:
            _threads.anchor = runner = Anchor()  # deleted with the thread, which is the current one
        if runner is None:
            lifetime.end()
        elif hasattr(runner, "add_done_callback"):
            runner.add_done_callback(lambda _: lifetime.end())
        elif hasattr(runner, "rawlink"):
            runner.rawlink(lambda _: lifetime.end())
        elif is_patched_by_eventlet() and hasattr(runner, "link"):
            runner.link(lambda _: lifetime.end())
        else:  # a thread, or a plain greenlet
            weakref.finalize(runner, lifetime.end).atexit = False
    return owner.lifetime


def _after_fork_in_child() -> None:
    global _threads, _process  # noqa: PLW0603  # the child has its own owners
    _threads = threading.local()
    _greenlets.clear()
    _tasks.clear()
    _process = Owner("")


reset_in_child(_after_fork_in_child)
