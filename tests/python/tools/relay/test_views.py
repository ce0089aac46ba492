"""The relay replaces its views if they differ, and keeps copying if it cannot."""

import psycopg
import pytest
from shared.relay.relay_steps import (
    STREAM,
    add_role,
    changes,
    execute,
    finish,
    on_both_databases,
    on_postgres,
)
from shared.servers.sql_query import query

from redislock._tools.relay.schema import VIEWS

OLD_QUERY = VIEWS["redislock_orders"].replace("ORDER BY entry_id", "ORDER BY at, entry_id")
RETURNED = "SELECT returned_qty FROM redislock_orders"


@pytest.fixture
def old_view(relay, raw, database):
    """An earlier view, and a refund that it misses because the clock has stepped back."""
    execute(database, "DROP VIEW redislock_orders", f"CREATE VIEW redislock_orders AS {OLD_QUERY}")
    for action, amount, at in (("lua", -3, 2000), ("refund", 2, 1000)):
        fields = {"strategy": action, "id": "a", "at": at, "user": "mug", "amount": amount, "kind": "stock"}
        raw.xadd(STREAM, fields)


@on_both_databases
@pytest.mark.parametrize("is_missing", [False, True])
def test_old_or_missing_view_is_replaced(old_view, make_relay, database, is_missing):
    if is_missing:
        execute(database, "DROP VIEW redislock_orders")
    finish(make_relay())
    assert query(database, RETURNED) == [(2,)]


@on_both_databases
def test_view_of_a_later_version_is_added(relay, make_relay, database, monkeypatch, ann_has_100):
    monkeypatch.setitem(
        VIEWS, "names", "SELECT account FROM redislock_account_changes WHERE account LIKE 'a%'"
    )
    finish(make_relay())
    assert query(database, "SELECT * FROM names") == [("ann",)]


@on_both_databases
def test_view_that_is_up_to_date_is_not_written(relay, make_relay, database):
    version = "SELECT xmin::text FROM pg_rewrite WHERE ev_class = 'redislock_orders'::regclass"
    if database.startswith("sqlite:"):
        version = "PRAGMA schema_version"
    finish(relay)
    before = query(database, version)
    finish(make_relay())
    assert query(database, version) == before


@on_postgres
def test_grants_options_and_dependent_views_remain(old_view, make_relay, database, user):
    reader = add_role(database, user)
    execute(
        database,
        f'GRANT SELECT ON redislock_orders TO "{user}"',
        "ALTER VIEW redislock_orders SET (security_barrier = true)",
        f"CREATE VIEW returns AS {RETURNED}",
    )
    finish(make_relay())
    assert query(reader, RETURNED) == query(database, "SELECT * FROM returns") == [(2,)]
    options = "SELECT reloptions FROM pg_class WHERE relname = 'redislock_orders'"
    assert query(database, options) == [(["security_barrier=true"],)]


@on_postgres
def test_view_is_replaced_in_the_schema_of_the_table(old_view, make_relay, database):
    execute(database, "CREATE SCHEMA postgres")  # the user's own schema comes first in the search path
    finish(make_relay())
    assert query(database, "SELECT returned_qty FROM public.redislock_orders") == [(2,)]


@on_postgres
def test_open_reader_delays_only_the_view(old_view, make_relay, database, caplog, monkeypatch):
    relay = make_relay()
    with psycopg.connect(database) as reader:
        reader.execute(RETURNED)
        finish(relay)
        assert query(database, RETURNED) == [(0,)]
        monkeypatch.setattr("redislock._tools.relay.views._RETRY_INTERVAL", 0)
        assert not relay.step()
    [warning] = caplog.messages
    assert "redislock_orders" in warning
    assert "holds a lock" in warning
    finish(relay)
    assert query(database, RETURNED) == [(2,)]


@on_postgres
def test_relay_that_does_not_own_the_view_warns_and_copies(old_view, cli, database, user):
    output = cli("relay", "--once", "--timeout", "30", "--database", add_role(database, user))
    assert output.count("the view redislock_orders may be outdated") == 1
    assert len(changes(database, "amount")) == 2
