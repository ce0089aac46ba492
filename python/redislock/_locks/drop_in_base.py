"""The common base of the drop-in replacements for redis-py's `Lock`: its arguments, attributes and messages.

The replacements are adapters of `Mutex`.
"""

from __future__ import annotations

import uuid
import weakref
from typing import TYPE_CHECKING, Any

from redislock._base.durations import to_seconds
from redislock._base.errors import LockError
from redislock._base.pickling import NotPicklable
from redislock._locks.callbacks import leave_to_others, log_losses
from redislock._locks.clients import client_for, runner_for
from redislock._locks.target import LockOptions, TokenLock, to_wait

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock import _core
    from redislock._locks.states import State
    from redislock._locks.target import Name

# Attributes of redis-py's lock to which an assignment would have no effect.
_FIXED = ("name", "redis", "thread_local")
# The attributes with redis-py's scripts and with their sources, each with the method that runs the script.
_SCRIPTS = {
    attribute: f"do_{action}"
    for action in ("extend", "reacquire", "release")
    for attribute in (f"lua_{action}", f"LUA_{action.upper()}_SCRIPT")
}


class Local:
    """The attribute `lock.local` of redis-py, with the token of the caller."""

    __slots__ = ("_lock",)

    def __init__(self, lock: BaseDropIn) -> None:
        self._lock = lock

    @property
    def token(self) -> str | bytes | None:
        """The token that the server stores while the caller holds the lock, else None.

        It has the type str only if it was assigned as one.
        """
        held, assigned = self._lock._held(), self._lock._assigned_token
        if held is None:
            return None
        leave_to_others(held._native)
        token: bytes = held.token
        return assigned if assigned is not None and token == self._lock._encode(assigned) else token

    @token.setter
    def token(self, token: str | bytes | None) -> None:
        lock, state = self._lock, self._lock._state()
        lock._assigned_token = token
        for held in state.copy():
            leave_to_others(held._native)
        state.clear()
        if token is not None:  # another lock object has acquired the lock
            log_losses()
            native = lock._target.adopt(lock._encode(token))
            lock._mutex._store(native, lock._mutex._owner(), state, lock._mutex._new_block())
            leave_to_others(native)


class BaseDropIn(NotPicklable):
    """A lock with redis-py's arguments. See `redislock.Lock`."""

    _instead_of_pickling = "create a lock with the same name in the other process"

    # No __slots__: attributes may be added and methods replaced, as with redis-py's locks.

    _mutex_class: Any
    _api: str  # "blocking" or "asyncio"

    def __init__(  # noqa: PLR0917  # redis-py's order
        self,
        redis: Any,
        name: Name | int,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
        *,
        fair: bool = True,
        auto_renew: bool = False,
        max_hold: float | None = None,
        on_lost: Callable[[Any], Any] | None = None,
        reentrant: bool = False,
        detect_deadlocks: bool = False,
    ) -> None:
        for script in _SCRIPTS:
            _refuse_script(script, getattr(type(self), script, None))
        self.redis = redis
        self.name = name
        self.sleep = sleep
        self.blocking = blocking
        self.blocking_timeout = blocking_timeout
        self.thread_local = bool(thread_local)
        options = LockOptions(
            lease=_to_lease(timeout),
            wait=None,
            auto_renew=auto_renew,
            max_hold=max_hold,
            fair=fair,
            thread_local=self.thread_local,
            detect_deadlocks=detect_deadlocks,
            raise_on_release_error=raise_on_release_error,
            on_lost=on_lost,
            reentrant=reentrant,
        ).checked()
        client = client_for(self._api, redis)
        run = runner_for(self._api, redis, client)
        self._encoding = client._encoding
        key: Any = str(int(name)) if isinstance(name, int) and not isinstance(name, bool) else name
        self._mutex = self._mutex_class(client, (key,), options, locks=client._locks_without_prefix, run=run)
        self._target = self._mutex._target
        self._timeout = timeout
        self._assigned_token: str | bytes | None = None
        self.on_lost = on_lost
        self.raise_on_release_error = raise_on_release_error

    def __setattr__(self, attribute: str, value: Any) -> None:
        if attribute in _SCRIPTS:
            _refuse_script(attribute, value)
        elif "_target" in vars(self):  # before that, the constructor assigns its arguments
            if attribute in _FIXED and value != getattr(self, attribute):
                raise AttributeError(f"{attribute} cannot be changed: create another lock with this value")
            if attribute == "raise_on_release_error":
                self._target.options = self._target.options._replace(raise_on_release_error=value)
        super().__setattr__(attribute, value)

    @property
    def timeout(self) -> float | None:
        """The lease in seconds."""
        return self._timeout

    @timeout.setter
    def timeout(self, timeout: float | None) -> None:
        self._target.options = self._target.options._replace(lease=_to_lease(timeout))
        self._timeout = timeout

    @property
    def on_lost(self) -> Callable[[Any], Any] | None:
        """The function that is called with this object when the lock is lost."""
        return self._on_lost

    @on_lost.setter
    def on_lost(self, on_lost: Callable[[Any], Any] | None) -> None:
        self._on_lost = on_lost
        call = None if on_lost is None else _with_lock(on_lost, weakref.ref(self))
        self._target.options = self._target.options._replace(on_lost=call)

    @property
    def local(self) -> Local:
        """An object whose `token` is the token of the caller, as in redis-py."""
        return Local(self)

    # ---- attributes that redis-py does not have

    @property
    def fence(self) -> int | None:
        """The fencing token; None while the caller does not hold the lock. See `HeldLock.fence`."""
        held = self._held()
        return None if held is None or not held._is_held() else held.fence or None

    @property
    def remaining(self) -> float | None:
        """Seconds for which the lock is certainly still held. 0.0 if it is not held, None without a lease."""
        held = self._held()
        left: float | None = 0.0 if held is None else held.remaining
        return left

    def raise_if_lost(self) -> None:
        """Raise `LockLostError` if the lock was lost, and `LockError` if the caller does not hold it.

        After a token was assigned, the lock counts as held until the server has replied.
        """
        held = self._held()
        if held is None:
            raise self._target.error(LockError, "The lock is not held")
        held.raise_if_lost()

    def __repr__(self) -> str:
        held = "held" if self._held() else "not held"
        return f"<{type(self).__module__}.{type(self).__qualname__} {self.name!r}, {held} here>"

    # ---- for the subclasses

    def _state(self) -> State:
        state: State = self._mutex._states.of(self._mutex._owner())
        return state

    def _held(self) -> Any:
        return self._state().latest()

    def _native_of(self, token: bytes) -> _core.HeldLock | TokenLock:
        """Return the lock that was acquired through this object with this token, or a `TokenLock`."""
        for state in list(self._mutex._states.values()):
            for held in state.copy():
                if held.token == token:
                    native: _core.HeldLock | TokenLock = held._native
                    return native
        return TokenLock(token)

    def _forget(self, token: bytes) -> None:
        """Forget that the caller holds the lock with this token."""
        held = self._held()
        if held is not None and held.token == token:
            held._forget()

    def _make_token(self) -> bytes:
        """Return a random UUID, as redis-py does, or with `detect_deadlocks` a token that names the owner."""
        if self._target.options.detect_deadlocks:
            token: bytes = self._target.make_token(self._mutex._party().id)
            return token
        return uuid.uuid4().hex.encode()

    def _encode(self, token: Any) -> bytes:
        if isinstance(token, (bytes, memoryview)):
            return bytes(token)
        if isinstance(token, str):
            return token.encode(*self._encoding)
        raise TypeError(f"token must be str or bytes, not {type(token).__name__}")

    def _wait_seconds(self, blocking: bool | None, blocking_timeout: float | None) -> float | None:
        if not (self.blocking if blocking is None else blocking):
            return 0
        if blocking_timeout is None:
            blocking_timeout = self.blocking_timeout
        wait = to_wait("blocking_timeout", blocking_timeout)
        return None if wait is None else max(wait, 0)

    def _check(self, verb: str) -> Any:
        """Return the `HeldLock` of the caller, or raise the same error as redis-py."""
        held = self._held()
        if held is None:
            raise self._target.error(LockError, f"Cannot {verb} an unlocked lock")
        if self.timeout is None:
            raise self._target.error(LockError, f"Cannot {verb} a lock with no timeout")
        return held

    def _new_lease(self, held: Any, additional_time: float, replace_ttl: bool) -> tuple[float, bool]:
        """Return seconds, and whether to add them to the lease. For 0, `_extend` only checks the owner."""
        if additional_time > 0:
            return additional_time, not replace_ttl
        left = 0.0 if replace_ttl else held.remaining or 0.0
        return max(left + additional_time, 0.0), False


def _refuse_script(attribute: str, script: object) -> None:
    if script is not None:
        raise AttributeError(
            f"{attribute} cannot be replaced, because redislock runs its own scripts: "
            f"override {_SCRIPTS[attribute]} in a subclass, or use redis-py's lock"
        )


def _to_lease(timeout: float | None) -> float | None:
    lease = to_seconds("timeout", timeout) or None  # 0 means no lease, as in redis-py
    if lease is not None and not lease > 0:
        raise ValueError("timeout must be greater than 0, or None for a lock that never expires")
    return lease


def _with_lock(on_lost: Callable[[Any], Any], lock: weakref.ref[Any]) -> Callable[[Any], Any]:
    """Return an `on_lost` callback that calls the user's with the drop-in lock instead of the `HeldLock`."""

    def call(_held: Any) -> Any:
        found = lock()
        return None if found is None else on_lost(found)

    return call
