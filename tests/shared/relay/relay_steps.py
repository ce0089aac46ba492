"""Drive a relay step by step."""

import contextlib
import sqlite3

import pytest
from shared.servers.sql_query import query
from shared.timing.waiting import in_background

import redislock.asyncio

STREAM = "redislock:changes"

on_both_databases = pytest.mark.parametrize(
    "database", ["sqlite", pytest.param("postgresql", marks=pytest.mark.ci)], indirect=True
)


def on_postgres(test):
    return pytest.mark.ci(pytest.mark.parametrize("database", ["postgresql"], indirect=True)(test))


def finish(relay):
    """Let a relay work until it has nothing to do."""
    for _ in range(1000):
        if not relay.step():
            return
    pytest.fail("the relay makes no progress")


def execute(url, *statements):
    """Run statements on PostgreSQL or SQLite, and commit each of them."""
    if url.startswith("sqlite:///"):
        connection = sqlite3.connect(url.removeprefix("sqlite:///"), isolation_level=None)
    else:
        import psycopg

        connection = psycopg.connect(url, autocommit=True)
    with contextlib.closing(connection):
        for each in statements:
            connection.execute(each)


def add_role(database, name):
    """Return the URL for a new user of PostgreSQL that may only insert into the table of changes."""
    execute(database, f'CREATE ROLE "{name}" LOGIN', f'GRANT INSERT ON redislock_account_changes TO "{name}"')
    return database.replace("postgres@", f"{name}@")


def slow_down_inserts(database):
    """Let each row take three seconds, on PostgreSQL."""
    execute(
        database,
        "CREATE FUNCTION slow() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(3); RETURN NULL; END' "
        "LANGUAGE plpgsql",
        "CREATE TRIGGER slow AFTER INSERT ON redislock_account_changes FOR EACH ROW EXECUTE FUNCTION slow()",
    )


def before_next(monkeypatch, owner, method, action):
    """Call `action` before the next call of a method, as if the caller froze there."""
    original = getattr(owner, method)

    def delayed(*arguments, **options):
        monkeypatch.setattr(owner, method, original)
        action()
        return original(*arguments, **options)

    monkeypatch.setattr(owner, method, delayed)


def before_next_call(monkeypatch, method, action):
    """The same for a method of the asyncio client. A blocking client must not run in its event loop."""
    before_next(monkeypatch, redislock.asyncio.Client, method, lambda: in_background(action).result())


def make_backup(raw):
    return {key: raw.dump(key) for key in raw.scan_iter()}


def restore(raw, backup):
    """Replace all data of a server."""
    raw.flushall()
    for key, value in backup.items():
        raw.restore(key, 0, value, replace=True)  # a running relay may have written its status


def changes(database, columns):
    """Return these columns of the table of changes, in the order of the stream."""
    return query(database, f"SELECT {columns} FROM redislock_account_changes ORDER BY entry_id, n")
