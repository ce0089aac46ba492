"""A call of an SQL client is interrupted: its connection or server is lost, or its caller gives up."""

import asyncio
import contextlib
import functools
import itertools
import sqlite3
import sys
import threading
import time
import urllib.parse
from pathlib import Path

import psutil
import pytest
from shared.clients.balance_changes import others_in_ci
from shared.network.proxy import Proxy
from shared.processes import programs
from shared.suite.sampling import sample
from shared.timing.waiting import at_most, in_background, wait_until

pytest.importorskip("psycopg")

import psycopg
import sqlalchemy as sa

import redislock
from redislock import sql
from redislock.sql import asyncio as async_sql
from redislock.testing import TemporaryPostgres

pytestmark = pytest.mark.gate

STRATEGIES = ["atomic", "version", "for_update", "serializable"]
INITIAL_BALANCE = 10**6
LOCK_WAITS = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'"

unique = itertools.count()


@pytest.fixture
def sql_proxy(postgres, tmp_path_factory):
    """A proxy in front of the shared PostgreSQL, with its URL in `sql_url`."""
    folder = tmp_path_factory.mktemp("p")
    with Proxy(str(postgres.data / ".s.PGSQL.5432"), str(folder / ".s.PGSQL.5432")) as proxy:
        proxy.sql_url = f"postgresql://postgres@/postgres?host={urllib.parse.quote(str(folder), safe='/')}"
        yield proxy


@pytest.fixture
def connect():
    clients = []

    def make(url, **options):
        clients.append(sql.connect(url, **options))
        return clients[-1]

    yield make
    for each in clients:
        each.close()


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize("strategy", [*STRATEGIES, "deposit", "transfer"])
def test_lost_connection_never_charges_twice_or_hides_a_withdrawal(
    strategy, direction, sql_proxy, connect, postgres, user
):
    client, direct = connect(sql_proxy.sql_url), connect(postgres.url)
    partner = f"{user}-partner"
    client.reset({user: INITIAL_BALANCE, partner: 0})

    def change(key):
        if strategy == "transfer":
            return client.transfer(user, partner, 1, idempotency_key=key)
        if strategy == "deposit":
            return client.deposit(user, 1, idempotency_key=key)
        return client.withdraw(user, 1, strategy=strategy, idempotency_key=key)

    step = 1 if strategy == "deposit" else -1
    for keyed in (False, True):
        change("warm" if keyed else None)
        length = sql_proxy.count_bytes(functools.partial(change, "measured" if keyed else None))[direction]
        outcomes = set()
        for position in sample(range(0, length, max(1, length // 25))):
            change(f"w{next(unique)}" if keyed else None)
            key = f"k{next(unique)}" if keyed else None
            before = direct.balance(user)
            sql_proxy.cut(direction, position, "rst" if position % 2 else "fin")
            try:
                outcome = str(change(key).status)
            except redislock.OutcomeUnknownError:
                outcome = "unknown"
            message = f"{direction} cut at byte {position}, keyed: {keyed}"
            sql_proxy.cancel_cut()
            # The server may still be working on the request. Locking the row waits for it.
            direct.withdraw(user, INITIAL_BALANCE * 2, strategy="for_update")
            balance = direct.balance(user)
            if strategy == "transfer":
                assert direct.balance(partner) == INITIAL_BALANCE - balance, message
            outcomes.add(outcome)
            if outcome == "ok":
                assert balance == before + step, message
            else:
                assert balance in (before, before + step), message
            if keyed:
                assert outcome == "ok", message
                assert change(key).replayed, message
                assert direct.balance(user) == balance, message
        assert outcomes <= ({"ok"} if keyed else {"ok", "unknown"})


@pytest.mark.timing
@pytest.mark.parametrize(
    ("statement", "error", "balance"),
    [("UPDATE", redislock.TimeoutError, 10), ("COMMIT", redislock.OutcomeUnknownError, 9)],
)
def test_a_task_whose_reply_is_missing_ends_at_its_deadline(
    sql_proxy, connect, postgres, user, statement, error, balance
):
    def drop_reply(_connection, _cursor, text, *_):
        if text.startswith(statement):
            sql_proxy.drop("reply")

    async def run():
        async with async_sql.connect(sql_proxy.sql_url) as client:
            await client.init(user, 10)
            sa.event.listen(client.engine.sync_engine, "before_cursor_execute", drop_reply)
            with at_most(1), pytest.raises(error):
                await client.withdraw(user, 1, timeout=0.5)
            sql_proxy.cut_all()

    asyncio.run(run())
    assert connect(postgres.url).withdraw_for_update(user, 1, wait=10).balance == balance - 1


def before(client, statement, action):
    """Call a function once, before the client sends the next statement that begins with this text."""
    actions = [action]

    @sa.event.listens_for(client.engine, "before_cursor_execute")
    def listen(_connection, _cursor, text, *_):
        if text.startswith(statement) and actions:
            actions.pop()()


@pytest.mark.ci
def test_nothing_is_committed_after_the_deadline(connect, postgres, user):
    """With a key, the deadline is at most half of `idempotency_ttl`."""
    client = connect(postgres.url)
    client.init(user, 10)
    before(client, "INSERT INTO redislock_history", lambda: time.sleep(1))
    with pytest.raises(redislock.TimeoutError, match="nothing was applied"):
        client.withdraw(user, 1, idempotency_key="k", idempotency_ttl=2, timeout=60)
    assert (client.balance(user), client.outcome(user, "k")) == (10, None)


@pytest.mark.timing
@pytest.mark.parametrize("statement", ["UPDATE", "COMMIT"])
def test_an_idle_transaction_is_rolled_back_after_its_lease(connect, postgres, user, statement):
    client, other = connect(postgres.url), connect(postgres.url)
    client.init(user, 10)
    before(client, statement, lambda: other.withdraw_for_update(user, 2, wait=4))
    assert client.withdraw_for_update(user, 1, lease=0.3).status == "lock_lost"
    assert client.withdraw_for_update(user, 1).balance == 7


def test_ctrl_c_does_not_leave_an_sqlite_file_locked(connect, tmp_path):
    client = connect(f"sqlite:///{tmp_path}/x.db")
    client.migrate()
    client.init("ann", 10)

    @sa.event.listens_for(client.engine, "after_cursor_execute")
    def interrupt(_connection, _cursor, text, *_):
        if text.startswith("UPDATE"):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt) as _kept:  # as a notebook keeps its last traceback
        client.withdraw("ann", 1)
    assert connect(client.url).withdraw("ann", 2, wait=0).balance == 8


@pytest.mark.ci
def test_atomic_takes_a_deposit_that_follows_its_refused_update(connect, postgres, user):
    client, other = connect(postgres.url), connect(postgres.url)
    client.init(user, 0)
    before(client, "SELECT redislock_accounts", lambda: other.deposit(user, 5))
    assert client.withdraw_atomic(user, 3).balance == 2


def test_idle_connections_that_the_server_closed_are_replaced(connect, postgres, user):
    client, other = connect(postgres.url, client_name="to-be-killed"), connect(postgres.url)
    client.init(user, 10)
    sessions = "FROM pg_stat_activity WHERE application_name = 'to-be-killed'"
    for expected in (9, 8):
        with psycopg.connect(postgres.url, autocommit=True) as admin:
            assert admin.execute(f"SELECT pg_terminate_backend(pid) {sessions}").fetchall()
            wait_until(lambda admin=admin: not admin.execute(f"SELECT 1 {sessions}").fetchall())
        assert client.withdraw(user, 1, strategy="atomic").balance == expected
    assert other.balance(user) == 8


@pytest.mark.ci
def test_calls_succeed_after_the_server_has_restarted(connect, user):
    with TemporaryPostgres(durable=True) as server:
        client = connect(server.url)
        client.migrate()
        client.init(user, 10)
        server.kill()
        with pytest.raises(redislock.ConnectionError, match="cannot connect to PostgreSQL"):
            client.withdraw(user, 1, strategy="atomic", timeout=1)
        assert not client.health(timeout=0.3)
        restart = threading.Timer(0.2, server.start)
        restart.start()
        assert client.withdraw(user, 1, strategy="for_update", timeout=20).balance == 9
        restart.join()


def test_a_cancelled_task_leaves_no_lock_and_no_open_transaction(postgres, user):
    async def run():
        async with async_sql.connect(postgres.url, client_name="cancelled") as client:
            await client.init(user, 10)
            with psycopg.connect(postgres.url) as other:
                other.execute("SELECT 1 FROM redislock_accounts WHERE user_id = %s FOR UPDATE", [user])
                task = asyncio.ensure_future(client.withdraw_for_update(user, 1, wait=30, timeout=60))
                with psycopg.connect(postgres.url, autocommit=True) as admin:
                    waiters = lambda: admin.execute(LOCK_WAITS).fetchall()  # noqa: E731
                    await asyncio.to_thread(wait_until, waiters)
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            return (await client.withdraw_for_update(user, 1)).balance

    assert asyncio.run(run()) == 9


def words_of(program, *arguments):
    """Run a program that must print no errors, and return the words of its output."""
    result = programs.run(programs.python(program, *arguments))
    assert result.stderr == ""
    return result.stdout.split()


@pytest.mark.ci
def test_a_greenlet_that_waits_for_a_row_does_not_block_the_hub(postgres, user):
    program = """
        from gevent import monkey; monkey.patch_all()  # before psycopg is imported
        import sys
        from redislock import sql
        client = sql.connect(sys.argv[1], max_connections=8)
        import gevent
        user = sys.argv[2]
        client.init(user, 1000)
        with client.engine.begin() as connection:
            client.withdraw(user, 1, connection=connection)
            callers = [
                gevent.spawn(client.withdraw, user, 1, strategy=strategy, wait=20, timeout=30)
                for strategy in ["for_update", "atomic"] * 10
            ]
            waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted"
            while connection.exec_driver_sql(waiting).scalar() < 7:  # all other connections
                gevent.sleep(0.01)
        gevent.joinall(callers, raise_error=True)
        print(sum(bool(each.value) for each in callers), client.balance(user))
        # An interrupted greenlet releases the row lock.
        with gevent.Timeout(0.05, False):
            while True:
                client.withdraw_for_update(user, 1)
        print(client.withdraw_for_update(user, 1).status)
        client.close()
    """
    assert words_of(program, postgres.url, user) == ["20", "979", "ok"]


@pytest.mark.ci
def test_greenlets_can_share_an_sqlite_file(tmp_path):
    program = """
        from gevent import monkey; monkey.patch_all()
        import gevent, sys
        from redislock import sql
        client = sql.connect(sys.argv[1], lock_wait=20, timeout=30)
        client.migrate()
        client.init("alice", 1000)
        def work():
            return [client.withdraw_atomic("alice", 1) for _ in range(5)]
        callers = [gevent.spawn(work) for _ in range(16)]
        gevent.joinall(callers, raise_error=True)
        print(sum(bool(each) for caller in callers for each in caller.value), client.balance("alice"))
        client.close()
    """
    assert words_of(program, f"sqlite:///{tmp_path}/x.db") == ["80", "920"]


@pytest.mark.ci
def test_a_forked_child_does_not_use_connections_of_its_parent(postgres, user):
    program = """
        import os, sys
        from redislock import sql
        client, user = sql.connect(sys.argv[1]), sys.argv[2]
        client.init(user, 10)
        pid = os.fork()
        if pid == 0:
            print(client.withdraw_for_update(user, 1).balance, flush=True)
            client.close()
            os._exit(0)
        assert os.waitpid(pid, 0)[1] == 0
        print(client.withdraw_for_update(user, 1).balance)
        client.close()
    """
    assert words_of(program, postgres.url, user) == ["9", "8"]


@pytest.mark.parametrize("database", others_in_ci(["postgresql", "sqlite"], "sqlite"))
def test_missing_or_incompatible_tables_raise_a_schema_error(database, tmp_path, connect, request):
    if database == "sqlite":
        url = f"sqlite:///{tmp_path}/x.db"
        other_url = url.replace("x.db", "y.db")

        def execute(text, url=url):
            with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as admin, admin:
                admin.execute(text)

    else:
        server = request.getfixturevalue("postgres").url
        with psycopg.connect(server, autocommit=True) as admin:
            for name in ("versions", "others"):
                admin.execute(f"DROP DATABASE IF EXISTS {name}")
                admin.execute(f"CREATE DATABASE {name}")
        url, other_url = (server.replace("/postgres?", f"/{each}?") for each in ("versions", "others"))

        def execute(text, url=url):
            with psycopg.connect(url, autocommit=True) as admin:
                admin.execute(text)

    client = connect(url)
    client.migrate()
    execute("ALTER TABLE redislock_accounts RENAME TO aside")
    with pytest.raises(redislock.SchemaError, match=r"no tables.*create"):
        client.balance("u")
    execute("ALTER TABLE aside RENAME TO redislock_accounts")
    assert client.balance("u") is None
    execute("UPDATE redislock_schema SET version = 7")
    for call in [lambda: connect(url).balance("u"), connect(url).migrate]:
        with pytest.raises(redislock.SchemaError, match="version 7"):
            call()
    execute("CREATE TABLE redislock_accounts (x int)", other_url)
    for call in [lambda: connect(other_url).balance("u"), connect(other_url).migrate]:
        with pytest.raises(redislock.SchemaError, match=r"'redislock_accounts'.*did not make"):
            call()


@pytest.mark.ci
def test_concurrent_migrations_succeed(postgres, tmp_path, connect):
    with psycopg.connect(postgres.url, autocommit=True) as admin:
        admin.execute("DROP DATABASE IF EXISTS together")
        admin.execute("CREATE DATABASE together")
    for url in (postgres.url.replace("/postgres?", "/together?"), f"sqlite:///{tmp_path}/x.db"):
        for migration in [in_background(connect(url).migrate) for _ in range(8)]:
            migration.result()
        assert connect(url).init("u", 5).balance == 5


def test_migration_waits_for_the_writer_of_a_new_sqlite_file(tmp_path, connect):
    with contextlib.closing(sqlite3.connect(tmp_path / "x.db", check_same_thread=False)) as other:
        other.execute("BEGIN IMMEDIATE")  # SQLite does not wait for it when it switches the file to WAL mode
        timer = threading.Timer(0.2, other.commit)
        timer.start()
        connect(f"sqlite:///{tmp_path}/x.db").migrate()
        timer.join()


@pytest.mark.ci
def test_a_migration_waits_for_another_one_until_its_timeout(connect, postgres):
    with psycopg.connect(postgres.url) as other:
        # The lock that `migrate` acquires.
        other.execute("SELECT pg_advisory_xact_lock(%s)", [int.from_bytes(b"relock", "big")])
        with pytest.raises(redislock.TimeoutError, match="deadline"):
            connect(postgres.url, lock_wait=0.1).migrate(timeout=1)
    connect(postgres.url).migrate()


@pytest.mark.ci
@pytest.mark.usefixtures("postgres")
@pytest.mark.skipif(sys.platform != "linux", reason="needs prctl's parent death signal")
def test_a_private_postgres_stops_when_the_process_that_started_it_dies(tmp_path):
    program = """
        import os, signal, sys
        from redislock.testing import TemporaryPostgres
        server = TemporaryPostgres().start()
        print(server.pid, server.data.parent, flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
    """
    pid, folder = programs.run(programs.python(program), code=None).stdout.split()
    with contextlib.suppress(psutil.NoSuchProcess):
        wait_until(lambda: psutil.Process(int(pid)).status() == psutil.STATUS_ZOMBIE)
    with TemporaryPostgres() as server:  # starting a server deletes the folders of dead ones
        assert server.running
        assert not Path(folder).exists()
    assert not server.running
