"""Deadlocks and their retry, and what `redislock locks` shows of row locks."""

import concurrent.futures
import contextlib
import json

import psycopg
import pytest
from command_line import error_message, invoke
from waiting import in_background, wait_until

from redislock import sql
from redislock.cli.locks.model import find_edges
from redislock.cli.locks.postgres import RowLockServer

LOCK_ROW = "SELECT balance FROM redislock_accounts WHERE user_id = %s FOR UPDATE"


@contextlib.contextmanager
def connect(postgres, name, deadlock_timeout="1s"):
    options = f"-c deadlock_timeout={deadlock_timeout}"
    with psycopg.connect(postgres.url, application_name=name, options=options) as connection:
        yield connection


@contextlib.contextmanager
def in_thread(function):
    """Call a function in a thread during the `with` block; yield its future."""
    future = in_background(function)
    try:
        yield future
    finally:
        concurrent.futures.wait([future])


@pytest.fixture
def pair(postgres, user):
    with sql.connect(postgres.url) as client:
        client.reset({f"{user}-a": 100, f"{user}-b": 100})
        yield f"{user}-a", f"{user}-b"


def test_transfer_is_retried_after_a_deadlock(postgres, pair):
    a, b = pair
    with (
        sql.connect(postgres.url, lock_wait=10) as client,
        connect(postgres, "other", "30s") as other,
        RowLockServer(postgres.url, 5.0) as server,
    ):
        other.execute(LOCK_ROW, [b])
        with in_thread(lambda: client.transfer(a, b, 10, timeout=20)) as transfer:
            wait_until(
                lambda: [each for each in server.locks() if each.name == f"redislock_accounts {b}"], 20
            )
            # PostgreSQL checks for deadlocks once, a second after the transfer has begun to wait. It rolls
            # back the transfer, because it would check the other transaction only after 30 seconds.
            other.execute(LOCK_ROW, [a])
            other.commit()
        result = transfer.result()
        assert (result.status, result.balances) == ("ok", {a: 90, b: 110})
        assert result.attempts > 1
    assert "deadlock detected" in postgres.log


def test_locks_command_shows_holders_waiters_and_deadlocks(postgres, pair):
    a, b = pair
    with (
        connect(postgres, "A", "60s") as connection_a,
        connect(postgres, "B", "60s") as connection_b,
        sql.connect(postgres.url, client_name="shop") as client,
        RowLockServer(postgres.url, 5.0) as server,
    ):
        connection_a.execute(LOCK_ROW, [a])
        connection_b.execute(LOCK_ROW, [b])
        held = server.locks(b"redislock_accounts, some rows")
        assert {each.owner.client_name for each in held[0].holders} == {
            "A, idle in transaction",
            "B, idle in transaction",
        }
        with (
            in_thread(lambda: client.withdraw_atomic(a, 1, timeout=60)),
            in_thread(lambda: connection_a.execute(LOCK_ROW, [b])) as first,
        ):

            def waiting():
                return {each.name: each for each in server.locks(a.encode(), b.encode()) if each.waiting}

            wait_until(lambda: len(waiting()) == 2, 20)
            assert find_edges(list(waiting().values()))[0].deadlock is False
            with in_thread(lambda: connection_b.execute(LOCK_ROW, [a])) as second:
                locked_rows = wait_until(
                    lambda: (rows := waiting())[f"redislock_accounts {a}"].waiting == 2 and rows, 20
                )
                row = locked_rows[f"redislock_accounts {a}"]
                assert [each.owner.pid for each in row.holders] == [connection_a.info.backend_pid]
                assert {each.owner.client_name.partition(",")[0] for each in row.waiters} == {"shop", "B"}
                edges = find_edges(list(locked_rows.values()))
                assert sum(each.deadlock for each in edges) == 2
                output = run_locks(postgres)
                assert "deadlock: 2 owners" in output
                holder = f"backend pid {connection_b.info.backend_pid} (B, active)"
                assert f"waits for redislock_accounts {b}, held by {holder}" in output
                listing = json.loads(run_locks(postgres, "--json"))
                assert f"redislock_accounts {a}" in [each["name"] for each in listing["locks"]]
                connection_b.cancel()
            assert isinstance(second.exception(), psycopg.errors.QueryCanceled)
            connection_b.rollback()
            first.result(20)
            connection_a.rollback()
    assert "no locks held" in run_locks(postgres, a)


INSERT_REQUEST = "INSERT INTO redislock_requests VALUES (%s, 'key', 'withdraw', 1, 'ok', 1, 0)"


def test_wait_for_an_uncommitted_row_names_its_table(postgres, user):
    """PostgreSQL shows no row for it, because the transaction that waits cannot see the new row yet."""
    with (
        connect(postgres, "A") as connection_a,
        connect(postgres, "B") as connection_b,
        RowLockServer(postgres.url, 5.0) as server,
    ):
        connection_a.execute(INSERT_REQUEST, [user])
        with in_thread(lambda: connection_b.execute(INSERT_REQUEST, [user])):
            [lock] = wait_until(lambda: [each for each in server.locks() if each.waiting], 20)
            connection_a.rollback()
        assert lock.name == "redislock_requests ?"
        assert [each.owner.pid for each in lock.holders] == [connection_a.info.backend_pid]
        assert [each.owner.pid for each in lock.waiters] == [connection_b.info.backend_pid]


def test_locks_of_other_tables_are_not_listed(postgres, user):
    with (
        connect(postgres, "A") as connection_a,
        connect(postgres, "B") as connection_b,
        RowLockServer(postgres.url, 5.0) as server,
    ):
        connection_a.execute("CREATE TABLE others AS SELECT 1 AS id")
        connection_a.commit()
        connection_a.execute("SELECT FROM others FOR UPDATE")
        with in_thread(lambda: connection_b.execute("SELECT FROM others FOR UPDATE")):
            pid = connection_b.info.backend_pid
            blocked = f"SELECT FROM pg_locks WHERE pid = {pid} AND NOT granted"
            wait_until(lambda: connection_a.execute(blocked).fetchone() is not None, 20)
            found = server.locks()
            connection_a.rollback()
        connection_b.rollback()
        connection_a.execute("DROP TABLE others")
        connection_a.commit()
        assert found == []


def run_locks(postgres, *arguments):
    """Return the output of `redislock locks`."""
    return invoke("locks", "--url", postgres.url, *arguments).stdout


@pytest.mark.parametrize(
    ("url", "code", "sentence"),
    [
        ("sqlite:///x.db", 2, "no row locks"),
        ("postgresql://u:sesame@h:port/d", 2, "cannot be read"),
        ("postgresql://ann:sesame@127.0.0.1:1/shop", 3, "Connection refused"),
    ],
)
def test_locks_command_explains_errors_in_one_sentence(url, code, sentence):
    message = error_message(invoke("locks", "--url", url), code)
    assert sentence in message
    assert "sesame" not in message


@pytest.mark.ci
def test_locks_command_rejects_tables_of_another_version(postgres):
    # In a separate database, because other tests use the tables of the shared one.
    with psycopg.connect(postgres.url, autocommit=True) as admin:
        admin.execute("CREATE DATABASE another_version")
    url = postgres.url.replace("/postgres?", "/another_version?")
    assert url != postgres.url
    try:
        with sql.connect(url) as client:
            client.migrate()
        with psycopg.connect(url, autocommit=True) as admin:
            admin.execute("UPDATE redislock_schema SET version = 99")
        done = invoke("locks", "--url", url)
        assert done.exit_code != 0
        assert "schema version 99" in " ".join(done.stderr.split())
    finally:
        with psycopg.connect(postgres.url, autocommit=True) as admin:
            admin.execute("DROP DATABASE another_version WITH (FORCE)")
