"""A relay has the wrong database or the wrong server. It restores no old balances, and says why."""

import contextlib
import json
import time

import pytest
from shared.network.proxy import Proxy
from shared.processes.command_line import OK, invoke
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_next,
    before_script,
    crash,
    decline,
    during_first_copy,
    execute,
    finish,
    interrupt,
    on_postgres,
    refusal,
)
from shared.servers.sql_query import query

import redislock
from redislock._recovery import switching
from redislock._recovery.errors import RefusedError
from redislock._recovery.reconcile import trust_database, trust_redis
from redislock._servers.redis import TemporaryServer


@pytest.fixture
def old_database(database, tmp_path, copied_ann):
    """The URL of a database that has stopped receiving changes when "ann" had 100."""
    execute(database, f"VACUUM INTO '{tmp_path}/old.db'")
    return f"sqlite:///{tmp_path}/old.db"


@pytest.fixture
def spare():
    with TemporaryServer() as server:
        yield server


def test_relay_with_the_old_url_leaves_the_restore_to_the_other(
    bank, relay, make_relay, own_server, old_database
):
    forgotten = make_relay(database=old_database)
    assert bank.withdraw("ann", 60)
    finish(relay)
    assert "lacks changes" in refusal(forgotten)
    crash(own_server)
    finish(forgotten)
    finish(relay)
    assert (bank.balance("ann"), "is stale" in refusal(forgotten)) == (40, True)
    assert not relay.tables.state().stale


@pytest.mark.parametrize("evidence", ["lagging standby", "gap", "junk"])
def test_refusal_outlives_the_evidence(bank, relay, make_relay, raw, own_server, cli, old_database, evidence):
    assert bank.withdraw("ann", 60)
    if evidence == "lagging standby":
        finish(relay)
    elif evidence == "gap":
        raw.xtrim(STREAM, 0, approximate=False)
    else:
        raw.xadd(STREAM, {"writes": "junk"})
    assert "is stale" in refusal(make_relay(database=old_database))
    crash(own_server)
    assert make_relay(database=old_database).drain(30)
    assert raw.keys("*:balance") == []
    assert "only a stale copy" in cli("health")
    assert not json.loads(cli("health", "--json"))["relay"]["restorable"]


@pytest.mark.parametrize("evidence", ["lagging standby", "gap", "junk"])
def test_advice_in_the_mark_is_still_right_after_a_loss(
    bank, relay, make_relay, raw, own_server, old_database, evidence
):
    """An old snapshot has all keys, but `--trust redis` would replace a newer copy."""
    raw.save()
    assert bank.withdraw("ann", 60)
    finish(relay)
    if evidence == "lagging standby":
        relay = make_relay(database=old_database)
    elif evidence == "gap":
        raw.delete(STREAM)
    else:
        raw.xadd(STREAM, {"writes": "junk"})
    assert "is stale" in refusal(relay)
    crash(own_server)
    assert "--trust database" in refusal(relay)


def test_copy_is_not_marked_if_another_relay_is_ahead(bank, relay, make_relay, monkeypatch, copied_ann):
    slow = make_relay()
    assert bank.withdraw("ann", 60)
    before_script(monkeypatch, slow, "read", lambda: finish(relay))
    finish(slow)
    assert not relay.tables.state().stale


@pytest.mark.parametrize("trust", [trust_redis, trust_database])
def test_slow_relay_does_not_mark_a_repaired_copy(
    bank, relay, make_relay, raw, monkeypatch, copied_ann, trust
):
    slow = make_relay()
    raw.delete(STREAM)
    before_next(monkeypatch, slow.tables, "update", lambda: trust(relay, print))
    finish(slow)
    assert not relay.tables.state().stale


def test_slow_relay_does_not_begin_a_restore_after_the_mark(relay, make_relay, raw, monkeypatch, copied_ann):
    other = make_relay()
    raw.flushall()
    before_next(
        monkeypatch, relay.tables, "begin_epoch", lambda: other.tables.update(other.read_state(), stale="x")
    )
    assert "is stale" in refusal(relay)
    assert raw.keys("*:balance") == []


def test_slow_relay_does_not_remove_the_mark_when_it_copies(relay, make_relay, monkeypatch, ann_has_100):
    other = make_relay()
    before_next(monkeypatch, relay.tables, "copy", lambda: other.tables.update(other.read_state(), stale="x"))
    assert "is stale" in refusal(relay)


def test_trusting_the_database_does_not_mark_the_copy(relay, raw, monkeypatch, copied_ann):
    fields = {"copied": "unknown:1-1", "format": raw.hget(HASH, "format")}
    before_next(monkeypatch, relay, "step", lambda: raw.hset(HASH, mapping=fields))
    with pytest.raises(RefusedError, match="lacks changes"):
        trust_database(relay, print)
    assert not relay.tables.state().stale


@pytest.mark.parametrize("trust", [trust_redis, trust_database])
def test_question_counts_the_keys_of_both_sides(bank, relay, raw, copied_ann, trust):
    raw.mset({bank.keys(name)["balance"]: 5 for name in ("bob", "eve")})
    assert "Redis has 3 keys, the copy has 1, and 2 differ." in decline(trust, relay)


def test_first_copy_is_not_marked(relay, make_relay, raw, monkeypatch, copied_ann):
    during_first_copy(monkeypatch, relay, interrupt)
    with pytest.raises(InterruptedError):
        trust_redis(relay, print)
    raw.delete(STREAM)
    assert ("were deleted" in refusal(make_relay()), relay.tables.state().stale) == (True, "")


def test_relay_of_another_server_does_not_mark_the_copy(relay, make_relay, spare, tmp_path, copied_ann):
    make_relay(spare.url, f"sqlite:///{tmp_path}/test.db", switch_on=True)
    assert "lacks changes" in refusal(make_relay(spare.url, moved=True))
    assert not relay.tables.state().stale


def test_address_has_the_hosts_of_the_sentinels(make_relay):
    def address(rest):
        return make_relay(f"redis+sentinel://{rest}").stream.address

    assert address("a:1,b:2/mymaster") == address("ann:secret@b:2,a:1/mymaster") == "a:1,b:2/mymaster/0"
    assert (
        len({address(each) for each in ("a:1/mymaster", "test:1/mymaster", "a:1/other", "a:1/mymaster/1")})
        == 4
    )


@pytest.mark.ci
def test_relay_of_a_test_system_with_the_same_service_is_refused(make_relay):
    from redislock._servers.sentinel import TemporarySentinel

    with TemporarySentinel(replicas=1) as production, TemporarySentinel(replicas=1) as test:
        assert production.url.rpartition("/")[2] == test.url.rpartition("/")[2]
        make_relay(production.url, switch_on=True)
        assert "belongs to Redis at" in refusal(make_relay(test.url))
        scheme, _, hosts = production.url.partition("://")
        longer = f"{scheme}://127.0.0.1:1,{hosts}"
        assert "--moved" in refusal(make_relay(longer))
        finish(make_relay(longer, moved=True))
        finish(make_relay(longer))


def test_two_servers_with_one_address_cause_a_warning(relay, make_relay, spare, cli, monkeypatch, copied_ann):
    other = make_relay(spare.url)
    other.stream.address = relay.stream.address  # as with one host name
    for recoveries in range(2, 13, 2):
        assert other.drain(30)
        assert relay.drain(30)
        assert bool(relay.warning) == (recoveries > 10)
    assert "two servers may share the address" in relay.warning
    assert "stop the old one" in cli("health")
    later = time.monotonic() + 61
    monkeypatch.setattr(time, "monotonic", lambda: later)
    finish(relay)
    assert not relay.warning


def test_moving_back_does_not_undo_the_changes_of_production(
    bank, relay, make_relay, spare, cli, database, copied_ann
):
    finish(make_relay(spare.url, moved=True))  # somebody practises with the real database
    assert bank.withdraw("ann", 60)
    before = relay.tables.state()
    assert "`redislock reconcile --trust redis --moved`" in refusal(make_relay(moved=True))
    assert (relay.tables.state(), bank.balance("ann")) == (before, 40)
    cli("reconcile", "--trust", "redis", "--moved", "--yes", "--force", "--database", database)
    finish(relay)
    assert (bank.balance("ann"), relay.tables.count_late()) == (40, 0)


@pytest.mark.parametrize(("moment", "timeout"), [("check", 30), ("_recover", 1)])
def test_withdrawal_during_a_move_is_not_undone(
    bank, make_relay, own_server, spare, monkeypatch, copied_ann, moment, timeout
):
    finish(make_relay(spare.url, moved=True))
    back, paid = make_relay(moved=True), []

    def withdraw():
        with (
            redislock.Client(own_server.url, recovery=True, timeout=timeout) as client,
            contextlib.suppress(TimeoutError),  # if the relay lets clients wait
        ):
            paid.append(client.withdraw("ann", 60))

    before_next(monkeypatch, back, moment, withdraw)
    if moment == "check":
        assert "Calls wait until you trust" in refusal(back)
        trust_redis(back, print, force=True)
    finish(back)
    assert (bank.balance("ann"), back.tables.count_late()) == (40 if paid else 100, 0)


@pytest.mark.parametrize(("damage", "message"), [("gap", "were deleted"), ("junk", "cannot be read")])
@pytest.mark.parametrize("is_old", [False, True])
def test_enable_checks_all_waiting_entries(bank, relay, make_relay, raw, copied_ann, damage, message, is_old):
    for _ in range(6):
        assert bank.withdraw("ann", 1)
    if is_old:
        relay.tables.begin_epoch(relay.tables.state(), "newer")
    assert not switching.enable(make_relay(batch=2))
    if damage == "gap":
        raw.xdel(STREAM, raw.xrange(STREAM)[-1][0])
    else:
        raw.xadd(STREAM, {"writes": "junk"})
    with pytest.raises(RefusedError, match=message):
        switching.enable(make_relay(batch=2))


def test_repeated_disable_warns_that_it_cannot_check_the_database(bank, relay, make_relay, old_database):
    assert bank.withdraw("ann", 60)
    finish(relay)
    with pytest.raises(RefusedError, match="lacks changes"):
        switching.disable(make_relay(database=old_database))
    assert "another database" in switching.disable(make_relay(database=old_database))


def test_late_transfers_can_be_handled_as_documented(
    bank, relay, make_relay, spare, cli, database, copied_ann
):
    bank.init("bob", 0)
    finish(relay)
    finish(make_relay(spare.url, moved=True))
    assert bank.transfer("ann", "bob", 10, idempotency_key="repeated")
    assert bank.transfer("ann", "bob", 20, idempotency_key="lost: ü,%")
    cli("reconcile", "--trust", "database", "--moved", "--yes", "--force", "--database", database)
    assert bank.transfer("ann", "bob", 10, idempotency_key="repeated")  # by the caller
    finish(relay)
    missing = """
        SELECT request, amount FROM redislock_late_changes WHERE account = 'bob'
        AND (request, action, account) NOT IN (SELECT request, action, account FROM redislock_account_changes)
    """
    [(request, amount)] = query(database, missing)
    assert bank.transfer("ann", "bob", amount, idempotency_key=request)  # by the operator
    assert bank.transfer("ann", "bob", 20, idempotency_key="lost: ü,%")  # by the caller, even later
    assert (bank.balance("ann"), bank.balance("bob"), relay.tables.count_late()) == (70, 30, 4)


def test_entries_that_continue_the_copy_are_copied_after_a_change_of_address(
    bank, relay, make_relay, raw, database, copied_ann
):
    assert bank.withdraw("ann", 60)
    execute(database, "UPDATE redislock_relay_state SET address = 'old-name:6379/0'")
    finish(make_relay(moved=True))
    raw.flushall()
    finish(relay)
    assert bank.balance("ann") == 40


def test_restore_can_be_practised_as_documented(bank, relay, spare, old_database):
    invoke(
        "relay",
        "--once",
        "--moved",
        "--timeout",
        600,
        "--url",
        spare.url,
        "--database",
        old_database,
        code=OK,
    )
    assert invoke("balance", "ann", "--url", spare.url, code=OK).stdout == "100\n"
    assert bank.withdraw("ann", 60)
    finish(relay)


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
def test_database_that_is_also_silent_for_new_connections_is_reported(relay, make_relay, postgres, database):
    with Proxy(str(postgres.data / ".s.PGSQL.5432")) as proxy:
        relay = make_relay(database=through(proxy, database), timeout=2)
        finish(relay)
        proxy.hold("request", "reply")
        for reason in ("no answer", "timeout"):
            with pytest.raises(redislock.ConnectionError, match=f"is not available: .*{reason}"):
                relay.step()


@on_postgres
def test_slow_statement_is_not_taken_for_silence(relay, make_relay, database, raw, copied_ann):
    execute(
        database,
        "CREATE FUNCTION slow() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(2.5); RETURN NULL; END' "
        "LANGUAGE plpgsql",
        "CREATE TRIGGER slow AFTER INSERT ON redislock_relay_epochs EXECUTE FUNCTION slow()",
    )
    raw.flushall()
    finish(make_relay(timeout=2))
    assert raw.hget(HASH, "guard").startswith("open")


def test_full_stream_refuses_quotas(own_server, relay, raw):
    with redislock.Client(own_server.url, recovery=True, backlog=100, timeout=30) as client:
        quota = client.quota("calls", 10**6, None)
        results = [quota.acquire() for _ in range(110)]
        assert [(each.status, bool(each)) for each in results] == [("ok", True)] * 100 + [
            ("retry_later", False)
        ] * 10
        assert (raw.xlen(STREAM), quota.peek().status, quota.peek().used) == (100, "retry_later", 100)
        finish(relay)
        assert quota.acquire().used == 101


def test_health_scans_only_for_all_streams(cli, make_relay, raw):
    make_relay(stream="{eu}", switch_on=True)
    raw.config_resetstat()
    assert "named streams were not checked" in cli("health")
    assert "--all-streams" in json.loads(cli("health", "--json", "--features"))["note"]
    named = json.loads(cli("health", "--json", "--stream", "{eu}"))
    assert (named["relay"]["recovery"], "note" in named) == (True, False)
    assert "neither a relay nor recovery" in cli("health", "--stream", "{ue}")
    assert "use one of them" in cli("health", "--all-streams", "--stream", "{eu}", code=2)
    assert "cmdstat_scan" not in raw.info("commandstats")
    assert "not checked" not in cli("health", "--all-streams")
    assert raw.info("commandstats")["cmdstat_scan"]["calls"] == 1


def test_health_finds_the_streams(cli, own_server, make_relay, raw):
    waiting = make_relay(stream="{eu}", switch_on=True)
    make_relay(stream="{us}", switch_on=True)
    make_relay(stream="{other}", switch_on=True, prefix="other", database=f"{waiting.tables.url}2")
    assert make_relay(stream="lamps").drain(30)
    raw.delete(waiting.stream.hash)  # only its relay shows that this stream exists
    waiting._report()
    assert set(json.loads(cli("health", "--all-streams", "--json"))["streams"]) == {"{eu}", "{us}", "lamps"}
    output = cli("health", "--all-streams")
    assert "stream {eu}: all calls wait" in output
    assert "redislock relay --database URL --stream '{us}'" in output
    assert "{us}" not in cli("health", "--stream", "{eu}")
    with redislock.Client(own_server.url, recovery=True, change_stream="{eu}") as client:
        client.health()
        with pytest.raises(redislock.TimeoutError, match=r"relay --database URL --stream '\{eu\}'"):
            client.balance("{eu}:ann", timeout=1)


@pytest.mark.ci
def test_health_finds_the_streams_of_all_nodes(cluster, make_relay, user):
    tags = {"{eu}", "{us}", "{asia}"}
    for tag in tags:
        make_relay(cluster.url, prefix=user, stream=tag, switch_on=True)
    report = invoke("health", "--all-streams", "--json", "--url", cluster.url, "--prefix", user, code=OK)
    assert set(json.loads(report.stdout)["streams"]) == tags


def test_relay_without_a_copy_says_that_it_restores_nothing(cli, database):
    output = cli("relay", "--once", "--database", database)
    assert ("recovery is off" in output, "will restore nothing" in output) == (True, True)
    assert "will restore nothing" not in cli("health")  # a change stream alone is no mistake
