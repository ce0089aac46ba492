"""The function `run`: measures one strategy under load and checks the balances.

The accounts are created for the run, under a key prefix with a random part, and deleted after it. The load is
generated in the calling thread, which releases the GIL except for a moment every 50 ms.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from redislock._base.durations import to_seconds
from redislock._base.strategies import ON_SQL_ONLY
from redislock.load.multi_process import MultiProcessGenerator
from redislock.load.session import Interrupted, Session
from redislock.load.settings import HISTORY_LIMIT, SLOWEST, LoadSettings
from redislock.load.worker import make_generator, open_client

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock import Client
    from redislock._base.durations import Seconds
    from redislock._base.strategies import AnyStrategy
    from redislock.load.report import Progress, Report
    from redislock.load.settings import AccountChoice

__all__ = ["execute", "run"]

_SQL_CONNECTIONS: Final = 64
_SQL_NOTE: Final = (
    "Python threads generated this load, while Redis strategies use native code: "
    "compare the cost per withdrawal, not the rate"
)


def run(
    url: str | None = None,
    *,
    strategy: AnyStrategy = "lua",
    users: int = 64,
    accounts: int = 1,
    keys: AccountChoice = "hot",
    amount: int = 3,
    jitter: int = 0,
    balance: int | None = None,
    duration: Seconds = 5.0,
    warmup: Seconds = 1.0,
    count: int | None = None,
    seed: int | None = None,
    processes: int = 1,
    prefix: str | None = None,
    max_retries: int | None = None,
    lock_wait: Seconds = 1.0,
    lock_lease: Seconds = 5.0,
    timeout: Seconds = 5.0,
    max_connections: int | None = None,
    rtt: Seconds = 0.0,
    rate: float | None = None,
    on_progress: Callable[[Progress], object] | None = None,
) -> Report:
    """Run one strategy under the load of virtual users, and check that no money was lost.

    Durations are seconds or a `timedelta`. Other connection options, like a user name or TLS
    certificates, are part of the URL.

    Args:
        url: the Redis server; for `for_update`, `version`, `atomic` and `serializable` a database like
            ``postgresql://...`` whose tables exist (`redislock.sql`). Default: that of `Client`.
        strategy: the strategy of all withdrawals.
        users: number of withdrawals in flight. Each user starts the next one when the previous one has ended.
        accounts: number of accounts.
        keys: how withdrawals are spread over the accounts: ``hot`` (always the first one), ``uniform`` or
            ``zipf`` (s = 0.99, the first account is used most).
        amount: amount of each withdrawal.
        jitter: amounts vary by a uniform integer within ±`jitter`, and are at least 1.
        balance: initial balance of each account. Default: more than the run can withdraw.
        duration: how long to measure.
        warmup: how long to run before measuring.
        count: measure this many withdrawals instead of a duration.
        seed: seed for drawing accounts and amounts. Default: random.
        processes: number of processes that generate the load together. Must be 1 for SQL strategies.
        prefix: key prefix, to which a random part is added. Default: that of `Client`.
        max_retries: retries of `watch`, `version` and `serializable` after a conflict.
        lock_wait: how long to wait for the lock or the row.
        lock_lease: time after which the lock expires.
        timeout: total time of each withdrawal, including retries.
        max_connections: maximum number of connections for `watch` or for SQL strategies.
        rtt: latency added to each round trip, to simulate a distant server.
        rate: number of withdrawals to start per second, at constant intervals, with at most `users` in flight
            (open loop). `Report.latency` then begins when a withdrawal was due, and `Report.service` when it
            started. Latencies therefore include delays by a stalled server (no coordinated omission).
        on_progress: called about 20 times a second.

    Returns:
        The measurements and the result of the consistency check.

    Raises:
        ValueError, TypeError, OverflowError: for a wrong argument, before anything is sent.
        redislock.Error: if the server cannot be used.
        Interrupted: after Ctrl-C, with the report so far. A second Ctrl-C does not wait for withdrawals
            in flight.

    The accounts are deleted in any case.
    """
    settings = LoadSettings(
        strategy=strategy,
        users=users,
        accounts=accounts,
        keys=keys,
        amount=amount,
        jitter=jitter,
        balance=balance,
        duration=to_seconds("duration", duration),
        warmup=to_seconds("warmup", warmup),
        count=count,
        rate=rate,
        rtt=to_seconds("rtt", rtt),
        seed=seed,
        processes=processes,
        prefix=prefix,
        max_retries=max_retries,
        lock_wait=to_seconds("lock_wait", lock_wait),
        lock_lease=to_seconds("lock_lease", lock_lease),
        timeout=to_seconds("timeout", timeout),
        max_connections=max_connections,
    )
    return execute(url, settings, on_progress)


def execute(
    url: str | None, settings: LoadSettings, on_progress: Callable[[Progress], object] | None = None
) -> Report:
    """Do the same as `run`, with the arguments in one object."""
    settings = settings.resolve()
    open_session = _open_sql_session if settings.strategy in ON_SQL_ONLY else _open_redis_session
    with contextlib.ExitStack() as stack:
        report = open_session(stack, url, settings).run(on_progress)
    if report.interrupted:
        raise Interrupted(report)
    return report


def _open_redis_session(stack: contextlib.ExitStack, url: str | None, settings: LoadSettings) -> Session:
    client = stack.enter_context(open_client(url, settings))
    generator = make_generator(client, settings)  # checks the arguments; does not connect
    settings = settings.with_balance()
    if settings.processes == 1:
        return Session(client, generator, settings)
    generator.close()
    _check_processes(client, settings)
    return Session(client, MultiProcessGenerator(url, settings), settings)


def _check_processes(client: Client, settings: LoadSettings) -> None:
    processes, count, rate = settings.processes, settings.count, settings.rate
    if client.url.startswith("memory:"):
        raise ValueError("processes must be 1 for memory://, which only this process can reach")
    if settings.users < processes or (count is not None and count < processes):
        raise ValueError("users and count must not be less than processes")
    if rate is not None and rate / processes < SLOWEST:
        raise ValueError(f"rate must be at least {SLOWEST} per second and process")


def _open_sql_session(stack: contextlib.ExitStack, url: str | None, settings: LoadSettings) -> Session:
    from redislock import sql
    from redislock.load.sql_generator import SqlGenerator

    if url is None or not sql.is_sql_url(url):
        raise ValueError(f"strategy {settings.strategy!r} needs a url like postgresql://host/database")
    if settings.processes > 1:
        raise ValueError("processes must be 1 for SQL strategies")
    connections = settings.max_connections or _SQL_CONNECTIONS
    client = stack.enter_context(
        sql.connect(
            url,
            timeout=settings.timeout,
            max_retries=settings.max_retries,
            lock_wait=settings.lock_wait,
            lock_lease=settings.lock_lease,
            history_limit=HISTORY_LIMIT,
            max_connections=connections,
        )
    )
    if settings.strategy not in client.strategies:
        raise ValueError(f"{settings.strategy} does not run on {client.dialect}")
    prefix = f"{settings.prefix}:"  # of the accounts' names, because a SQL database has no keys
    generator = SqlGenerator(client, settings, prefix)
    notes = [_SQL_NOTE]
    if settings.users > connections:
        notes.append(f"{settings.users:,} users shared {connections:,} connections to the database")
    return Session(client, generator, settings.with_balance(), notes=notes, name_prefix=prefix)
