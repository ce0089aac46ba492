"""The locks of a client: mutexes, semaphores, read-write locks, and locks of several names.

`acquire` returns a `HeldLock`. The lock object also remembers it for its owner (thread, greenlet or task), so
that the owner can call `release` on the lock object itself.
"""

from __future__ import annotations

import sys
from types import EllipsisType
from typing import TYPE_CHECKING, Any, ClassVar

from redislock._base.durations import to_seconds
from redislock._base.errors import DeadlockError, LockBusyError, LockError, LockLostError
from redislock._base.generation import ASYNC
from redislock._base.guard import async_guarded
from redislock._base.pickling import NotPicklable
from redislock._base.waiters import in_ipython
from redislock._locks.async_caller import callback_runner, find_owner, find_waiter, for_caller, party_of
from redislock._locks.async_held import HeldLock, explained
from redislock._locks.callbacks import add_loss_listener, log_losses
from redislock._locks.scope import whole_process
from redislock._locks.states import Block, States
from redislock._locks.target import Target, stopped_loop_error, to_wait

if TYPE_CHECKING:
    from types import TracebackType

    from redislock import _core
    from redislock._base.client_parts import ClientParts
    from redislock._base.durations import Seconds
    from redislock._base.guard import GuardedCall
    from redislock._locks.scope import Owner, Party
    from redislock._locks.states import State
    from redislock._locks.target import LockOptions, Name

_ROUNDING = 0.001  # seconds; the server counts leases in milliseconds


class BaseLock(NotPicklable):
    """The base of all locks of a client."""

    __slots__ = ("__weakref__", "_owner", "_states", "_target")

    _instead_of_pickling = "create a lock with the same name in the other process"

    _kind: ClassVar[str] = "m"  # see `Target`
    _takes_several: ClassVar[bool] = False  # whether one owner may hold several permits or read locks

    def __init__(
        self, client: ClientParts, names: tuple[Name, ...], options: LockOptions, *, limit: int = 1
    ) -> None:
        if ASYNC and in_ipython() and not options.reentrant:
            options = options._replace(thread_local=False)  # otherwise, the lock would end with its cell
        self._target = target = Target(client, names, self._kind, options, limit)
        self._owner = find_owner if options.thread_local else whole_process
        self._states: States = (
            client._reentrant.of((self._kind, target.keys)) if options.reentrant else States()
        )

    @property
    def name(self) -> Any:
        """The name of the lock; a tuple of all names if there are several."""
        return self._target.label

    @for_caller
    async def acquire(self, *, wait: Seconds | EllipsisType | None = ...) -> HeldLock | None:
        """Acquire the lock for the caller, and wait for it if necessary.

        If the call is interrupted or cancelled, the lock is not acquired, and the caller leaves the queue.

        Args:
            wait: maximum seconds to wait. 0: do not wait. None: no limit. Default: the `wait` of the lock.

        Returns:
            The acquired lock, or None if it did not become free in time.

        Raises:
            DeadlockError: the wait would never end.
        """
        return await self._acquire(
            self._target.options.wait if isinstance(wait, EllipsisType) else to_wait(wait)
        )

    async def _acquire(self, wait: Seconds | None, block: Block | None = None) -> HeldLock | None:
        """Acquire the lock, for a `with` block if there is one."""
        owner, target = self._owner(), self._target
        state, party = self._states.of(owner), party_of(owner)
        if state or party.lender:
            held = await self._acquire_again(party, state, block)
            if held is not None:
                return held
        if wait is None and target.options.detect_deadlocks and target.options.thread_local:
            own = party.blocking_locks(target.keys, target.kind)
            stopped = party.locks_of_other_tasks(target.keys, target.kind)
            could_block = len(own) + len(stopped) >= target.limit
            if could_block and find_waiter() is owner:  # if another task waits, the owner can release
                await self._check_own_locks(party, own, stopped)
        operation = target.acquire(target.make_token(party.id), wait)
        try:
            native = await target.run(operation)
        except DeadlockError as error:
            error.lock_name = target.label
            raise
        if native is None:
            return None
        try:
            held = self._store(native, owner, state, block)
        except BaseException:
            native.give_back()
            raise
        native.kept = block is None  # rules "native guard" and "store last" in architecture.md
        return held

    def _caller_id(self) -> str:
        """Return what distinguishes the caller's permits from others of the same owner."""
        return find_owner().id if self._takes_several and not self._target.options.thread_local else ""

    def _store(self, native: _core.HeldLock, owner: Owner, state: State, block: Block | None) -> HeldLock:
        """Remember that the owner holds the lock. `state` is that of the owner."""
        target = self._target
        held = HeldLock(target, native, state)
        if block is not None:
            block.held = held
        if target.options.on_lost is not None:
            held._listener = add_loss_listener(held, native, target.options.on_lost, callback_runner())
        elif target.options.auto_renew:
            log_losses()
        if target.options.reentrant:
            held._references = self._states  # so that other lock objects of this name find it
        # The default is renewal until the release. With asyncio, it also ends when the loop closes.
        if ASYNC and block is not None:
            held._renew_during(None)
        if block is None:
            held._renew_during(owner)
        caller_id = self._caller_id() if self._takes_several else ""
        if not self._takes_several:
            state.clear()  # removes locks that were lost and never released
        elif state and self._kind == "r":  # the same, but other readers may still hold theirs
            state.remove_lost(caller_id)
        if target.options.thread_local:
            party_of(owner).remember(held, target.keys)
        state[held] = caller_id
        return held

    async def _check_own_locks(
        self, party: Party, own: list[_core.HeldLock], stopped: list[_core.HeldLock]
    ) -> None:
        """Raise `DeadlockError` if the caller would wait for its `own` locks, or those of `stopped` tasks."""
        target = self._target
        holders = await self._held_tokens({lock.token for lock in own + stopped})
        for name, tokens in zip(target.names, holders, strict=False):
            if len(tokens.intersection(lock.token for lock in own)) >= target.limit:
                raise target.own_lock_error(name, own[0], party.id)
            if len(tokens.intersection(lock.token for lock in own + stopped)) >= target.limit:
                held = f"permits of {name!r}" if target.kind == "p" else f"lock {name!r}"
                raise stopped_loop_error(f"holds {held}", target.make_token(party.id), target.label)

    async def _acquire_again(self, party: Party, state: State, block: Block | None) -> HeldLock | None:
        """Acquire a lock again that its owner holds; return None if it is not held or not reentrant."""
        latest: HeldLock | None = state.latest()
        # The permit of another caller stays, so that this caller can repeat its release.
        if latest is not None and latest._release_unknown and state.get(latest) == self._caller_id():
            latest._abandon()  # otherwise, the owner could wait for its own lock
            latest = state.latest()
        lender = party.lender if latest is None else None
        if lender is not None:
            lent = self._states.of(lender).latest()
            latest = lent if lent is not None and lent._is_held() else None
        if latest is None or not self._target.options.reentrant:
            return None
        if latest not in party.acquired(self._target.keys[0]):
            return None  # this thread acquired it for another request or task
        await self._ensure_lease(latest, latest._first or latest._target)
        held = HeldLock(self._target, latest._native, state, latest)
        held._references = self._states, latest  # `latest` has the on_lost callback
        try:
            if not held._begin_again():
                return None
            # The lender may end first.
            held._renew_during(self._owner() if block is None and lender is None else None)
            party.remember(held, self._target.keys)
            if block is not None:
                block.held = held
            state[held] = ""  # rule "store last" in architecture.md
        except BaseException:
            held._abandon()
            raise
        return held

    async def _ensure_lease(self, held: HeldLock, first: Target) -> None:
        """Give a holder that enters again the lease that it asks for. `first` has acquired the lock."""
        target, native = self._target, held._native
        lease, granted = to_seconds("lease", target.options.lease), native.lease
        if (lease is None and granted is not None) or (target.options.acks or 0) > (first.options.acks or 0):
            raise target.error(
                LockError,
                "Cannot acquire a lock again with lease=None or more acks: ask for them the first time",
            )
        if lease is not None and granted is not None and not native.lost:
            if target.options.auto_renew and not first.options.auto_renew:
                raise target.error(
                    LockError,
                    "Cannot acquire a lock again with renewal, because its lease is not renewed: "
                    "pass auto_renew=True the first time, or auto_renew=False now",
                )
            certain = granted if first.options.auto_renew else native.remaining or 0.0
            if lease > certain + _ROUNDING and not await first.run(first.extend(native, lease)):
                raise first.not_owned("acquire again", native)
        if native.lost:
            raise target.error(LockLostError, "Cannot acquire again a lock that was lost")

    @for_caller
    async def release(self) -> None:
        """Release the lock. If the caller has acquired it several times, this ends the latest acquisition.

        Raises:
            LockLostError: the lock was lost before.
            LockError: the caller does not hold it.
        """
        state = self._states.of(self._owner())
        while self._takes_several and (permit := state.next_to_release(self._caller_id())) is not None:
            try:
                del permit._unclaimed[0]  # atomic, and not a call: rule "store last" in architecture.md
            except IndexError:  # another thread was faster
                continue
            try:
                await permit.release()
            finally:
                if not permit._released:  # the call can be repeated
                    permit._unclaimed = [True]
            return
        held = state.latest()
        if held is None:
            raise await explained(self._target, self._target.not_held())
        await held.release()

    async def locked(self) -> bool:
        """Return whether any caller holds the lock; for a semaphore, whether all permits are taken."""
        target = self._target
        listing = await target.run(target.locks.list(target.keys, first=0))
        return any(lock["holding"] >= target.limit for lock in listing)

    @for_caller
    async def owned(self) -> bool:
        """Return whether the caller holds the lock, according to the server."""
        held = self._states.of(self._owner()).latest()
        return held is not None and all(await self._held_tokens({held.token}))

    async def _held_tokens(self, tokens: set[bytes]) -> list[set[bytes]]:
        """Return for each name which of these tokens hold it."""
        target = self._target
        listing = await target.run(target.locks.list(target.keys, first=0, tokens=tokens))
        return [tokens & {holder["token"] for holder in lock["holders"]} for lock in listing]

    async def __aenter__(self) -> HeldLock:
        block, caller = Block(sys._getframe().f_back), self._states.of(find_waiter())
        try:
            held = await self._acquire(self._target.options.wait, block)
            if held is not None:
                caller.blocks[block] = None  # rule "store last" in architecture.md
                return held
        except BaseException:
            if block.held is not None:
                block.held._abandon()
            raise
        error = self._target.error(LockBusyError, "Unable to acquire lock within the time specified")
        raise await explained(self._target, error)

    def _abandon_block(self, call: GuardedCall, *_: object) -> None:
        held: HeldLock | None = self._states.leave_block(find_waiter(), call)
        if held is not None:
            held._abandon()

    @async_guarded(_abandon_block)
    async def __aexit__(
        self,
        call: GuardedCall,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        held: HeldLock | None = self._states.leave_block(find_waiter(), call)
        if held is None:
            await self._exit_without_lock(error)
        else:
            await held._exit(error)

    async def _exit_without_lock(self, error: BaseException | None) -> None:
        """Report that a block, which has raised `error`, has no lock to release."""
        failure = self._target.not_held()
        if self._target.raises_at_exit(error):
            await explained(self._target, failure)
        self._target.handle_exit_failure(failure, error)

    def __repr__(self) -> str:
        held = "held" if self._states.of(self._owner()) else "not held"
        return f"<{type(self).__module__}.{type(self).__qualname__} {self.name!r}, {held} here>"


class Lock(BaseLock):
    """A lock with one holder at a time, among threads, processes and machines.

    Made by `Client.lock`, which describes the options. Any number of threads or tasks may share it::

        async with client.lock("report") as held:
            write_report(held.fence)
    """

    __slots__ = ()


class Semaphore(BaseLock):
    """A lock with at most `limit` holders at the same time. Made by `Client.semaphore`.

    Each acquisition takes a permit with its own lease, so that the permits of a crashed process become free
    again. One owner may take several permits; `release` returns the latest one. With
    ``thread_local=False``, it prefers those that the calling thread or task has acquired.
    """

    __slots__ = ()

    _kind = "p"
    _takes_several = True

    @property
    def limit(self) -> int:
        """The number of permits."""
        return self._target.limit


class ReadLock(BaseLock):
    """A lock that any number of readers hold while nobody writes. Made by `RWLock.read`."""

    __slots__ = ()

    _kind = "r"
    _takes_several = True


class WriteLock(BaseLock):
    """A lock that one writer holds while nobody reads. Made by `RWLock.write`."""

    __slots__ = ()

    _kind = "w"


class RWLock(NotPicklable):
    """Many readers or one writer, first come, first served. Made by `Client.rw_lock`.

    A caller that holds the read lock cannot get the write lock: it would wait for itself.
    """

    __slots__ = ("_client", "_options", "name")

    _instead_of_pickling = "create a lock with the same name in the other process"

    def __init__(self, client: ClientParts, name: Name, options: LockOptions) -> None:
        self._client = client
        self._options = options
        self.name = name
        self.read()  # checks the name

    def read(self, *, wait: Seconds | EllipsisType | None = ...) -> ReadLock:
        """Return the lock for readers. `wait` defaults to that of the `RWLock`."""
        return ReadLock(self._client, (self.name,), self._with(wait))

    def write(self, *, wait: Seconds | EllipsisType | None = ...) -> WriteLock:
        """Return the lock for writers. `wait` defaults to that of the `RWLock`."""
        return WriteLock(self._client, (self.name,), self._with(wait))

    def _with(self, wait: Seconds | EllipsisType | None) -> LockOptions:
        if isinstance(wait, EllipsisType):
            return self._options
        return self._options._replace(wait=to_wait(wait))

    def __repr__(self) -> str:
        return f"<{type(self).__module__}.{type(self).__qualname__} {self.name!r}>"


class MultiLock(BaseLock):
    """Several mutexes that are acquired together, or none of them. Made by `Client.multi_lock`.

    No caller waits for one of them while it holds another, so the order of the names cannot cause a deadlock.
    Other callers can acquire each name separately, with `Client.lock`.
    """

    __slots__ = ()
