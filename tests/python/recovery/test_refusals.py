"""If the relay cannot know which side is right, it replaces neither, says what to do, and keeps trying."""

import json

import pytest
from shared.processes.command_line import FAULT, REFUSED, invoke
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_next,
    contents,
    crash,
    during_first_copy,
    execute,
    finish,
    go_back,
    refusal,
    step_until,
)
from shared.servers.sql_query import query
from shared.timing.waiting import wait_until

import redislock
from redislock._recovery.reconcile import trust_redis
from redislock._servers.redis import TemporaryServer


@pytest.fixture
def bank(bank, relay):
    bank.init("ann", 100)
    finish(relay)
    return bank


@pytest.fixture
def trust(cli, database):
    return lambda side, *more, **options: cli(
        "reconcile", "--trust", side, "--yes", *more, "--database", database, **options
    )


@pytest.fixture
def refuses(raw):
    """Check that a relay refuses, and changes nothing, unless it `marks` the copy. Return its message."""

    def check(relay, *, marks=False):
        def read():
            states = relay.tables.states().values()
            return (
                contents(raw),
                [each._replace(stale="") for each in states],
                any(each.stale for each in states),
            )

        *before, was_stale = read()
        message = refusal(relay)
        assert read() == (*before, marks or was_stale)
        return message

    return check


def back_up(database, path):
    execute(database, f"VACUUM INTO '{path}'")
    return f"sqlite:///{path}"


def test_database_without_a_copy(bank, make_relay, refuses, tmp_path):
    assert bank.withdraw("ann", 1)
    assert "check --database" in refuses(make_relay(database=f"sqlite:///{tmp_path}/typo.db"))


def test_empty_database_after_a_crash_erases_nothing(bank, relay, make_relay, own_server, tmp_path):
    crash(own_server)
    finish(make_relay(database=f"sqlite:///{tmp_path}/typo.db"))
    with pytest.raises(redislock.TimeoutError, match="recovery enable"):
        bank.init("bob", 1, timeout=0.3)
    finish(relay)
    assert (bank.balance("ann"), bank.balance("bob")) == (100, None)


def test_two_prefixes_cannot_share_a_database(bank, make_relay, refuses, cli, database, raw):
    assert "--prefix" in refuses(make_relay(prefix="other"))
    arguments = ("--trust", "redis", "--yes", "--prefix", "other", "--database", database)
    assert "its own database" in cli("reconcile", *arguments, code=FAULT)
    assert raw.keys("other*") == []


def test_another_server_needs_moved(bank, relay, make_relay, refuses, database):
    with TemporaryServer() as other, redislock.Client(other.url, recovery=True, timeout=30) as moved:
        assert "--moved" in refuses(make_relay(other.url))
        for side in ("redis", "database"):
            result = invoke("reconcile", "--trust", side, "--yes", "--database", database, "--url", other.url)
            assert (result.exit_code, "--moved" in result.output) == (FAULT, True)
        second = make_relay(other.url, moved=True)
        finish(second)
        assert moved.balance("ann") == 100
        assert "--moved" in refuses(relay)
        finish(make_relay(moved=True))  # back again
        assert "--moved" in refusal(second)  # its option has counted only once


def test_move_to_a_server_with_other_accounts_leaves_the_right_relay_alone(bank, relay, make_relay, refuses):
    with TemporaryServer() as other, redislock.Client(other.url) as client:
        client.init("bob", 5)
        assert "--trust" in refuses(make_relay(other.url, moved=True))
    finish(relay)


def test_another_user_is_the_same_server_and_its_password_is_never_shown(
    bank, raw, make_relay, own_server, database, tmp_path
):
    raw.execute_command("ACL", "SETUSER", "relay", "on", ">s3cret", "~*", "+@all")
    url = own_server.url.replace("://", "://relay:s3cret@")
    raw.flushall()
    assert make_relay(url).drain(30)
    assert bank.balance("ann") == 100
    failing = make_relay(url, "postgresql://shop:s3cret@127.0.0.1:1/shop?sslpassword=s3cret")
    assert not failing.drain(0)
    assert "127.0.0.1:1/shop" in failing.error
    make_relay(url, switch_on=True)
    assert "s3cret" not in repr(
        (raw.hgetall(f"{STREAM}:status"), query(database, "SELECT * FROM redislock_relay_state"))
    )


def test_stale_mark_names_a_test_system_as_a_cause(bank, relay, make_relay, raw, database, tmp_path):
    production = contents(raw)
    raw.flushall()  # from here, it is the test system's Redis, which has the same address and its own copy
    make_relay(database=f"sqlite:///{tmp_path}/test.db", switch_on=True)
    refusal(make_relay(database=database))
    go_back(raw, production)
    assert "test system" in refusal(relay)
    assert "test system" in relay.tables.state().stale


def test_database_of_another_first_copy(bank, relay, make_relay, refuses, tmp_path):
    make_relay(database=f"sqlite:///{tmp_path}/other.db", switch_on=True)
    assert "same database" in refuses(relay, marks=True)


@pytest.mark.parametrize(("side", "balance"), [("redis", 40), ("database", 100)])
def test_database_that_has_lost_commits(
    bank, relay, make_relay, refuses, cli, database, tmp_path, side, balance
):
    backup = back_up(database, tmp_path / "backup.db")
    assert bank.withdraw("ann", 60)
    finish(relay)
    outdated = make_relay(database=backup)
    assert "newer backup" in refuses(outdated, marks=True)
    cli("reconcile", "--trust", side, "--yes", "--database", backup, "--force")
    finish(outdated)
    assert bank.balance("ann") == balance


def test_half_restored_from_another_database(bank, relay, make_relay, refuses, raw, cli, database, tmp_path):
    backup = back_up(database, tmp_path / "backup.db")
    raw.flushall()
    step_until(relay, lambda: raw.hget(HASH, "restoring"))
    assert "lacks changes" in refuses(make_relay(database=backup), marks=True)
    assert "half restored" in cli("reconcile", "--trust", "redis", "--database", backup, code=REFUSED)


@pytest.mark.parametrize(
    "deleted", ["first", "middle", "all", "all, then a restart", "stream", "stream, then a call"]
)
def test_gap_in_the_stream(bank, relay, raw, own_server, refuses, trust, deleted):
    for _ in range(3):
        assert bank.withdraw("ann", 10)
    first, middle, _ = (each for each, _ in raw.xrange(STREAM))
    if deleted.startswith("stream"):
        raw.delete(STREAM)
    elif deleted.startswith("all"):
        raw.xtrim(STREAM, 0, approximate=False)
    else:
        raw.xdel(STREAM, first if deleted == "first" else middle)
    if deleted.endswith("call"):
        assert bank.withdraw("ann", 10)
    balance = bank.balance("ann")
    if deleted.endswith("restart"):
        raw.save()
        crash(own_server)
    assert "--trust redis" in refuses(relay, marks=True)
    trust("redis", "--force")
    raw.flushall()
    finish(relay)
    assert bank.balance("ann") == balance


def test_interrupted_command(bank, relay, make_relay, refuses, trust, monkeypatch):
    command = make_relay()
    before_next(monkeypatch, command.tables, "reset", lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        trust_redis(command, print)
    assert "run it again" in refuses(relay)
    trust("redis")
    assert bank.balance("ann") == 100


@pytest.mark.parametrize(("side", "balance"), [("redis", 5), ("database", 100)])
def test_accounts_without_the_hash(bank, relay, raw, own_server, refuses, trust, side, balance):
    raw.flushall()
    with redislock.Client(own_server.url) as other:
        other.init("ann", 5)
    message = refuses(relay)
    assert f"--trust {side}" in message
    trust(side, "--force")
    finish(relay)
    assert bank.balance("ann") == balance


def test_loss_during_the_first_copy(bank, relay, make_relay, raw, own_server, refuses, trust, monkeypatch):
    command = make_relay()
    raw.save()
    during_first_copy(monkeypatch, command, lambda: crash(own_server))
    with pytest.raises(redislock.Error, match="run the command again"):
        trust_redis(command, print)
    assert "before the first copy was complete" in refuses(relay)
    assert "no complete copy" in trust("database", code=FAULT)
    trust("redis")
    assert bank.balance("ann") == 100


def test_snapshot_from_the_time_of_the_first_copy(
    bank, relay, make_relay, raw, own_server, refuses, trust, monkeypatch
):
    command = make_relay()
    during_first_copy(monkeypatch, command, raw.save)
    trust_redis(command, print)
    assert bank.withdraw("ann", 60)
    finish(relay)
    crash(own_server)
    assert "--trust database" in refuses(relay)
    trust("database", "--force")
    assert bank.balance("ann") == 40


def test_health_repeats_the_refusal_and_the_relay_continues_by_itself(bank, relay, raw, running, cli, trust):
    raw.delete(STREAM)
    with running(relay):
        wait_until(lambda: relay.error and relay.error in cli("health"))
        assert json.loads(cli("health", "--json"))["relay"]["problems"] == [relay.error]
        assert 0 < raw.pttl(f"{STREAM}:status") <= 5000
        trust("redis")
        assert bank.withdraw("ann", 1, acks="database")
        wait_until(lambda: "cannot work" not in cli("health"))


def test_server_that_forbids_info(bank, relay, raw, cli, database, tmp_path):
    raw.execute_command("ACL", "SETUSER", "default", "-info")
    with pytest.raises(redislock.ConfigurationError, match="INFO"):
        relay.drain(30)
    raw.flushall()
    assert "INFO" in cli(
        "reconcile", "--trust", "redis", "--database", f"sqlite:///{tmp_path}/new.db", code=2
    )
    assert raw.keys() == []
