"""With a synchronous standby, Redis keeps each entry until the standby has its rows."""

import pytest
from shared.relay.relay_steps import STREAM, add_role, changes, execute, finish
from shared.servers.sql_query import query
from shared.servers.standby import start_primary_and_standby
from shared.timing.waiting import in_background, wait_until

import redislock

pytestmark = pytest.mark.ci


@pytest.fixture
def servers():
    with start_primary_and_standby() as (primary, standby, _):
        execute(primary.url, "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
        wait_until(lambda: query(primary.url, "SELECT sync_state FROM pg_stat_replication") == [("sync",)])
        yield primary, standby


def fail(relay, times):
    for _ in range(times):
        with pytest.raises(redislock.Error, match="the database"):
            relay.step()


def restart(primary, relay):
    """End the commit's wait for the standby. Its rows are visible afterwards."""
    primary.kill()
    primary.start()
    relay.database.close()


@pytest.mark.parametrize("may_use_id", [True, False])
def test_entry_stays_if_the_primary_restarts_without_its_standby(servers, make_relay, bank, raw, may_use_id):
    primary, standby = servers
    finish(make_relay(database=primary.url))
    execute(primary.url, "REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC")
    url = primary.url if may_use_id else add_role(primary.url, "limited")
    relay = make_relay(database=url, timeout=2)
    finish(relay)
    standby.kill()
    bank.init("ann", 100)
    fail(relay, 1)
    restart(primary, relay)
    assert changes(primary.url, "amount") == [(100,)]

    fail(relay, 3)
    assert raw.xlen(STREAM) == 1
    assert query(primary.url, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == [(1,)]

    standby.start()
    assert relay.drain(30), relay.error
    primary.kill()
    execute(standby.url, "SELECT pg_promote()")
    assert (raw.xlen(STREAM), changes(standby.url, "amount")) == (0, [(100,)])


def test_entry_stays_if_somebody_cancels_the_wait_for_the_standby(servers, make_relay, bank, raw):
    primary, standby = servers
    relay = make_relay(database=f"{primary.url}&options=-cclient_min_messages%3Derror", timeout=60)
    finish(relay)
    standby.kill()
    bank.init("ann", 100)
    cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    for _ in range(2):  # the second step skips the row
        step = in_background(relay.step)
        wait_until(lambda: query(primary.url, cancel))
        with pytest.raises(redislock.Error, match="standby was cancelled"):
            step.result(60)
    assert raw.xlen(STREAM) == 1
    standby.start()
    assert relay.drain(30), relay.error


@pytest.mark.parametrize("setting", ["local", "off"])
def test_entry_stays_although_commits_of_others_do_not_wait(servers, make_relay, bank, raw, setting):
    primary, standby = servers
    relay = make_relay(database=f"{primary.url}&options=-csynchronous_commit%3D{setting}", timeout=60)
    finish(relay)
    standby.kill()
    bank.init("ann", 100)
    step = in_background(relay.step)
    waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    wait_until(lambda: step.done() or query(primary.url, waiting))
    assert raw.xlen(STREAM) == 1
    standby.start()
    assert step.result(60)
    primary.kill()
    execute(standby.url, "SELECT pg_promote()")
    assert (raw.xlen(STREAM), changes(standby.url, "amount")) == (0, [(100,)])


def test_error_names_the_reason_of_each_host(servers, make_relay):
    primary, standby = servers
    execute(primary.url, "CREATE USER shop CONNECTION LIMIT 0")
    standby.kill()
    both = primary.url.replace("&port=5432", f",{standby.data}&port=5432,5432")
    with pytest.raises(redislock.ConnectionError, match="too many connections"):
        make_relay(database=both.replace("postgres@", "shop@")).step()


def test_stream_gets_no_id_that_the_standby_lacks(servers, make_relay, ann_has_100):
    """Otherwise the promoted standby would count as another database."""
    primary, standby = servers
    relay = make_relay(database=primary.url, timeout=2)
    relay.database.check()
    standby.kill()
    fail(relay, 1)
    restart(primary, relay)
    fail(relay, 1)
    primary.kill()
    standby.start()
    execute(standby.url, "SELECT pg_promote()")
    finish(make_relay(database=standby.url))
    assert changes(standby.url, "amount") == [(100,)]
