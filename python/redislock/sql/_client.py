# Generated from _async_client.py by tools/make_sync.py. Do not edit.
"""Accounts in a SQL database: withdrawals, deposits and transfers."""

from __future__ import annotations

import functools
import time
from typing import TYPE_CHECKING, Any

from redislock._base.errors import ClosedError, Error
from redislock.sql._base import BaseClient, to_entries, to_result, to_stored_result
from redislock.sql._drivers import Drivers
from redislock.sql._operation import migrate, perform

if TYPE_CHECKING:
    from types import TracebackType
    from typing import Self

    from redislock._base.durations import Seconds
    from redislock._base.result import Result
    from redislock._base.strategies import SqlStrategy
    from redislock._base.waiters import WaiterKind
    from redislock._core import Health, HistoryEntry
    from redislock.sql._base import Balances
    from redislock.sql._operation import Operation


class Client(BaseClient):
    """Accounts in one PostgreSQL or SQLite database. Nothing is opened before the first call.

    Methods, results, statuses and errors are those of `redislock.Client`.
    Any number of threads and greenlets may share a client.

    In every method, `timeout` is the total time of the call, including retries. Default: the `timeout` of the
    client. Durations are seconds or a `datetime.timedelta`.

    Args:
        url: ``postgresql://user:password@host:5432/database`` or ``sqlite:///file.db``.
        timeout: total time of a call, including retries and reconnects.
        connect_timeout: time to open a connection.
        history_limit: number of changes to keep in the history of an account; 0: no history.
        idempotency_ttl: how long the outcome of a request with an idempotency key is kept.
        floor: the lowest balance that withdrawals may leave, from -(10^15-1) to 0. If it is negative, it is a
            credit limit. It does not limit deposits.
        max_retries: maximum number of further attempts after a conflict with other callers. Default: the
            environment variable ``REDISLOCK_MAX_RETRIES``, or 10.
        lock_wait: how long a statement waits for a locked row before the call returns ``lock_busy``.
        lock_lease: how long a transaction may be idle before PostgreSQL ends it, and the call returns
            ``lock_lost``.
        max_connections: maximum number of connections. All threads of the process share them; each gevent hub
            and each event loop has its own.
        client_name: the ``application_name`` of the connections on PostgreSQL.
        waiter: "thread" or "gevent", to wait always in this way. Default: chosen at each call.
    """

    def __init__(
        self,
        url: str,
        *,
        timeout: Seconds = 5.0,
        connect_timeout: Seconds = 2.0,
        history_limit: int = 1000,
        idempotency_ttl: Seconds = 86400.0,
        floor: int = 0,
        max_retries: int | None = None,
        lock_wait: Seconds = 1.0,
        lock_lease: Seconds = 5.0,
        max_connections: int = 64,
        client_name: str = "redislock",
        waiter: WaiterKind | None = None,
    ) -> None:
        super().__init__(
            url,
            timeout=timeout,
            connect_timeout=connect_timeout,
            history_limit=history_limit,
            idempotency_ttl=idempotency_ttl,
            floor=floor,
            max_retries=max_retries,
            lock_wait=lock_wait,
            lock_lease=lock_lease,
            max_connections=max_connections,
            client_name=client_name,
        )
        self._drivers = Drivers(self._database, waiter)

    def migrate(self, *, timeout: Seconds | None = None) -> None:
        """Create the tables if they are missing. Several processes may call this at the same time."""
        self._drivers.run(migrate, self._seconds(timeout))

    def init(
        self, user: str | int, balance: int, *, if_missing: bool = False, timeout: Seconds | None = None
    ) -> Result:
        """Set the balance of an account, and clear its history.

        Args:
            user: the account.
            balance: the new balance, in the smallest unit of the currency. It may be negative.
            if_missing: leave an existing account as it is.
            timeout: total time of the call.

        Returns:
            A result with the balance. Its field `created` is true if there was no such account.
        """
        return self._change(self._init(user, balance, if_missing, timeout))

    def reset(self, balances: Balances, *, timeout: Seconds | None = None) -> None:
        """Set the balances of several accounts and clear their histories, in one transaction."""
        self._run(self._reset(balances, timeout))

    def balance(self, user: str | int, *, timeout: Seconds | None = None) -> int | None:
        """Return the balance, or None if there is no such account."""
        found: int | None = self._run(self._balance(user, timeout))
        return found

    def deposit(
        self,
        user: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Add to the balance in one statement.

        Returns:
            A result with status ``ok``, ``missing``, ``overflow`` or ``lock_busy``.
        """
        return self._change(self._deposit(user, amount, idempotency_key, timeout))

    def deposit_naive(self, user: str | int, amount: int, *, timeout: Seconds | None = None) -> Result:
        """Read the balance, add in Python, and write it. Loses updates; for comparison only."""
        return self._change(self._deposit_naive(user, amount, timeout))

    def withdraw(
        self,
        user: str | int,
        amount: int,
        *,
        strategy: SqlStrategy = "atomic",
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance.

        Args:
            user: the account.
            amount: in the smallest unit of the currency.
            strategy: one of `strategies`. Each also has its own method, e.g. `withdraw_version`. Default:
                "atomic", the fastest.
            idempotency_key: a unique name for this withdrawal. A second call with the same key subtracts
                nothing and returns the first result, with ``replayed=True``.
            floor: the lowest balance that this withdrawal may leave. Default: the client's `floor`.
            max_retries: maximum number of further attempts after a conflict with other callers.
            wait: how long to wait for a locked row. Default: the client's `lock_wait`.
            lease: how long the transaction may be idle. Default: the client's `lock_lease`.
            timeout: total time of the call.

        Returns:
            A result with status ``ok``, ``insufficient``, ``missing``, ``lock_busy``, ``lock_lost`` or
            ``conflict``. Money has moved only if the status is ``ok``.

        Raises:
            OutcomeUnknownError: the connection was lost during the commit, and there is no `idempotency_key`.
        """
        operation = self._withdraw(
            strategy,
            user,
            amount,
            idempotency_key,
            timeout,
            floor=floor,
            max_retries=max_retries,
            wait=wait,
            lease=lease,
        )
        return self._change(operation)

    def withdraw_for_update(
        self,
        user: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance in a transaction with SELECT ... FOR UPDATE, in two round trips.

        Arguments and result are those of `withdraw`.
        """
        return self._change(
            self._withdraw(
                "for_update", user, amount, idempotency_key, timeout, floor=floor, wait=wait, lease=lease
            )
        )

    def withdraw_version(
        self,
        user: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance if its version has not changed since it was read: two round trips.

        Arguments and result are those of `withdraw`.
        """
        return self._change(
            self._withdraw(
                "version", user, amount, idempotency_key, timeout, floor=floor, max_retries=max_retries
            )
        )

    def withdraw_atomic(
        self,
        user: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance with UPDATE ... WHERE balance >= amount, in one round trip.

        Arguments and result are those of `withdraw`.
        """
        return self._change(self._withdraw("atomic", user, amount, idempotency_key, timeout, floor=floor))

    def withdraw_serializable(
        self,
        user: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance in a SERIALIZABLE transaction; retry it after a serialization failure.

        Arguments and result are those of `withdraw`.
        """
        return self._change(
            self._withdraw(
                "serializable", user, amount, idempotency_key, timeout, floor=floor, max_retries=max_retries
            )
        )

    def withdraw_naive(
        self, user: str | int, amount: int, *, floor: int | None = None, timeout: Seconds | None = None
    ) -> Result:
        """Read the balance, subtract in Python, and write it. Loses updates; for comparison only."""
        return self._change(self._withdraw("naive", user, amount, None, timeout, floor=floor))

    def transfer(
        self,
        source: str | int,
        target: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Move money between two accounts, in one transaction and one round trip.

        Args:
            source: the account that pays. Its balance does not fall below the client's `floor`.
            target: the account that receives.
            amount: in the smallest unit of the currency.
            idempotency_key: a unique name for this transfer. A second call with the same key moves nothing
                and returns the first result, with ``replayed=True``. `outcome` finds it for both accounts.
            timeout: total time of the call.

        Returns:
            A result with both balances. Money has moved only if the status is ``ok``; the others are
            ``insufficient``, ``missing``, ``overflow`` and ``lock_busy``.

        Raises:
            OutcomeUnknownError: the connection was lost during the commit, and there is no `idempotency_key`.
        """
        return self._change(self._transfer(source, target, amount, idempotency_key, timeout))

    def history(
        self, user: str | int, limit: int | None = None, *, timeout: Seconds | None = None
    ) -> list[HistoryEntry]:
        """Return the latest changes, newest first: at most `limit`, by default all that are stored."""
        return to_entries(self._run(self._history(user, limit, timeout)))

    def outcome(
        self, user: str | int, idempotency_key: str | int, *, timeout: Seconds | None = None
    ) -> Result | None:
        """Return the stored result of the request with this idempotency key, or None. Changes nothing."""
        operation = self._outcome(user, idempotency_key, timeout)
        started = time.monotonic_ns()
        found = self._run(operation)
        return None if found is None else to_stored_result(operation, found, time.monotonic_ns() - started)

    def delete(self, user: str | int, *, timeout: Seconds | None = None) -> Result:
        """Delete the account and its history; the status is ``ok`` or ``missing``.

        The stored results of requests with an idempotency key remain until they expire.
        """
        return self._change(self._delete(user, timeout))

    def health(self, *, timeout: Seconds | None = None) -> Health:
        """Return the database's version, latency and risky settings, or that it cannot be reached."""
        operation = self._health(timeout)
        started = time.monotonic_ns()
        try:
            found = self._run(operation)
        except ClosedError:
            raise
        except Error as error:
            return self._to_health(None, error, time.monotonic_ns() - started)
        return self._to_health(found, None, time.monotonic_ns() - started)

    def close(self) -> None:
        """Close the connections. Calls in progress end with an error, later ones raise `ClosedError`."""
        self._drivers.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _change(self, operation: Operation) -> Result:
        started = time.monotonic_ns()
        outcome = self._run(operation)
        return to_result(operation, outcome, time.monotonic_ns() - started)

    def _run(self, operation: Operation) -> Any:
        return self._drivers.run(functools.partial(perform, operation), operation.timeout)
