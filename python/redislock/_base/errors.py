"""The exceptions, all subclasses of `Error`.

Exceptions with the same meaning as a built-in one are subclasses of it, so ``except ConnectionError`` catches
both. `OutcomeUnknownError` is deliberately neither a `ConnectionError` nor a `TimeoutError`: code that
retries after those could withdraw twice.

Programs that migrate from redis-py can keep their ``except`` clauses. If redis-py is loaded, lock errors are
also instances of its `LockError` and `LockNotOwnedError`. If a lock was created with a redis-py client, all
its errors are also instances of redis-py's corresponding classes. This module never imports redis-py.
"""

from __future__ import annotations

import builtins
import sys
from typing import TYPE_CHECKING, Any, ClassVar

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import Self

ARGUMENT_ERRORS = (TypeError, ValueError, OverflowError)
"""What a call raises for an invalid argument. Some subclasses of `Error` are a `ValueError`, too."""


class Error(Exception):
    """The base class of all errors except those for invalid arguments."""

    outcome_unknown: ClassVar[bool] = False
    """Whether a change may have been applied although the call raised this error."""

    result: Any = None
    """What the work of `once` returned, if storing it failed. See also `ReservationError`."""

    _redis_name: ClassVar[str | None] = None  # redis-py's class with the same meaning

    __repr__ = Exception.__repr__  # that of redis-py's classes omits the message

    def __reduce__(self) -> tuple[Any, ...] | str:
        plain = _plain.get(type(self))
        return super().__reduce__() if plain is None else (plain, self.args, _own_attributes(self))


class ConfigurationError(Error, ValueError):
    """A URL, an option or an environment variable is invalid. Nothing was sent."""


class ConnectionError(Error, builtins.ConnectionError):  # noqa: A001  # caught as redislock.ConnectionError
    """The server cannot be reached, or the connection was lost. Nothing was applied."""

    _redis_name = "ConnectionError"


class AuthenticationError(ConnectionError):
    """The server refused the user name or the password."""

    _redis_name = "AuthenticationError"


class TimeoutError(Error, builtins.TimeoutError):  # noqa: A001  # caught as redislock.TimeoutError
    """The timeout expired before a change was sent. Nothing was applied."""

    _redis_name = "TimeoutError"
    _is_refused = False  # whether the server refused connections when the time ended


class OutcomeUnknownError(Error):
    """The request was sent, but its reply was lost: the change may or may not have been applied.

    If the call had an ``idempotency_key``, or the id of a reservation or order, repeat it with the same
    arguments, or read the result with ``client.outcome(user, key)``. This is safe while the server remembers
    the key: for ``idempotency_ttl`` seconds, by default one day.

    Otherwise, first read the present state, such as the balance or the history. A repeated withdrawal can
    charge twice. A repeated ``init``, ``set``, ``reset``, ``forget`` or ``delete`` discards what others have
    changed meanwhile.

    Never repeat a call that has raised the subclass `PartlyAppliedError`, so catch that one first.
    """

    outcome_unknown = True
    _redis_name = "RedisError"


class NotReplicatedError(OutcomeUnknownError):
    """The master has applied the change, but the replicas have not acknowledged it in time.

    A loss of data can undo the change. Calling again with the same ``idempotency_key`` is safe.
    """


class PartlyAppliedError(OutcomeUnknownError):
    """The server has applied a part of a change, and has refused to undo it, for example because of an ACL.

    Do not repeat the call, even with an ``idempotency_key``. Check the accounts that the message names.
    """


class ProtocolError(Error):
    """The reply violates the Redis protocol, makes no sense, or is too large."""

    outcome_unknown = True
    _redis_name = "InvalidResponse"


class ServerError(Error):
    """The server replied with an error, such as BUSY, OOM or MISCONF. Nothing was applied."""

    _redis_name = "ResponseError"


class PermissionDeniedError(ServerError):
    """The server's ACL forbids a required command."""

    _redis_name = "NoPermissionError"


class RedirectedError(ServerError):
    """A cluster node replied that another node holds the key."""


class SchemaError(ServerError):
    """The tables of redislock are missing from the database, or belong to another version or program."""


class WrongTypeError(ServerError):
    """The key holds a value of another type, or a lock of another kind. Nothing was changed."""


class CorruptBalanceError(Error, ValueError):
    """The stored balance is not an integer from -(2^53-1) to 2^53-1 in canonical form. It was not changed."""


class IdempotencyMismatchError(Error, ValueError):
    """The idempotency key or id was used for another request. Nothing was changed."""


class ReservationError(Error):
    """A `with` block was not entered, or has ended before `confirm`.

    `result` is that of `reserve`. If it is `replayed`, another call has used the id. Otherwise its status
    says why nothing was reserved.
    """

    result: Any = None


class ConcurrencyError(Error):
    """An entity was not written, because its etag differs from `if_match`: another client has changed it.

    Attributes:
        key: the entity's key.
        etag: the latest etag; None if the entity does not exist.
        value: the latest value; None if the entity does not exist.
    """

    def __init__(
        self, message: str = "", *, key: str | bytes = "", etag: str | None = None, value: Any = None
    ) -> None:
        super().__init__(message)
        self.key = key
        self.etag = etag
        self.value = value


class OperationCancelledError(Error):
    """The operation was cancelled before it was sent. Nothing was applied."""


class ClosedError(Error, RuntimeError):
    """The client is closed."""


class LockError(Error, ValueError):
    """A lock could not be acquired or released. `lock_name` is its name."""

    _redis_name = "LockError"

    def __new__(cls, *args: object, **_: object) -> Self:
        error: Self = super().__new__(_combine_with_redis_py(cls, cls._redis_name), *args)
        error.lock_name = None
        return error

    def __init__(self, message: str | None = None, lock_name: str | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.lock_name = lock_name

    def __reduce__(self) -> tuple[Callable[..., LockError], tuple[Any, ...]]:
        return _restore, (_plain.get(type(self), type(self)), self.args, _own_attributes(self))


class LockNotOwnedError(LockError):
    """This owner does not hold the lock, or no longer holds it."""

    _redis_name = "LockNotOwnedError"


class LockLostError(LockNotOwnedError):
    """The lock was lost: its lease ended, or the server refused to renew it."""


class DeadlockError(LockError):
    """Several owners wait for each other's locks, or one owner would wait for a lock that it holds itself.

    `parties` lists these owners, the caller first. Each entry is a tuple: the owner, the name of the lock
    that it waits for, and the time at which it began to wait, in seconds since 1970.
    """

    def __init__(
        self,
        message: str | None = None,
        parties: Iterable[tuple[str, str, float]] = (),
        lock_name: str | None = None,
    ) -> None:
        super().__init__(message, lock_name)
        self.parties = list(parties)


# Attributes that redis-py's classes add. They are not pickled: the program that unpickles may lack redis-py.
_REDIS_PY_ATTRIBUTES = ("error_type", "status_code")

_combined: dict[tuple[type[Error], str], type[Error]] = {}  # our class and redis-py's -> their subclass
_plain: dict[type[Error], type[Error]] = {}  # such a subclass -> our class


def _own_attributes(error: Error) -> dict[str, Any]:
    return {name: value for name, value in vars(error).items() if name not in _REDIS_PY_ATTRIBUTES}


def _combine_with_redis_py(cls: type[Error], redis_name: str | None) -> type[Any]:
    """Return a subclass of `cls` and redis-py's class with this name, or `cls` if redis-py is not loaded."""
    if redis_name is None:
        return cls
    known = _combined.get((cls, redis_name))
    if known is not None:
        return known
    exceptions = sys.modules.get("redis.exceptions")
    redis_class = getattr(exceptions, redis_name, None)  # also None while it is being imported
    if redis_class is None or issubclass(cls, redis_class):
        return cls
    names = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "__doc__": cls.__doc__}
    combined: type[Error] = type(cls.__name__, (cls, redis_class), names)
    _plain[combined] = _plain.get(cls, cls)
    return _combined.setdefault((cls, redis_name), combined)


def as_of_redis_py(error: Error) -> Error:
    """Return the error as an instance of both its own class and redis-py's corresponding class."""
    cls = type(error)
    combined = _combine_with_redis_py(cls, cls._redis_name)
    if getattr(error, "_is_refused", False):  # see TimeoutError
        combined = _combine_with_redis_py(combined, "ConnectionError")
    if combined is cls:
        return error
    converted: Error = combined(*error.args)
    return converted.with_traceback(error.__traceback__)


def _restore(cls: type[LockError], args: tuple[Any, ...], attributes: dict[str, Any]) -> LockError:
    """Return an unpickled error."""
    error = cls.__new__(cls, *args)
    LockError.__init__(error, *args[:1])
    error.args = args
    vars(error).update(attributes)
    return error
