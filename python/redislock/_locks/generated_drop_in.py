# Generated from async_drop_in.py by tools/make_sync.py. Do not edit.
"""The drop-in replacement for redis-py's `Lock`, an adapter of `Mutex`."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from redislock._base.guard import guarded
from redislock._base.waiters import check_may_wait
from redislock._locks.caller import find_waiter
from redislock._locks.caller import sleep as sleep_here
from redislock._locks.drop_in_base import BaseDropIn
from redislock._locks.generated_held import HeldLock, Lost, explained
from redislock._locks.generated_mutex import Mutex
from redislock._locks.states import Block
from redislock._locks.target import TokenLock

if TYPE_CHECKING:
    from types import TracebackType
    from typing import Self

    from redislock._base.guard import GuardedCall


class Lock(BaseDropIn):
    """A drop-in replacement for redis-py's `redis.lock.Lock`.

    New programs should use `redislock.Client.lock`. Callers get the lock first come, first served,
    and do not poll for it.

        >>> r = redis.Redis()
        >>> with r.lock("report", timeout=10, lock_class=redislock.Lock):
        ...     write_report()

    Changing `name`, `redis`, `thread_local`, `local` or a script such as `lua_extend` raises AttributeError.

    If the server is down, a call waits for it until the client's timeout ends. With a client of redis-py, the
    `TimeoutError` is then also a ``redis.ConnectionError``, unless the server was only silent.

    Args:
        redis: a redis-py client, whose connection settings are used, a `redislock.Client`, or a URL.
        name: the key at which the lock is stored. The `prefix` of a redislock client is ignored.
        timeout: the lease in seconds, after which a lock that was not released expires. None: no lease.
        sleep: seconds between two attempts. Only for subclasses that override `do_acquire`.
        blocking: whether `acquire` waits.
        blocking_timeout: maximum seconds to wait. None: no limit.
        thread_local: only the thread or greenlet that acquired the lock can release it.
            False: any thread can.
        raise_on_release_error: raise if the lock is no longer held when the `with` block ends. False: log it.
        fair: first come, first served. False: a new caller may get the lock before those that wait.
        auto_renew: renew the lease until the lock is released, or outside a `with` block until its owner
            ends.
        max_hold: seconds after which the lease is no longer renewed.
        on_lost: called with this object when the lock is lost.
        reentrant: let the holder acquire the lock again.
        detect_deadlocks: raise `DeadlockError` if the wait would never end. The server then stores the host,
            process and thread of the holder instead of a random UUID.
    """

    _mutex: Mutex
    _mutex_class = Mutex
    _api = "blocking"
    _polls: ClassVar[bool] = False  # whether a subclass has its own way to acquire the lock

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        cls._polls = cls.do_acquire is not Lock.do_acquire

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: str | bytes | None = None,
    ) -> bool:
        """Acquire the lock, and return whether it is held. Arguments default to those of the constructor."""
        wait = self._wait_seconds(blocking, blocking_timeout)
        given = None if token is None else self._encode(token)
        if self._polls or "do_acquire" in vars(self):
            return self._poll(given or self._make_token(), self.sleep if sleep is None else sleep, wait)
        generated = self._make_token() if given is None else None
        return self._mutex._acquire(wait, generated, given) is not None

    def _poll(self, token: bytes, sleep: float, wait: float | None) -> bool:
        """Call `do_acquire` of the subclass until it succeeds or the time is over."""
        check_may_wait(self._target.waiter, wait, "blocking=False")
        state = self._state()
        if state and self._mutex._acquire_again(self._mutex._party(), state) is not None:
            return True
        end = None if wait is None else time.monotonic() + wait
        while not self.do_acquire(token):
            self._forget(token)  # `super().do_acquire` may have acquired it
            if end is not None and time.monotonic() + sleep > end:
                return False
            sleep_here(sleep)
        if self.local.token != token:
            self.local.token = token
        return True

    def do_acquire(self, token: bytes) -> bool:
        """Try once to acquire the lock. `acquire` polls if a subclass overrides this."""
        return self._mutex._acquire(0, None, token) is not None

    def release(self) -> None:
        """Release the lock."""
        held = self._held()
        if held is None:
            raise explained(self._target, self._target.not_held())
        held._release_by(self.do_release)

    def do_release(self, expected_token: bytes) -> None:
        """Release the lock that was acquired with this token."""
        native = self._native_of(expected_token)
        if not self._target.run(self._target.release(native)):
            raise self._target.not_owned("release", native)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> Literal[True]:
        """Add seconds to the lease, or replace it.

        Raises:
            OutcomeUnknownError: the time may have been added. If you repeat the call, it can be added twice.
        """
        self._check("extend")
        return self.do_extend(additional_time, replace_ttl)

    def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        """Extend the lease of the caller's lock."""
        held = self._check("extend")
        seconds, add = self._new_lease(held, additional_time, replace_ttl)
        return self._extend("extend", held, seconds, add=add)

    def reacquire(self) -> Literal[True]:
        """Set the lease to the whole `timeout` again."""
        self._check("reacquire")
        return self.do_reacquire()

    def do_reacquire(self) -> Literal[True]:
        """Renew the lease of the caller's lock."""
        return self._extend("reacquire", self._check("reacquire"), self.timeout or 0.0, add=False)

    def _extend(self, verb: str, held: HeldLock, seconds: float, *, add: bool) -> Literal[True]:
        target, native = self._target, held._native
        if not self.timeout and verb == "extend":  # as in redis-py, for a lock that never expires
            extended = False
        else:
            extended = target.run(target.extend(native, seconds, add=add)) if seconds else self.owned()
        if not extended:
            raise explained(target, target.not_owned(verb, native))
        return True

    def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return self._mutex.locked()

    def owned(self) -> bool:
        """Return whether the caller holds the lock, according to the server."""
        return self._mutex.owned()

    def raise_if_lost(self) -> None:
        """Raise `LockLostError` if the lock was lost, or `LockError` if it is not held."""
        super().raise_if_lost()
        # Nothing is known yet about a lock whose token was just assigned: ask the server.
        if self.remaining == 0.0 and not self.owned():
            raise self._target.lost()

    @property
    def lost(self) -> Lost:
        """An event that is set when the lock that the caller holds is lost."""
        held = self._held()
        return Lost(TokenLock(b""), self._target) if held is None else held.lost

    def __enter__(self) -> Self:
        self._mutex._enter(Block(sys._getframe().f_back, self._state()), self.acquire)
        return self

    def _abandon_block(self, call: GuardedCall, *_: object) -> None:
        self._mutex._abandon_block(call)

    @guarded(_abandon_block)
    def __exit__(
        self,
        call: GuardedCall,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        held: HeldLock | None = self._mutex._states.leave_block(find_waiter(), call)
        if held is None:
            self._mutex._exit_without_lock(error)
        elif held._state() is self._state():
            held._exit_by(self.release, error)
        else:  # the block was entered in another thread or task
            held._exit_by(lambda: held._release_by(self.do_release), error)
