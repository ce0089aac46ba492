"""Runs several withdrawals on PostgreSQL in one fixed interleaving, one round trip at a time.

Each withdrawal belongs to one *buyer*, which has its own connection and stops before every round trip. The
strategies are those of `redislock.sql`. A buyer that waits for a row lock is skipped until it gets the lock.
Until then no other buyer starts, because PostgreSQL does not define which of two waiting buyers gets the row
first. The account has a name with a random part, and is deleted afterwards.
"""

from __future__ import annotations

import contextlib
import secrets
import select
import time
from typing import TYPE_CHECKING, Any, Final

import redislock
from redislock import Error, sql
from redislock._base.limits import MAX_BALANCE
from redislock.load.settings import check_integer
from redislock.race.model import HISTORY_LIMIT, Race, logger, name_buyers
from redislock.race.runner import Runner
from redislock.race.sql_steps import Exchange
from redislock.race.steps import Step
from redislock.sql._base import to_result
from redislock.sql._faults import RefusedError, to_server_error
from redislock.sql._postgres import PostgresConnection
from redislock.sql._postgres_server import PostgresServer
from redislock.sql._waits import READ, Pause

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from redislock import Result
    from redislock.sql._statements import Step as SqlStep
    from redislock.sql._strategies import Rows

__all__ = ["run"]

_POLL: Final = 0.005  # seconds between two checks whether a buyer waits for a lock
_NO_TIMEOUT: Final = 3600.0  # seconds; long, because buyers are stopped most of the time
_IS_BLOCKED: Final = b"SELECT cardinality(pg_blocking_pids($1::int)) > 0"


def run(
    url: str,
    *,
    strategy: str,
    balance: int = 5,
    amount: int = 1,
    buyers: int = 2,
    timeout: float = 5.0,
    on_interrupted: Callable[[Race], object] | None = None,
) -> Race:
    """Do the same as `redislock.race.redis.run`, on PostgreSQL."""
    check_integer(balance, "balance", 0, MAX_BALANCE)
    race = Race(strategy, balance, amount, name_buyers(buyers))
    user = f"race-{secrets.token_hex(6)}"
    with sql.connect(
        url, timeout=_NO_TIMEOUT, lock_wait=_NO_TIMEOUT, lock_lease=_NO_TIMEOUT, history_limit=HISTORY_LIMIT
    ) as client:
        try:
            client.init(user, balance, timeout=timeout)
            with contextlib.closing(_Runner(client, user, race, timeout)) as runner:
                return runner.run(on_interrupted)
        finally:
            try:
                client.delete(user, timeout=5.0)
            except Error as error:
                logger.warning("could not delete the account %s: %s", user, error)


class _Buyer:
    """One withdrawal, which stops before each round trip."""

    def __init__(self, client: sql.Client, name: str, operation: Any, connection: PostgresConnection) -> None:
        self.name = name
        self.operation = operation
        self.connection = connection
        self.started = False
        self.waiting = False
        self.sql_step: SqlStep  # the next step to send, or the one that was sent last
        self._strategy = operation.work(client._database.steps, operation.request)  # noqa: SLF001
        self._exchange: Generator[int, bool, list[Rows]] | None = None
        self._advance(lambda: next(self._strategy))

    def poll(self, seconds: float) -> list[Rows] | RefusedError | None:
        """Send the step unless it was sent, and return its result; None if there is none within `seconds`."""
        try:
            if self._exchange is None:
                self.started = True
                self._exchange = self.connection.run(self.sql_step, self.operation.request.values)
                next(self._exchange)
            while select.select([self.connection.fileno], [], [], seconds)[0]:
                self._exchange.send(True)
        except StopIteration as ended:
            rows: list[Rows] = ended.value
            return rows
        except RefusedError as refused:
            return refused
        return None

    def resume(self, result: list[Rows] | RefusedError) -> Result | None:
        """Continue the strategy with this result. Return the result of the withdrawal if it has ended."""
        self._exchange = None
        if isinstance(result, RefusedError):
            return self._advance(lambda: self._strategy.throw(result))
        return self._advance(lambda: self._strategy.send(result))

    def _advance(self, step: Callable[[], SqlStep | Pause]) -> Result | None:
        try:
            sql_step = step()
            while isinstance(sql_step, Pause):  # skip it: the buyers take turns
                sql_step = self._strategy.send([])
            self.sql_step = sql_step
        except StopIteration as ended:
            return to_result(self.operation, ended.value, 0)
        except RefusedError as refused:
            raise to_server_error(refused) from None
        return None


class _Runner(Runner):
    """Makes the round trips of the buyers. Each buyer has its own connection."""

    _client: sql.Client

    def __init__(self, client: sql.Client, user: str, race: Race, timeout: float) -> None:
        super().__init__(client, user, race, timeout)
        self._withdrawing = race.buyers
        self._writer = ""  # the buyer that changed the balance last
        self._connections: list[PostgresConnection] = []
        self._observer = self._connect()
        self._buyers = [self._make_buyer(name) for name in race.buyers]

    def close(self) -> None:
        """Close the connections: PostgreSQL rolls back what was not committed."""
        while self._connections:
            self._connections.pop().close()

    def _connect(self) -> PostgresConnection:
        server = self._client._database.source  # noqa: SLF001
        if not isinstance(server, PostgresServer):
            raise TypeError("a race needs PostgreSQL, which has row locks")
        connection = PostgresConnection()
        _drive(connection, server.open(connection), self._timeout)
        self._connections.append(connection)
        return connection

    def _make_buyer(self, name: str) -> _Buyer:
        race = self._race
        operation = self._client._withdraw(  # noqa: SLF001
            race.strategy, self._user, race.amount, None, None, max_retries=len(race.buyers)
        )
        return _Buyer(self._client, name, operation, self._connect())

    def _step(self, index: int) -> Step | None:
        buyer = self._buyers[index]
        if not buyer.started and any(each.waiting for each in self._buyers):
            return None  # if two buyers waited, PostgreSQL could choose either
        before = self._balance()
        result = self._await(buyer)
        step = None
        if result is not None or not buyer.waiting:
            step = self._record(buyer, result, before)
        buyer.waiting = result is None
        return step

    def _await(self, buyer: _Buyer) -> list[Rows] | RefusedError | None:
        """Return the result of a buyer's round trip; None if it waits for a lock."""
        deadline = time.monotonic() + self._timeout
        while (result := buyer.poll(_POLL)) is None:
            pid = str(buyer.connection.pgconn.backend_pid).encode()
            [[blocked]] = _drive(self._observer, self._observer.execute(_IS_BLOCKED, (pid,)), self._timeout)
            if blocked == b"t":
                return None
            if time.monotonic() > deadline:
                raise redislock.TimeoutError(f"buyer {buyer.name} got no reply within {self._timeout:g} s")
        return result

    def _record(self, buyer: _Buyer, result: list[Rows] | RefusedError | None, before: int | None) -> Step:
        values = dict(buyer.operation.request.values)
        exchange = Exchange(buyer.name, buyer.sql_step, result, values, before, self._writer, buyer.waiting)
        outcome = None if result is None else buyer.resume(result)
        if outcome is not None:
            self._results[buyer.name] = outcome
        after = self._balance()
        if before != after:
            self._writer = buyer.name
        return Step(
            number=len(self._steps) + 1,
            racer=buyer.name,
            text=exchange.describe(),
            commands=exchange.commands,
            replies=exchange.replies,
            seen=after,
            status="" if outcome is None else str(outcome.status),
        )

    def _balance(self) -> int | None:
        return self._client.balance(self._user, timeout=self._timeout)


def _drive(connection: PostgresConnection, generator: Generator[int, bool, Any], timeout: float) -> Any:
    """Run a generator of a connection to its end, and return its value."""
    deadline = time.monotonic() + timeout
    try:
        events = next(generator)
        while True:
            writes = [connection.fileno] if events != READ else []
            remaining = max(0.0, deadline - time.monotonic())
            ready = select.select([connection.fileno], writes, [], remaining)
            events = generator.send(bool(ready[0] or ready[1]))
    except StopIteration as ended:
        return ended.value
