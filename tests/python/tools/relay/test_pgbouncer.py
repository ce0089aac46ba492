"""Behind a pool in transaction mode, the application gets the sessions that our commands have used."""

import psycopg
import pytest
from shared.relay.rebuilds import now
from shared.relay.relay_steps import STREAM, changes, execute, finish, on_postgres, slow_down_inserts
from shared.servers.pgbouncer import start_pgbouncer

from redislock._tools.relay.database import _ROWS_FOR_COPY

STATE = """
SELECT name, setting FROM pg_settings WHERE name NOT LIKE 'plpgsql.%' -- appear when the language is loaded
UNION ALL SELECT relname, 'temporary' FROM pg_class WHERE relpersistence = 't'
UNION ALL SELECT name, 'prepared' FROM pg_prepared_statements
UNION ALL SELECT name, 'cursor' FROM pg_cursors
UNION ALL SELECT mode, 'lock' FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
"""


@pytest.fixture
def pooled(postgres, tmp_path, database, user):
    execute(database, f'ALTER DATABASE "{user}" SET default_transaction_isolation = serializable')
    return start_pgbouncer(postgres, tmp_path, user)


def state_of_both_sessions(pooled):
    with psycopg.connect(pooled) as first, psycopg.connect(pooled) as second:
        return {*first.execute(STATE), *second.execute(STATE)}


@on_postgres
@pytest.mark.parametrize("command", ["relay", "audit", "rebuild"])
def test_command_leaves_nothing_in_a_session(bank, relay, cli, pooled, database, command):
    before = state_of_both_sessions(pooled)
    for _ in range(_ROWS_FOR_COPY):
        bank.init("ann", 100)
    if command != "relay":
        finish(relay)
    options = {"relay": ["--once", "--timeout", "30"], "audit": [], "rebuild": ["--before", now()]}
    cli(command, "--database", pooled, *options[command])
    assert state_of_both_sessions(pooled) == before
    assert len(changes(database, "amount")) == _ROWS_FOR_COPY


@on_postgres
def test_slow_statement_is_not_taken_for_silence(relay, make_relay, raw, pooled, database, ann_has_100):
    slow_down_inserts(database)
    finish(make_relay(database=pooled, timeout=2))
    assert (raw.xlen(STREAM), changes(database, "amount")) == (0, [(100,)])
