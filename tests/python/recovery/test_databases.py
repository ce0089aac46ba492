"""The relay with a database that is slow, large, down, or blocked by another relay."""

import json
import os
import re
import signal
import time

import psycopg
import pytest
import sqlalchemy as sa
from shared.processes.command_line import USAGE
from shared.processes.programs import finish as finish_program
from shared.processes.programs import redislock_command, start, start_python
from shared.recovery.relay_steps import STREAM, crash, execute, finish, on_both_databases, on_postgres
from shared.servers.sql_query import query
from shared.servers.standby import start_primary_and_standby, wait_for_standby
from shared.timing.waiting import wait_until

import redislock
from redislock._recovery.database import _ROWS_FOR_COPY
from redislock._recovery.errors import BusyError
from redislock.testing import TemporaryPostgres

# Stops itself inside its transaction: between two statements, or in the middle of COPY.
FREEZING_RELAY = """
import os, signal, sys
import psycopg, redislock
from redislock._recovery.relay import Relay
from redislock._recovery.tables import Tables

url, database, place = sys.argv[1:]
owner, name = (psycopg.Copy, "write_row") if place == "copy" else (Tables, "_clean")
original = getattr(owner, name)

def freeze(*arguments, **options):
    setattr(owner, name, original)
    print("in the transaction", flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
    return original(*arguments, **options)

setattr(owner, name, freeze)
with redislock.Client(url) as client, Relay(client, database) as relay:
    assert relay.drain(60), relay.error
"""


@on_postgres
@pytest.mark.parametrize("place", ["statement", "copy"])
def test_second_relay_takes_over_from_a_frozen_one(bank, relay, own_server, database, place):
    for number in range(_ROWS_FOR_COPY):
        bank.init(f"user-{number}", 1)
    frozen = start_python(FREEZING_RELAY, own_server.url, database, place)
    assert frozen.stdout.readline() == "in the transaction\n"  # an earlier stop has another cause
    os.waitpid(frozen.pid, os.WUNTRACED)
    attempts = 0  # each waits one second for the lock
    while True:
        try:
            finish(relay)
            break
        except BusyError:
            attempts += 1
            assert attempts <= 3
    assert attempts > 0
    frozen.send_signal(signal.SIGCONT)
    finish_program(frozen)
    assert query(database, "SELECT count(*) FROM redislock_account_changes") == [(_ROWS_FOR_COPY,)]


@on_postgres
def test_relay_with_a_slow_connection_is_not_taken_for_a_frozen_one(
    relay, make_relay, running, raw, monkeypatch
):
    """The rows of the batch take 4 s, but never stop."""

    def write_slowly(copy, row):
        time.sleep(0.001)
        write_row(copy, row)

    for _ in range(4000):
        raw.xadd(STREAM, {"user": "ann", "memo": "m" * 200})
    write_row = psycopg.Copy.write_row
    monkeypatch.setattr(psycopg.Copy, "write_row", write_slowly)
    with running(relay), running(make_relay()):
        wait_until(lambda: raw.xlen(STREAM) == 0)


@on_postgres
def test_two_relays_restore_although_a_statement_takes_three_seconds(
    bank, relay, make_relay, running, raw, database
):
    bank.init("ann", 100)
    finish(relay)
    execute(
        database,
        "CREATE FUNCTION slow() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(3); RETURN NULL; END' "
        "LANGUAGE plpgsql",
        "CREATE TRIGGER slow AFTER INSERT ON redislock_relay_epochs EXECUTE FUNCTION slow()",
    )
    raw.flushall()
    with running(relay), running(make_relay()):
        assert bank.balance("ann") == 100
    assert query(database, "SELECT count(*) FROM redislock_relay_epochs") == [(1,)]


@on_postgres
def test_transactions_of_other_programs_are_not_ended(relay, database, ann_has_100):
    with psycopg.connect(database) as other:
        other.execute("LOCK redislock_relay_state IN EXCLUSIVE MODE")
        for _ in range(3):
            with pytest.raises(BusyError):
                relay.step()
        other.execute("SELECT 1")
    finish(relay)


@on_postgres
def test_change_is_not_acknowledged_if_the_relay_may_not_update_a_table(
    bank, relay, make_relay, running, own_server, database, user
):
    bank.init("ann", 100)
    finish(relay)
    execute(
        database,
        f'CREATE ROLE "{user}" LOGIN',
        f'GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO "{user}"',
    )
    with running(make_relay(database=database.replace("postgres@", f"{user}@"))) as limited:
        assert bank.withdraw("ann", 1, acks="database")
        execute(database, f'REVOKE UPDATE ON redislock_redis_keys FROM "{user}"')
        with pytest.raises(redislock.NotReplicatedError):
            bank.withdraw("ann", 60, acks="database", timeout=1)
        wait_until(lambda: "permission denied" in limited.error)
    crash(own_server)
    finish(relay)
    assert bank.balance("ann") == 99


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
@pytest.mark.parametrize("lags", [False, True])
def test_standby_is_restored_only_if_it_has_all_changes(
    primary_and_standby, make_relay, own_server, raw, lags
):
    primary, standby, url = primary_and_standby
    relay = make_relay(database=url, switch_on=True)
    with redislock.Client(own_server.url, recovery=True, timeout=30) as bank:
        bank.init("ann", 100)
        finish(relay)
        wait_for_standby(primary, standby)
        standby.kill()
        assert bank.withdraw("ann", 60)
        finish(relay)
        if lags:
            primary.kill()
            standby.start()
        else:
            standby.start()
            wait_for_standby(primary, standby)
            primary.kill()
        execute(standby.url, "SELECT pg_promote()")
        wait_until(lambda: relay.drain(0) or "is stale" in relay.error)
        crash(own_server)
        assert relay.drain(30)
        assert raw.get(bank.keys("ann")["balance"]) == (None if lags else "40")


@pytest.mark.ci
def test_relay_follows_a_planned_switchover(primary_and_standby, make_relay, own_server):
    """The old primary keeps its connections, but becomes read-only."""
    primary, standby, url = primary_and_standby
    relay = make_relay(database=url, switch_on=True)
    execute(primary.url, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
    is_read_only = sa.select(sa.func.current_setting("transaction_read_only"))
    wait_until(lambda: relay.tables.database.read(is_read_only) == [("on",)])
    wait_for_standby(primary, standby)
    execute(standby.url, "SELECT pg_promote()")
    with redislock.Client(own_server.url, recovery=True, timeout=30) as bank:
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


@on_both_databases
def test_no_step_reads_a_whole_table(bank, relay, raw, own_server, database):
    """So a million stored results make neither copying nor a small restore slower."""
    rows = range(200 if database.startswith("sqlite") else 20_000)  # only PostgreSQL plans by the size
    writes = [["set", f"result-{each}", "9000000000000", "ok"] for each in rows]
    writes += [["add", f"set-{each % 100}", "", f"member-{each}", "1"] for each in rows]
    raw.xadd(STREAM, {"writes": json.dumps(writes)})
    finish(relay)
    plans = []

    @sa.event.listens_for(relay.tables.database._engine, "before_cursor_execute")
    def explain(connection, cursor, statement, parameters, _context, many):
        if statement.startswith(("SELECT", "DELETE")) and "redislock_redis_" in statement:
            start = "EXPLAIN QUERY PLAN" if database.startswith("sqlite") else "EXPLAIN"
            cursor.execute(f"{start} {statement}", parameters[0] if many else parameters)
            plans.append(str(cursor.fetchall()))

    bank.init("ann", 100)
    for name in ("confirmed", "open"):
        bank.reserve("ann", 1, name, hold=100)
        finish(relay)
    bank.confirm("ann", "confirmed")
    raw.save()
    finish(relay)
    crash(own_server)
    finish(relay)
    assert len(plans) > 5
    for plan in plans:
        assert "Seq Scan" not in plan
        assert "SCAN redislock" not in plan
        assert "Filter" not in plan


def create_database(url, user, encoding):
    """Create another database on the same server, and return its URL."""
    name = f"{user}-{encoding}"
    execute(url, f"""CREATE DATABASE "{name}" ENCODING '{encoding}' TEMPLATE template0""")
    return re.sub(r"/[^/?]*\?", f"/{name}?", url, count=1)


@on_postgres
@pytest.mark.parametrize("encoding", ["LATIN1", "WIN1252"])
def test_database_that_cannot_store_every_text_is_refused_at_the_start(cli, raw, database, user, encoding):
    url = create_database(database, user, encoding)
    for command in ("relay --once", "relay", "recovery enable --new", "reconcile --trust redis --yes"):
        message = cli(*command.split(), "--database", url, code=USAGE)
        assert encoding in message
        assert "UTF8" in message
    assert raw.keys() == []
    assert query(url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == []


@on_postgres
@pytest.mark.parametrize("encoding", ["UTF8", "SQL_ASCII"])
def test_accepted_encodings_store_an_emoji(make_relay, own_server, stack, database, user, encoding):
    url = create_database(database, user, encoding)
    relay = make_relay(database=url, switch_on=True)
    bank = stack.enter_context(redislock.Client(own_server.url, recovery=True, timeout=30))
    bank.init("ann", 1000)
    for count in (1, _ROWS_FOR_COPY):  # with JSON and with COPY
        for _ in range(count):
            assert bank.withdraw("ann", 1, memo="🎁")
        finish(relay)
    memos = query(f"{url}&client_encoding=UTF8", "SELECT memo FROM redislock_account_changes")
    assert memos.count(("🎁",)) == 1 + _ROWS_FOR_COPY
