"""The relay with a database that is slow, silent, damaged, down, or blocked by another relay."""

import contextlib
import os
import re
import signal
import sqlite3
import time
import tomllib
from pathlib import Path

import psycopg
import pytest
import sqlalchemy as sa
from packaging.requirements import Requirement
from shared.network.proxy import Proxy
from shared.processes.command_line import FAULT, USAGE
from shared.processes.programs import finish as finish_program
from shared.processes.programs import redislock_command, start, start_python
from shared.relay.relay_steps import (
    STREAM,
    add_role,
    before_next,
    changes,
    execute,
    finish,
    on_both_databases,
    on_postgres,
    slow_down_inserts,
)
from shared.servers.sql_query import query
from shared.servers.standby import start_primary_and_standby, wait_for_standby
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.relay.database import _END_FROZEN_RELAYS, _ROWS_FOR_COPY, Database, _Connection
from redislock._tools.relay.schema import account_changes
from redislock.testing import TemporaryPostgres

# Stops itself inside its transaction: before the commit, or in the middle of COPY.
FREEZING_RELAY = """
import os, signal, sys
import psycopg, redislock, sqlalchemy
from redislock._tools.relay.relay import Relay

url, database, place = sys.argv[1:]
owner, name = (psycopg.Copy, "write_row") if place == "copy" else (sqlalchemy.Connection, "commit")
original = getattr(owner, name)

def freeze(*arguments, **options):
    setattr(owner, name, original)
    print("in the transaction", flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
    return original(*arguments, **options)

with redislock.Client(url) as client, Relay(client, database) as relay:
    relay.ownership.check(has_failing_master=False)  # so that the next commit is that of rows
    setattr(owner, name, freeze)
    assert relay.drain(60), relay.error
"""


@on_postgres
@pytest.mark.parametrize("place", ["commit", "copy"])
def test_second_relay_takes_over_from_a_frozen_one(bank, relay, own_server, database, place):
    for number in range(_ROWS_FOR_COPY):
        bank.init(f"user-{number}", 1)
    frozen = start_python(FREEZING_RELAY, own_server.url, database, place)
    assert frozen.stdout.readline() == "in the transaction\n"  # an earlier stop has another cause
    os.waitpid(frozen.pid, os.WUNTRACED)
    attempts = 0  # each waits one second for the lock
    while not relay.drain(0):
        if relay.error:
            assert "holds a lock" in relay.error
            attempts += 1
            assert attempts <= 3
    assert (attempts > 0) == (place == "commit")  # COPY writes only to a temporary table
    frozen.send_signal(signal.SIGCONT)
    finish_program(frozen)
    assert query(database, "SELECT count(*) FROM redislock_account_changes") == [(_ROWS_FOR_COPY,)]


@on_postgres
def test_relay_with_a_slow_connection_is_not_taken_for_a_frozen_one(relay, raw, database, monkeypatch):
    def wait_and_end_frozen_relays():
        time.sleep(2.1)
        execute(database, _END_FROZEN_RELAYS)

    for _ in range(_ROWS_FOR_COPY):
        raw.xadd(STREAM, {"user": "ann"})
    before_next(monkeypatch, psycopg.Copy, "write_row", wait_and_end_frozen_relays)
    finish(relay)
    assert len(changes(database, "account")) == _ROWS_FOR_COPY


@pytest.fixture
def slow_inserts(relay, database):
    slow_down_inserts(database)


@on_postgres
def test_two_relays_copy_although_a_statement_takes_three_seconds(
    make_relay, running, raw, database, slow_inserts, ann_has_100
):
    with running(make_relay()), running(make_relay()):
        wait_until(lambda: raw.xlen(STREAM) == 0)
    assert changes(database, "amount") == [(100,)]


@on_postgres
def test_slow_statement_is_not_taken_for_silence(make_relay, database, slow_inserts, ann_has_100):
    finish(make_relay(timeout=2))
    assert changes(database, "amount") == [(100,)]


@on_postgres
def test_statement_that_ends_during_the_check_is_not_taken_for_silence(
    make_relay, database, slow_inserts, ann_has_100, monkeypatch
):
    def wait_until_the_statement_has_ended():
        states = "SELECT state FROM pg_stat_activity WHERE datname = current_database()"
        wait_until(lambda: ("idle in transaction",) in query(database, states))

    before_next(monkeypatch, _Connection, "_is_working", wait_until_the_statement_has_ended)
    finish(make_relay(timeout=2))
    assert changes(database, "amount") == [(100,)]


@on_postgres
def test_parallel_query_is_not_taken_for_silence(relay, database):
    """Only a worker runs this query. The process of the connection waits for it."""
    names = "SELECT name FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query')"
    [(setting,)] = query(database, names)  # PostgreSQL 16 has renamed it
    url = f"{database}&options=-c{setting}%3Don"
    assert query(url, "EXPLAIN SELECT pg_sleep(3)")[0][0].startswith("Gather")
    with contextlib.closing(Database(url, 2, account_changes, only_reads=True)) as of_audit:
        assert len(of_audit.read(sa.select(sa.func.pg_sleep(3)))) == 1


def test_psycopg_without_a_time_limit_is_not_installed():
    """Version 3.2.10 never tells `_Connection` that it is still waiting."""
    project = tomllib.loads((Path(__file__).parents[4] / "pyproject.toml").read_text(encoding="utf-8"))
    requirements = map(Requirement, project["project"]["optional-dependencies"]["sql"])
    [versions] = [requirement.specifier for requirement in requirements if requirement.name == "psycopg"]
    assert "3.2.10" not in versions


def through(proxy, database):
    """Return the URL of a PostgreSQL database behind a proxy."""
    name, address = database.partition("?")[0].rpartition("/")[2], proxy.url.removeprefix("redis://")
    return f"postgresql://postgres@{address}/{name}"


@on_postgres
def test_silent_database_is_reported_and_connected_again(
    bank, make_relay, postgres, database, raw, ann_has_100
):
    with Proxy(str(postgres.data / ".s.PGSQL.5432")) as proxy:
        relay = make_relay(database=through(proxy, database), timeout=2)
        finish(relay)
        proxy.hold("request", "reply", new_connections=False)
        assert bank.withdraw("ann", 60)
        with pytest.raises(redislock.ConnectionError, match="is not available: no answer for 2 s"):
            relay.step()
        finish(relay)
    assert raw.xlen(STREAM) == 0


@on_postgres
def test_database_that_is_also_silent_for_new_connections_is_reported(make_relay, postgres, database):
    with Proxy(str(postgres.data / ".s.PGSQL.5432")) as proxy:
        relay = make_relay(database=through(proxy, database), timeout=2)
        finish(relay)
        proxy.hold("request", "reply")
        for reason in ("no answer", "timeout"):
            with pytest.raises(redislock.ConnectionError, match=f"is not available: .*{reason}"):
                relay.step()


@on_postgres
def test_transactions_of_other_programs_are_not_ended(relay, database, ann_has_100):
    with psycopg.connect(database) as other:
        other.execute("LOCK redislock_account_changes IN EXCLUSIVE MODE")
        for _ in range(3):
            with pytest.raises(redislock.Error, match="holds a lock"):
                relay.step()
        other.execute("SELECT 1")
    finish(relay)


@on_postgres
def test_entry_remains_if_the_relay_may_not_insert(bank, relay, make_relay, database, user, ann_has_100):
    limited = make_relay(database=add_role(database, user))
    finish(limited)
    execute(database, f'REVOKE INSERT ON redislock_account_changes FROM "{user}"')
    assert bank.withdraw("ann", 60)
    with pytest.raises(redislock.ServerError, match="permission denied"):
        limited.step()
    finish(relay)
    assert changes(database, "amount") == [(100,), (-60,)]


def test_locked_file_is_reported_as_a_lock(relay, make_relay, database, ann_has_100):
    with contextlib.closing(sqlite3.connect(database.removeprefix("sqlite:///"))) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(redislock.Error, match="holds a lock"):
            make_relay(timeout=0.1).step()
    finish(relay)
    assert changes(database, "amount") == [(100,)]


@on_postgres
def test_relay_copies_without_the_right_to_use_plpgsql(make_relay, database, user, ann_has_100):
    execute(
        database,
        "REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC",
        f'CREATE ROLE "{user}" LOGIN',
        f'GRANT CREATE ON SCHEMA public TO "{user}"',
    )
    finish(make_relay(database=database.replace("postgres@", f"{user}@")))
    assert changes(database, "amount") == [(100,)]


@on_both_databases
def test_table_that_lacks_a_column_is_refused(relay, make_relay, cli, raw, database, ann_has_100):
    execute(database, "DROP VIEW redislock_orders", "DROP VIEW redislock_statement")
    execute(database, "ALTER TABLE redislock_account_changes DROP COLUMN memo")
    refusing = make_relay()
    with pytest.raises(redislock.ServerError, match="lacks these columns: memo"):
        refusing.step()
    assert "columns: memo" in cli("relay", "--once", "--database", database, "--timeout", "0.1", code=FAULT)
    assert (raw.xlen(STREAM), changes(database, "amount")) == (1, [])
    execute(database, "ALTER TABLE redislock_account_changes ADD memo text")
    finish(refusing)
    assert changes(database, "amount") == [(100,)]


def test_nothing_is_copied_to_a_deleted_file(relay, database, ann_has_100):
    file = Path(database.removeprefix("sqlite:///"))
    for each in file.parent.glob(f"{file.name}*"):
        each.unlink()
    assert relay.drain(30), relay.error
    assert changes(database, "amount") == [(100,)]


@pytest.mark.ci
def test_relay_waits_for_postgres_at_the_start_and_later(own_server, raw):
    with TemporaryPostgres() as server, redislock.Client(own_server.url, change_stream=True) as client:
        server.kill()
        relay = start(redislock_command("relay", "--url", own_server.url, "--database", server.url))
        assert "not available" in relay.stderr.readline()
        for _ in range(2):
            server.kill()
            client.init("ann", 1)
            server.start()
            wait_until(lambda: raw.xlen(STREAM) == 0)
        assert "2 moved\n" in relay.stdout  # until then, it would end with the last error
        relay.terminate()
        finish_program(relay)


@pytest.fixture
def primary_and_standby():
    """Two PostgreSQL servers with streaming replication, and a URL of the one that accepts writes."""
    with start_primary_and_standby() as servers:
        yield servers


@pytest.mark.ci
def test_audit_refuses_a_standby(primary_and_standby, make_relay, ann_has_100, cli):
    primary, standby, url = primary_and_standby
    finish(make_relay(database=url))
    wait_for_standby(primary, standby)
    assert "standby" in cli("audit", "--database", standby.url, code=FAULT)
    assert "1 compared" in cli("audit", "--database", url)


@pytest.mark.ci
def test_relay_continues_on_a_promoted_standby(primary_and_standby, make_relay, bank, ann_has_100):
    primary, standby, url = primary_and_standby
    relay = make_relay(database=url)
    finish(relay)
    wait_for_standby(primary, standby)
    primary.kill()
    assert bank.withdraw("ann", 60)
    execute(standby.url, "SELECT pg_promote()")
    assert relay.drain(30), relay.error
    assert changes(standby.url, "amount") == [(100,), (-60,)]


@pytest.mark.ci
def test_relay_follows_a_planned_switchover(primary_and_standby, make_relay, own_server):
    """The old primary keeps its connections, but becomes read-only."""
    primary, standby, url = primary_and_standby
    relay = make_relay(database=url)
    finish(relay)
    execute(primary.url, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
    is_read_only = sa.select(sa.func.current_setting("transaction_read_only"))
    wait_until(lambda: relay.database.read(is_read_only) == [("on",)])
    wait_for_standby(primary, standby)
    execute(standby.url, "SELECT pg_promote()")
    with redislock.Client(own_server.url, change_stream=True, timeout=30) as bank:
        bank.init("ann", 100)
    assert relay.drain(10), relay.error
    assert query(standby.url, "SELECT balance FROM redislock_account_changes") == [(100,)]


@on_postgres
@pytest.mark.parametrize("rows", [1, _ROWS_FOR_COPY])
def test_table_of_changes_may_have_further_columns_that_fill_themselves(bank, relay, database, rows):
    execute(
        database,
        "ALTER TABLE redislock_account_changes ADD exported boolean NOT NULL DEFAULT false, "
        "ADD number bigint GENERATED ALWAYS AS IDENTITY, "
        "ADD size bigint NOT NULL GENERATED ALWAYS AS (abs(amount)) STORED",
    )
    for number in range(rows):
        bank.init(f"user-{number}", 7)
    finish(relay)
    added = "SELECT exported, number, size FROM redislock_account_changes ORDER BY number"
    assert query(database, added) == [(False, number + 1, 7) for number in range(rows)]


def create_database(url, user, encoding):
    """Create another database on the same server, and return its URL."""
    name = f"{user}-{encoding}"
    execute(url, f"""CREATE DATABASE "{name}" ENCODING '{encoding}' TEMPLATE template0""")
    return re.sub(r"/[^/?]*\?", f"/{name}?", url, count=1)


@on_postgres
@pytest.mark.parametrize("encoding", ["LATIN1", "WIN1252"])
def test_database_that_cannot_store_every_text_is_refused_at_the_start(cli, raw, database, user, encoding):
    url = create_database(database, user, encoding)
    for command in ("relay --once", "relay"):
        message = cli(*command.split(), "--database", url, code=USAGE)
        assert encoding in message
        assert "UTF8" in message
    assert raw.keys() == []
    assert query(url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == []


@on_postgres
@pytest.mark.parametrize("encoding", ["UTF8", "SQL_ASCII"])
def test_accepted_encodings_store_an_emoji(make_relay, own_server, stack, database, user, encoding):
    url = create_database(database, user, encoding)
    relay = make_relay(database=url)
    bank = stack.enter_context(redislock.Client(own_server.url, change_stream=True, timeout=30))
    bank.init("ann", 1000)
    for count in (1, _ROWS_FOR_COPY):  # with JSON and with COPY
        for _ in range(count):
            assert bank.withdraw("ann", 1, memo="🎁")
        finish(relay)
    memos = query(f"{url}&client_encoding=UTF8", "SELECT memo FROM redislock_account_changes")
    assert memos.count(("🎁",)) == 1 + _ROWS_FOR_COPY
