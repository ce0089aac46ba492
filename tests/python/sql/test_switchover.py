"""PostgreSQL switches over to its standby. The old primary keeps its connections, but is read-only."""

import contextlib

import psycopg
import pytest
import sqlalchemy as sa
from shared.clients.sql_adapters import POSTGRES_STRATEGIES, SQL_ADAPTERS
from shared.servers.sql_query import query
from shared.servers.standby import start_primary_and_standby, wait_for_standby
from shared.timing.waiting import at_most, in_background, wait_until
from sqlalchemy.ext.asyncio import create_async_engine

import redislock
from redislock import sql

pytestmark = pytest.mark.ci
with_both_apis = pytest.mark.parametrize("api", ["threads", "asyncio"])
POOLED = 3


@pytest.fixture
def servers():
    with start_primary_and_standby() as (primary, standby, both):
        with sql.connect(primary.url) as client:
            client.migrate()
            client.init("ann", 100)
        wait_for_standby(primary, standby)
        yield primary, standby, both + "&target_session_attrs=read-write"


def make_read_only(server):
    with psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute("ALTER SYSTEM SET default_transaction_read_only = on")
        connection.execute("SELECT pg_reload_conf()")
        wait_until(lambda: connection.execute("SHOW transaction_read_only").fetchone() == ("on",))
    wait_until(lambda: query(server.url, "SHOW transaction_read_only") == [("on",)])


def promote(server):
    assert query(server.url, "SELECT pg_promote()") == [(True,)]


def fill_pool(client):
    """Leave `POOLED` idle connections in the pool."""

    async def fill():
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(POOLED):
                await stack.enter_async_context(engine.connect())

    engine = client.client.engine
    if isinstance(engine, sa.Engine):
        with contextlib.ExitStack() as stack:
            for _ in range(POOLED):
                stack.enter_context(engine.connect())
    else:
        client.loop.run_until_complete(fill())


def listen(client, event):
    """Return a list that gets an item for each such event of the client's engine."""
    engine, events = client.client.engine, []
    sa.event.listen(getattr(engine, "sync_engine", engine), event, lambda *details: events.append(details))
    return events


@with_both_apis
def test_client_discards_its_whole_pool_and_waits_for_the_new_primary(servers, api):
    primary, standby, url = servers
    with contextlib.closing(SQL_ADAPTERS[api](url, timeout=30)) as client:
        fill_pool(client)
        errors = listen(client, "handle_error")
        make_read_only(primary)
        withdrawal = in_background(lambda: client.withdraw("ann", 1))
        wait_until(lambda: len(errors) > 1 or withdrawal.done())
        promote(standby)
        assert withdrawal.result(30).balance == 99
        assert [client.balance("ann") for _ in range(POOLED)] == [99] * POOLED  # the old primary has 100
    states = [context.original_exception.sqlstate for (context,) in errors]
    assert states.count("25006") == 1


@with_both_apis
def test_client_discards_only_refusing_connections_of_the_applications_engine(servers, api):
    primary, standby, url = servers
    create = sa.create_engine if api == "threads" else create_async_engine
    engine = create(url.replace("postgresql:", "postgresql+psycopg:"), pool_use_lifo=True)
    with contextlib.closing(SQL_ADAPTERS[api](engine, timeout=30)) as client:
        fill_pool(client)
        closed = listen(client, "close")
        make_read_only(primary)
        promote(standby)
        assert client.withdraw("ann", 1, idempotency_key="k").balance == 99
        assert (len(closed), engine.pool.checkedin()) == (1, POOLED)
        client.loop.run_until_complete(engine.dispose()) if api == "asyncio" else engine.dispose()
    assert query(standby.url, "SELECT balance FROM redislock_accounts") == [(99,)]


@with_both_apis
def test_standby_is_asked_again_until_the_timeout_or_its_promotion(servers, api):
    _, standby, _ = servers
    with contextlib.closing(SQL_ADAPTERS[api](standby.url, timeout=30)) as client:
        fill_pool(client)  # on an overloaded machine, connecting could take the whole short timeout
        errors = listen(client, "handle_error")
        for strategy in POSTGRES_STRATEGIES:
            errors.clear()
            with at_most(10), pytest.raises((redislock.ServerError, redislock.TimeoutError)):
                client.withdraw("ann", 1, strategy=strategy, timeout=1.5)
            assert 1 < len(errors) < 20, strategy  # with pauses
        withdrawal = in_background(lambda: client.withdraw("ann", 1))
        promote(standby)
        assert withdrawal.result(30).balance == 99


def test_call_in_the_callers_transaction_raises_at_once(servers):
    primary, standby, url = servers
    with sql.connect(url, timeout=600) as client, client.engine.connect() as connection:
        make_read_only(primary)
        promote(standby)
        with at_most(10), pytest.raises(sa.exc.InternalError, match="read-only"):
            client.withdraw("ann", 1, connection=connection)
        assert not connection.invalidated
