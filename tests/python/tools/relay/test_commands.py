"""What `health` says about relays, and how the other commands adapt to them."""

import json

import pytest
from shared.processes.command_line import REFUSED, USAGE, error_message, invoke
from shared.relay.relay_steps import STREAM, changes, execute, finish
from shared.timing.waiting import wait_until


@pytest.fixture
def start_relay(make_relay, running, stack):
    """Start a relay that has reported itself, and runs until the test ends."""

    def start(*arguments, **options):
        relay = make_relay(*arguments, **options)
        assert relay.drain(30), relay.error
        return stack.enter_context(running(relay))

    return start


def test_health_does_not_scan(cli, start_relay, raw):
    start_relay(prefix="shop")
    raw.config_resetstat()
    assert json.loads(cli("health", "--json", "--prefix", "shop"))["relay"]["running"] == 1
    assert "relay" not in json.loads(cli("health", "--json"))
    assert "cmdstat_scan" not in raw.info("commandstats")


def test_stream_is_used_while_its_key_exists(cli, ann_has_100, relay, raw):
    finish(relay)  # leaves an empty stream and no report, like a relay that has stopped long ago
    assert cli("health", "--strict", code=REFUSED).count("no relay runs") == 1
    cli("deposit", "ann", "5")
    assert raw.xlen(STREAM) == 1
    raw.delete(STREAM)
    cli("deposit", "ann", "5")
    assert "no relay runs" not in cli("health")


def test_health_repeats_the_error_and_the_relay_continues_by_itself(start_relay, bank, raw, cli, database):
    relay = start_relay()
    execute(
        database,
        "CREATE TRIGGER refuse BEFORE INSERT ON redislock_account_changes "
        "BEGIN SELECT raise(ABORT, 'only €'); END",
    )
    bank.init("ann", 100)
    wait_until(lambda: "only €" in cli("health"))
    status = json.loads(cli("health", "--json"))["relay"]
    assert (status["problems"], status["behind"]) == ([relay.error], 1)
    assert 0 < raw.pttl(f"{STREAM}:status") <= 5000
    execute(database, "DROP TRIGGER refuse")
    wait_until(lambda: "cannot work" not in cli("health"))
    assert changes(database, "amount") == [(100,)]


def test_passwords_are_never_shown(make_relay, own_server, raw):
    raw.execute_command("ACL", "SETUSER", "relay", "on", ">s3cret", "~*", "+@all")
    url = own_server.url.replace("://", "://relay:s3cret@")
    failing = make_relay(url, "postgresql://shop:s3cret@127.0.0.1:1/shop?sslpassword=s3cret")
    assert not failing.drain(0)
    for text in (failing.error, repr(raw.hgetall(f"{STREAM}:status"))):
        assert "shop@127.0.0.1:1" in text
        assert "s3cret" not in text


def test_commands_record_changes_for_a_relay(cli, relay, database):
    assert "relay" not in json.loads(cli("health", "--json"))
    assert relay.drain(30)
    cli("init", "ann", "5")
    assert "1 running, 1 changes behind" in cli("health")
    cli("health", "--features")  # its changes are not recorded
    finish(relay)
    assert changes(database, "amount") == [(5,)]


@pytest.mark.parametrize(
    "options",
    [
        "",
        "--database mysql://x",
        "--database sqlite://",
        "--database postgresql://ann:s3/cret@host/db",
        "--database postgresql://ann:s3@cret@host/db",
        "--database sqlite:///x.db --url memory://",
    ],
)
def test_invalid_options(options):
    assert "cret" not in error_message(invoke("relay", "--once", *options.split()), USAGE)
