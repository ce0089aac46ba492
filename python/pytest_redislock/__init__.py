"""The pytest fixtures of redislock, loaded through the entry point `pytest11`.

pytest loads this file in every project whose environment contains redislock. To keep this fast, it is outside
the package `redislock`, whose import loads the native module, and fixtures import what they need when they
are used. The option `-p no:redislock` disables the plugin.
"""

from __future__ import annotations

import functools
import os
from typing import TYPE_CHECKING, TextIO

import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from redislock import Client
    from redislock.testing import (
        AsyncStrategyCheck,
        Race,
        RacePostgres,
        StrategyCheck,
        TemporaryCluster,
        TemporarySentinel,
        TemporaryServer,
    )
    from redislock.testing._running_server import RunningServer

__all__ = [
    "check_strategy",
    "check_strategy_async",
    "race",
    "race_postgres",
    "redislock_client",
    "redislock_cluster",
    "redislock_sentinel",
    "redislock_server",
]

_uncaptured_stderr: list[TextIO] = []  # of each running pytest; a check that hangs prints to the last one


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare ``--redislock-url``, which can also be set in the configuration file."""
    text = "Redis server for the fixtures of redislock, with an empty database. Default: a temporary server."
    parser.getgroup("redislock").addoption("--redislock-url", metavar="URL", help=text)
    parser.addini("redislock_url", text)


def pytest_configure(config: pytest.Config) -> None:
    """Keep a copy of standard error, which pytest does not capture during this hook."""
    _uncaptured_stderr.append(os.fdopen(os.dup(2), "w", encoding="utf-8", errors="backslashreplace"))
    config.add_cleanup(lambda: _uncaptured_stderr.pop().close())


def _given_url(config: pytest.Config) -> str:
    return str(config.getoption("redislock_url") or config.getini("redislock_url"))


def _require_temporary_servers(config: pytest.Config) -> None:
    if _given_url(config):
        pytest.skip("needs temporary servers: run it without --redislock-url")


@pytest.fixture(scope="session")
def redislock_server(request: pytest.FixtureRequest) -> Iterator[TemporaryServer | RunningServer]:
    """Provide a temporary server on a free loopback port. It is flushed after each test.

    `redislock_server.url` is its address, `redislock_server.port` its port. A test may stop or kill the
    server, which is then restarted for the next test. With pytest-xdist, each worker has its own server.

    During the test, functions such as `redislock.withdraw` and new clients without a URL use this server. A
    client that was created earlier, for example at import time, keeps its server. If the test uses such a
    client of the default server, it gets a RuntimeWarning.

    With ``--redislock-url``, it is a database of that server. Tests that use more than its `url` are skipped.
    """
    from redislock.testing import TemporaryServer
    from redislock.testing._running_server import RunningServer
    from redislock.testing._shared_server import share_server

    url = _given_url(request.config)
    worker = getattr(request.config, "workerinput", {"workerid": "gw0"})["workerid"]  # set by pytest-xdist
    server = RunningServer(url, int(worker.removeprefix("gw"))) if url else TemporaryServer(port=0)
    with share_server(server, request) as shared:
        yield shared


@pytest.fixture(scope="session")
def redislock_cluster(request: pytest.FixtureRequest) -> Iterator[TemporaryCluster]:
    """Provide a temporary cluster of three masters on free loopback ports. It is flushed after each test.

    `redislock_cluster.url` is its address, `redislock_cluster.nodes` its servers. A test may stop or kill
    them; the cluster is then started again for the next test. Clients without a URL use the cluster, unless
    the test also uses `redislock_server`.
    """
    _require_temporary_servers(request.config)
    from redislock.testing import TemporaryCluster
    from redislock.testing._shared_server import share_server

    with share_server(TemporaryCluster(), request) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def redislock_sentinel(request: pytest.FixtureRequest) -> Iterator[TemporarySentinel]:
    """Provide a master with two replicas and three Sentinels. The data is deleted after each test.

    `redislock_sentinel.url` is the address; `master`, `replicas` and `sentinels` are the servers. A test may
    stop or kill them; all are then started again for the next test. After a failover, another server may be
    the master. Clients without a URL use these servers, unless the test also uses `redislock_server`.
    """
    _require_temporary_servers(request.config)
    from redislock.testing import TemporarySentinel
    from redislock.testing._shared_server import share_server

    with share_server(TemporarySentinel(), request) as deployment:
        yield deployment


@pytest.fixture
def redislock_client(redislock_server: TemporaryServer) -> Iterator[Client]:
    """Provide a `redislock.Client` that is connected to `redislock_server`, and close it after the test."""
    from redislock import Client

    with Client(redislock_server.url) as client:
        yield client


@pytest.fixture
def check_strategy(redislock_client: Client) -> StrategyCheck:
    """Provide `redislock.testing.check_strategy`, with `redislock_client` as its `bank`."""
    from redislock.testing import check_strategy

    return functools.partial(check_strategy, bank=redislock_client)


@pytest.fixture
def check_strategy_async(redislock_client: Client) -> AsyncStrategyCheck:
    """Provide `redislock.testing.check_strategy_async`, with `redislock_client` as its `bank`."""
    from redislock.testing import check_strategy_async

    return functools.partial(check_strategy_async, bank=redislock_client)


@pytest.fixture(scope="session")
def race_postgres() -> Iterator[RacePostgres]:
    """Provide the PostgreSQL server of `race`, for frameworks that create their test database themselves.

    It has `host`, `port`, `user`, `password` and `url`. The first use of `port` or `url` starts it.
    """
    from redislock.testing import RacePostgres

    with RacePostgres() as server:
        yield server


@pytest.fixture
def race(request: pytest.FixtureRequest, race_postgres: RacePostgres) -> Iterator[Race]:
    """Provide a `redislock.testing.Race`, which finds lost updates and double charges in your code.

    During the test, functions such as `redislock.withdraw` and new clients without a URL use its proxy. Other
    clients need `race.url` or `race.postgres_url`. It deletes all data, so it has its own servers, even with
    ``--redislock-url``. Each test gets a new Redis server at the same `race.url`, so your application can
    keep a blocking client with a connection pool.
    """
    from redislock.testing._race.race import FixtureRace
    from redislock.testing._redirect import redirect_test

    with FixtureRace(race_postgres) as instance:
        redirect_test(request, instance.url)
        yield instance
