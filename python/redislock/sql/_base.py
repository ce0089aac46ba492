"""The common base of the blocking and the asyncio client: checks arguments and creates operations."""

from __future__ import annotations

import json
import operator
import os
import urllib.parse
import weakref
from typing import TYPE_CHECKING, Any, Final, cast

from redislock import _core
from redislock._base.durations import Seconds, to_seconds
from redislock._base.errors import ConfigurationError, Error
from redislock._base.options import environment_retries, make_options
from redislock._base.pickling import OnlyCopyable
from redislock._base.result import Result, transfer_changes
from redislock._base.status import Status
from redislock._base.strategies import names_on
from redislock._base.text import to_name
from redislock._base.waiters import find_unpatched
from redislock.sql import _requests
from redislock.sql._operation import Operation
from redislock.sql._pool import Database
from redislock.sql._postgres_server import PostgresServer, parse_url
from redislock.sql._sqlite import SqliteFile, parse_path
from redislock.sql._statements import Steps
from redislock.sql._strategies import (
    STRATEGIES,
    Outcome,
    Request,
    as_text,
    changes_of,
    deposit,
    deposit_naive,
)
from redislock.sql._transfer import transfer

if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import TypeAlias

    from redislock._base.strategies import SqlStrategy
    from redislock._core import Health, HistoryEntry

    Balances: TypeAlias = Mapping[str, int] | Mapping[int, int] | Mapping[str | int, int]

ALL_STRATEGIES: Final = cast("tuple[SqlStrategy, ...]", tuple(STRATEGIES))
_ON_SQLITE: Final = tuple(name for name in ALL_STRATEGIES if name in names_on("sqlite"))

# The native core checks the arguments. Each SQL strategy has the same arguments as this Redis strategy.
_CHECKED_AS: Final = {
    "for_update": "lock",
    "version": "watch",
    "atomic": "lua",
    "serializable": "watch",
    "naive": "naive",
}
_LOCK_SHARE: Final = 0.75
"""Share of the timeout for which the server waits for a locked row, so that its reply arrives in time."""
_MAX_CONNECTIONS: Final = 10_000

_clients: weakref.WeakSet[BaseClient] = weakref.WeakSet()


class BaseClient(OnlyCopyable):
    """Checks arguments and creates operations. The subclasses run them, and describe the arguments."""

    _instead_of_pickling = "pass the URL, and create a client in the other process"

    _drivers: Any

    def __init__(
        self,
        url: str,
        *,
        timeout: Seconds,
        connect_timeout: Seconds,
        history_limit: int,
        idempotency_ttl: Seconds,
        floor: int,
        max_retries: int | None,
        lock_wait: Seconds,
        lock_lease: Seconds,
        max_connections: int,
        client_name: str,
    ) -> None:
        if not isinstance(url, str):
            raise TypeError(f"url must be a str, not {type(url).__name__}")
        self._timeout = to_seconds("timeout", timeout)
        connect_timeout = to_seconds("connect_timeout", connect_timeout)
        self._retries = environment_retries() if max_retries is None else max_retries
        # Only used to check arguments; it does not connect.
        self._checks = _core.Accounts(
            make_options("memory://", {"timeout": timeout, "connect_timeout": connect_timeout}),
            history_limit=history_limit,
            idempotency_ttl=idempotency_ttl,
            max_retries=self._retries,
            lock_wait=lock_wait,
            lock_lease=lock_lease,
            floor=floor,
        )
        self._floor = operator.index(floor)
        if isinstance(max_connections, bool) or not isinstance(max_connections, int):
            raise TypeError("max_connections must be an int")
        if not 1 <= max_connections <= _MAX_CONNECTIONS:
            raise ValueError(f"max_connections must be from 1 to {_MAX_CONNECTIONS}")
        self._history_limit = history_limit
        self._ttl_ms = int(to_seconds("idempotency_ttl", idempotency_ttl) * 1000)
        self._lock_wait = to_seconds("lock_wait", lock_wait)
        self._lock_lease = to_seconds("lock_lease", lock_lease)
        self._limits, self._timeout_limits_wait = self._limits_of(None, None, self._timeout)
        self._plain_url, self.dialect, source = _parse(url, self._limits, self._lock_wait, client_name)
        self._database = Database(source, Steps(logs=history_limit > 0), max_connections, connect_timeout)
        _clients.add(self)

    @property
    def url(self) -> str:
        """The URL of the database, without the password."""
        return self._plain_url

    @property
    def strategies(self) -> tuple[SqlStrategy, ...]:
        """The strategies that exist on this database."""
        return ALL_STRATEGIES if self.dialect == "postgresql" else _ON_SQLITE

    def __repr__(self) -> str:
        return f"<{type(self).__module__}.{type(self).__qualname__} {self.url}>"

    def _seconds(self, timeout: Seconds | None) -> float:
        return self._timeout if timeout is None else to_seconds("timeout", timeout)

    def _limits_of(
        self, wait: float | None, lease: float | None, timeout: float
    ) -> tuple[tuple[int, int], bool]:
        """Return `limits` and `timeout_limits_wait` of an `Operation`.

        The server has to stop waiting for a row before the caller's timeout expires.
        """
        wait = self._lock_wait if wait is None else wait
        lease = self._lock_lease if lease is None else lease
        shorter = min(wait, _LOCK_SHARE * timeout)
        return (max(1, int(shorter * 1000)), max(1, int(lease * 1000))), shorter < wait

    def _make_operation(
        self,
        work: Any,
        values: dict[str, Any],
        timeout: Seconds | None,
        *accounts: str | int,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
    ) -> Operation:
        retries = self._retries if max_retries is None else max_retries
        request = Request(values, values.get("key") is not None, retries, accounts)
        if "operation" in values:
            request.changes = changes_of(values["operation"], values["user"], values["amount"])
        if timeout is None and wait is None and lease is None:
            return Operation(work, request, self._timeout, self._limits, self._timeout_limits_wait)
        seconds = self._seconds(timeout)
        limits, timeout_limits_wait = self._limits_of(
            to_seconds("wait", wait), to_seconds("lease", lease), seconds
        )
        return Operation(work, request, seconds, limits, timeout_limits_wait)

    def _user(self, user: str | int) -> str:
        name = user if isinstance(user, str) else str(operator.index(user))
        if "\0" in name:
            raise ValueError("user must not contain a NUL character, which databases cannot store in text")
        return name

    def _withdraw(
        self,
        strategy: str,
        user: str | int,
        amount: int,
        key: str | int | None,
        timeout: Seconds | None,
        *,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
    ) -> Operation:
        work = STRATEGIES.get(strategy)
        if work is None:
            raise ValueError(f"strategy must be one of {', '.join(STRATEGIES)}")
        if self.dialect == "sqlite" and strategy not in _ON_SQLITE:
            raise ConfigurationError(
                f"SQLite does not support the strategy {strategy!r}: it locks the whole file, not rows; "
                f"use PostgreSQL, or one of the strategies {', '.join(_ON_SQLITE)}"
            )
        checked_as = _CHECKED_AS[strategy]
        overrides = {"floor": floor, "max_retries": max_retries, "wait": wait, "lease": lease}
        self._checks.withdraw(checked_as, user, amount, key, timeout, overrides)
        values = self._values(user, amount, key, "withdraw", strategy)
        # The lowest sufficient balance. It cannot overflow; `balance - amount >= floor` could.
        values["needed"] = values["amount"] + (self._floor if floor is None else operator.index(floor))
        return self._make_operation(
            work, values, timeout, user, max_retries=max_retries, wait=wait, lease=lease
        )

    def _deposit(
        self, user: str | int, amount: int, key: str | int | None, timeout: Seconds | None
    ) -> Operation:
        self._checks.deposit(user, amount, key, timeout)
        values = self._values(user, amount, key, "deposit", "deposit")
        return self._make_operation(deposit, values, timeout, user)

    def _deposit_naive(self, user: str | int, amount: int, timeout: Seconds | None) -> Operation:
        self._checks.deposit_naive(user, amount, timeout)
        return self._make_operation(
            deposit_naive, self._values(user, amount, None, "deposit", "deposit_naive"), timeout, user
        )

    def _transfer(
        self,
        source: str | int,
        target: str | int,
        amount: int,
        key: str | int | None,
        timeout: Seconds | None,
    ) -> Operation:
        self._checks.move(transfer_changes(source, target, amount), key, timeout)
        names = self._user(source), self._user(target)
        # With the names, a record of another transfer cannot be mistaken for one of this.
        values = self._values(source, amount, key, f"transfer {json.dumps(names)}", "transfer")
        values["other"], values["needed"] = names[1], values["amount"] + self._floor
        return self._make_operation(transfer, values, timeout, source, target)

    def _values(
        self, user: str | int, amount: int, key: str | int | None, operation: str, strategy: str
    ) -> dict[str, Any]:
        return {
            "user": self._user(user),
            "amount": operator.index(amount),
            "key": None if key is None else _to_key(key),
            "operation": operation,
            "strategy": strategy,
            "ttl": self._ttl_ms,
            "limit": self._history_limit,
        }

    def _init(self, user: str | int, balance: int, if_missing: bool, timeout: Seconds | None) -> Operation:
        self._checks.init(user, balance, if_missing, 0, timeout)
        values = {"user": self._user(user), "balance": operator.index(balance)}
        return self._make_operation(
            _requests.init_if_missing if if_missing else _requests.init, values, timeout, user
        )

    def _reset(self, balances: Balances, timeout: Seconds | None) -> Operation:
        for user, balance in balances.items():
            self._checks.init(user, balance, False, 0, timeout)
        by_name = {self._user(user): operator.index(balance) for user, balance in balances.items()}
        text = json.dumps([{"user_id": user, "balance": balance} for user, balance in by_name.items()])
        return self._make_operation(_requests.reset, {"balances": text}, timeout)

    def _balance(self, user: str | int, timeout: Seconds | None) -> Operation:
        self._checks.balance(user, timeout)
        return self._make_operation(_requests.balance, {"user": self._user(user)}, timeout)

    def _history(self, user: str | int, limit: int | None, timeout: Seconds | None) -> Operation:
        self._checks.history(user, limit, timeout)
        most = self._history_limit if limit is None else min(operator.index(limit), self._history_limit)
        return self._make_operation(_requests.history, {"user": self._user(user), "limit": most}, timeout)

    def _outcome(self, user: str | int, key: str | int, timeout: Seconds | None) -> Operation:
        self._checks.outcome(user, key, timeout)
        values = {"user": self._user(user), "key": _to_key(key)}
        return self._make_operation(_requests.outcome, values, timeout, user)

    def _delete(self, user: str | int, timeout: Seconds | None) -> Operation:
        self._checks.delete(user, timeout)
        return self._make_operation(_requests.delete, {"user": self._user(user)}, timeout, user)

    def _health(self, timeout: Seconds | None) -> Operation:
        self._checks.health(timeout)
        return self._make_operation(_requests.health, {}, timeout)

    def _to_health(self, found: Any, error: Error | None, elapsed: int) -> Health:
        return _requests.to_health(self.dialect, found, error, elapsed)

    def _abandon(self) -> None:
        """Forget the parent's connections in a forked child."""
        if isinstance(self._database.source, SqliteFile):
            # A thread of the parent may have held the lock at the fork.
            self._database.source.write_lock = find_unpatched("allocate_lock")()
        self._drivers.abandon()


def _to_key(key: str | int) -> str:
    text = to_name("idempotency_key", key)
    if "\0" in text:
        raise ValueError(
            "idempotency_key must not contain a NUL character, which databases cannot store in text"
        )
    return text


def to_result(operation: Operation, outcome: Outcome, elapsed: int) -> Result:
    """Return the result of a change, with the same fields as on Redis. `elapsed` is in nanoseconds."""
    request = operation.request
    named = {to_name("user", each): each for each in request.accounts}
    found = outcome.balances or ({} if outcome.balance is None else dict.fromkeys(named, outcome.balance))
    changes = request.changes or dict.fromkeys(named, 0)
    balances = {named.get(each, each): found[each] for each in changes if each in found}
    amounts = {
        named.get(each, each): change for each, change in request.changes.items() if outcome.status == "ok"
    }
    refusing = _find_refusing(outcome.status, changes, found)
    only, *others = request.accounts
    return Result(
        Status(outcome.status),
        None if others else balances.get(only),
        amount=None if others else amounts.get(only),
        refused_by=None if refusing is None else named.get(refusing, refusing),
        balances=balances,
        amounts=amounts,
        attempts=max(1, request.attempts),
        elapsed=elapsed / 1e9,
        replayed=outcome.replayed,
        created=outcome.created,
    )


def _find_refusing(status: str, changes: Mapping[str, int], balances: Mapping[str, int]) -> str | None:
    """Return the account that has refused a request, if any."""
    for user, change in changes.items():
        if {"missing": user not in balances, "insufficient": change < 0, "overflow": change > 0}.get(status):
            return user
    return None


def to_stored_result(operation: Operation, outcome: Outcome, elapsed: int) -> Result:
    """Return the result of `Client.outcome`."""
    result = to_result(operation, outcome, elapsed)
    paid = {user: max(0, -change) for user, change in result.amounts.items()}
    state = "confirmed" if result else None
    return result._replace(state=state, paid=paid, refunded=dict.fromkeys(paid, 0))


def to_entries(rows: list[tuple[Any, ...]]) -> list[HistoryEntry]:
    """Convert the rows of a history to its entries."""
    make, text = _core._make_entry, as_text  # noqa: SLF001
    return [make(int(a), int(b), int(t), text(s), text(k), "") for a, b, t, s, k in rows]


def _parse(
    url: str, limits: tuple[int, int], lock_wait: float, client_name: str
) -> tuple[str, str, PostgresServer | SqliteFile]:
    """Return the URL without its password, the dialect, and the database."""
    scheme = url.partition(":")[0]
    if scheme in ("postgresql", "postgres") and "://" in url:
        server = PostgresServer(parse_url(url), limits=limits, application_name=client_name)
        return _without_password(url), "postgresql", server
    if url.startswith("sqlite:///"):
        return url, "sqlite", SqliteFile(parse_path(url), lock_wait=lock_wait)
    # The message does not repeat the URL, which may hold a password.
    raise ConfigurationError(
        "the URL must be postgresql://user:password@host:5432/database or sqlite:///file.db"
    )


def _without_password(url: str) -> str:
    parameters = parse_url(url)
    user = urllib.parse.quote(str(parameters.get("user", "")), safe="")
    host = str(parameters.get("host", ""))
    port = f":{parameters['port']}" if "port" in parameters else ""
    database = urllib.parse.quote(str(parameters.get("dbname", "")), safe="")
    at = f"{user}@" if user else ""
    if host.startswith("/"):
        query = {"host": host} | ({"port": parameters["port"]} if port else {})
        return f"postgresql://{at}/{database}?{urllib.parse.urlencode(query, safe='/')}"
    return f"postgresql://{at}{f'[{host}]' if ':' in host else host}{port}/{database}"


def _after_fork_in_child() -> None:
    for client in list(_clients):
        client._abandon()  # noqa: SLF001 - the same module


os.register_at_fork(after_in_child=_after_fork_in_child)
