"""What a run needs of its user classes: their servers, and the accounts and stocks that they declare."""

import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any, ClassVar, Final, NamedTuple, Protocol

import gevent
from locust.env import Environment

from redislock import Client
from redislock._base.limits import MAX_CONTENDERS
from redislock._base.signatures import signature_of
from redislock._base.text import enum_value, to_name
from redislock.locust._budgets import KINDS, Budget, Kind

logger = logging.getLogger("redislock.locust")

type Declaration = Callable[[Environment], Mapping[Any, int | None]]
"""The method `accounts` or `stocks` of a class."""

_EXAMPLES: Final = {"account": "{'alice': 1000}", "stock": "{'seat': 10}"}


class ConsistencyError(Exception):
    """Money or stock was lost, or the check is not possible. Locust shows it as the failure of the check."""


class Balances(Protocol):
    """What the check needs of a client. Of a `redislock.Client`, it also reads the reservations."""

    def create(self, user: Any, balance: int) -> object:
        """Create an account. If it exists, leave it as it is."""

    def init(self, user: Any, balance: int) -> object:
        """Set a balance."""

    def balance(self, user: Any) -> int | None:
        """Return a balance, or None if the account does not exist."""


class Location(NamedTuple):
    """Where a user class has its accounts, according to its settings."""

    server: str
    """The URL, without user name and password."""
    key: str = ""
    """The key of an example account, which shows the prefix. Empty for a web service."""

    def __str__(self) -> str:
        return f"{self.server} (keys like {self.key})" if self.key else self.server


class CheckedUser:
    """What a run needs of its user classes. `RedisLockUser` and `ServiceUser` implement it."""

    client_options: ClassVar[Mapping[str, Any]] = {}
    _strategy_in_turn: str | None = None
    """The last result of `take_turns`, or an empty text. None in `on_start` and `on_stop`: any is allowed."""

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        """Return the accounts to check at the end of a run, with their initial balances."""
        raise NotImplementedError

    @classmethod
    def _declarations(cls) -> dict[Kind, Declaration]:
        """Return the methods with which the class declares its budgets."""
        return {"account": cls.accounts}

    @classmethod
    def _declared(cls, environment: Environment, kind: Kind) -> Mapping[Any, int | None]:
        """Return the result of `accounts` or `stocks`. Raise TypeError if the class defines it wrongly."""
        cls._check_signature(environment, kind)
        declarations = cls._declarations()
        return declarations[kind](environment) if kind in declarations else {}

    @classmethod
    def _check_signature(cls, environment: Environment, kind: Kind) -> None:
        """Raise TypeError if the method cannot be called. Do not call it: its data may not be loaded yet."""
        declarations = cls._declarations()
        # A decorator may supply further arguments.
        if kind not in declarations or hasattr(declarations[kind], "__wrapped__"):
            return
        try:
            signature_of(declarations[kind]).bind(environment)
        except TypeError:
            raise TypeError(
                f"{cls.__name__}.{kind}s must be a class method: write @classmethod, and below it "
                f"def {kind}s(cls, environment): return {_EXAMPLES[kind]}"
            ) from None

    @classmethod
    def _check_declared(cls, environment: Environment, kind: Kind, declared: Any) -> None:
        """Raise ValueError or TypeError if this result of `accounts` or `stocks` is invalid."""
        del environment
        if not isinstance(declared, Mapping):
            raise TypeError(f"{cls.__name__}.{kind}s must return a mapping, not {declared!r}")

    @classmethod
    def _connect(cls, environment: Environment) -> AbstractContextManager[Balances]:
        """Return a client whose calls are neither measured nor recorded."""
        raise NotImplementedError

    @classmethod
    def _location(cls, environment: Environment) -> Location:
        raise NotImplementedError

    @classmethod
    def _check_settings(cls, environment: Environment, form: Mapping[str, str] | None) -> None:
        """Raise ValueError or TypeError if a setting is invalid. A form of the web UI takes precedence."""
        raise NotImplementedError


def checked_classes(environment: Environment) -> list[type[CheckedUser]]:
    """Return the user classes of an environment that belong to this package, sorted by name."""
    classes = [each for each in environment.user_classes if issubclass(each, CheckedUser)]
    return sorted(classes, key=lambda each: each.__name__)


def different_locations(environment: Environment) -> str:
    """Return which user classes have different servers or prefixes, or an empty text."""
    users = {each._location(environment): each.__name__ for each in checked_classes(environment)}
    if len(users) <= 1:
        return ""
    return ", but ".join(f"{name} uses {location}" for location, name in users.items())


def describe_contenders(environment: Environment) -> str:
    """Return the `max_contenders` of the user classes, or an empty text if they have no Redis client."""
    limits = set()
    for user_class in checked_classes(environment):
        with user_class._connect(environment) as client:
            if isinstance(client, Client):
                limits.add(client._options.max_contenders)
    return ", ".join("no limit" if limit == MAX_CONTENDERS else str(limit) for limit in sorted(limits))


def load_budgets(user_class: type[CheckedUser], environment: Environment) -> dict[Budget, int | None]:
    """Return the accounts and stocks that a class declares, with their initial balances or levels."""
    return {
        Budget(kind, str(enum_value(name)) if kind == "account" else to_name("sku", name)): start
        for kind in KINDS
        for name, start in _load(user_class, environment, kind).items()
    }


def _load(user_class: type[CheckedUser], environment: Environment, kind: Kind) -> Mapping[Any, int | None]:
    """Return the result of `accounts` or `stocks`. Raise ConsistencyError if it fails, or is invalid.

    Only the log gets the cause, because it may contain a secret, and Locust's reports show the error.
    """
    method = f"{user_class.__name__}.{kind}s"
    try:
        declared = user_class._declared(environment, kind)
        try:
            user_class._check_declared(environment, kind, declared)
        except (TypeError, ValueError) as error:
            logger.error("invalid %ss: %s", kind, error)  # noqa: TRY400 - a traceback would show only our code
        else:
            return declared
    except Exception, gevent.Timeout:
        logger.exception("%s has raised an exception", method)
    raise ConsistencyError(f"{method} has failed; see the log")
