"""The commands: `reconcile` compares Redis with the database or replaces one of them; others adapt."""

import contextlib
import json
import os
import sqlite3
import threading

import pytest
from shared.processes.command_line import FAULT, REFUSED, USAGE, error_message, invoke
from shared.processes.programs import redislock_command, start
from shared.recovery.relay_steps import HASH, STREAM, contents, crash, finish, on_both_databases
from shared.servers.sql_query import query
from shared.timing.waiting import in_background, wait_until

import redislock

NAMES = ("ann", "bob", "eve")


@pytest.fixture
def bank(bank, relay):
    for number, name in enumerate(NAMES, 1):
        bank.init(name, 100 * number)
    bank.reserve("bob", 20, "open", hold=100)
    finish(relay)
    return bank


@pytest.fixture
def reconcile(cli, database):
    return lambda *arguments, **options: cli("reconcile", "--database", database, *arguments, **options)


def balances(client):
    return [client.balance(each) for each in NAMES]


def damage(bank, raw):
    raw.incrby(bank.keys("ann")["balance"], 5)
    raw.delete(bank.keys("eve")["balance"])
    raw.set(bank.keys("new")["balance"], 1)
    raw.zadd(
        bank.keys("bob")["reservations"],
        dict.fromkeys(raw.zrange(bank.keys("bob")["reservations"], 0, -1), 9e12),
    )


@contextlib.contextmanager
def transfers(client, names):
    """Move money between accounts during the `with` block."""
    stop = threading.Event()

    def pay():
        number = 0
        while not stop.wait(0.001):
            number += 1
            source, target = names[number * 7 % len(names)], names[(number * 7 + 1) % len(names)]
            client.transfer(source, target, 1, idempotency_key=f"t{number}")

    payer = in_background(pay)
    try:
        yield
    finally:
        stop.set()
        payer.result()


@on_both_databases
def test_differences_are_printed(reconcile, bank, raw):
    assert bank.withdraw("eve", 1)  # waits in the stream
    assert "all accounts agree" in reconcile()
    damage(bank, raw)
    found = json.loads(reconcile("--json", code=REFUSED))
    assert [(each["account"], each["redis"], each["database"]) for each in found] == [
        ("ann", "105", "100"),
        ("bob", "1 members", "1 members"),
        ("eve", None, "299"),
        ("new", "1", None),
    ]
    assert "ann redislock:{ann}:balance 105 100" in reconcile(code=REFUSED)


def test_comparison_needs_a_restored_server(reconcile, bank, raw):
    raw.flushall()
    assert "relay --database" in reconcile(code=FAULT)
    assert raw.keys() == []


@on_both_databases
def test_redis_is_right(reconcile, bank, raw, relay, database):
    assert bank.withdraw("bob", 7)  # waits in the stream
    damage(bank, raw)
    reconcile("--trust", "redis", "--yes", "--force")
    reconcile()
    raw.flushall()
    finish(relay)
    assert (balances(bank), bank.reservations("bob").total) == ([105, 173, None], 20)
    assert query(database, "SELECT account FROM redislock_account_changes WHERE amount = -7") == [("bob",)]


@on_both_databases
def test_database_is_right(reconcile, bank, raw):
    assert bank.withdraw("bob", 7)  # waits in the stream, and is not undone
    damage(bank, raw)
    raw.set("redislock:unrelated", 1)
    raw.lpush(bank.keys("list")["balance"], "no balance")
    reconcile("--trust", "database", "--yes", "--force")
    assert (balances(bank), bank.balance("new")) == ([100, 173, 300], None)
    assert raw.exists("redislock:unrelated", bank.keys("list")["balance"]) == 2
    reconcile()


def test_changes_that_trusting_the_database_undoes_are_reported(reconcile, bank, raw, database, cli, relay):
    assert bank.withdraw("ann", 1)
    assert bank.withdraw("ann", 2)
    raw.xtrim(STREAM, 1, approximate=False)
    reconcile("--trust", "database", "--yes", "--force")
    assert bank.balance("ann") == 100
    assert query(database, "SELECT amount FROM redislock_late_changes") == [(-2,)]
    assert relay.drain(30)
    assert "1 changes came too late" in cli("health")


@pytest.mark.parametrize("side", ["redis", "database"])
def test_nothing_is_replaced_without_confirmation(reconcile, bank, raw, relay, side):
    raw.flushall()
    output = reconcile("--trust", side, "--force", code=REFUSED)
    assert "--yes" in output
    assert ("may have lost changes" in output) == (side == "redis")
    assert raw.keys() == []
    finish(relay)
    assert balances(bank) == [100, 180, 300]


@pytest.mark.ci
@pytest.mark.parametrize(("answer", "code", "balance"), [(b"\n", REFUSED, 105), (b"y\n", 0, 100)])
def test_question_on_a_terminal(bank, raw, own_server, database, answer, code, balance):
    damage(bank, raw)
    keyboard, terminal = os.openpty()
    command = redislock_command(
        "reconcile", "--trust", "database", "--force", "--database", database, "--url", own_server.url
    )
    program = start(command, stdin=terminal)
    os.write(keyboard, answer)
    _, errors = program.communicate(timeout=60)
    os.close(keyboard)
    os.close(terminal)
    assert (program.returncode, "Continue?" in errors, bank.balance("ann")) == (code, True, balance)


def test_wrong_database_deletes_nothing(cli, bank, tmp_path):
    for trust, code in (
        ((), FAULT),
        (("--trust", "database", "--yes"), FAULT),
        (("--trust", "redis"), REFUSED),
    ):
        cli("reconcile", *trust, "--database", f"sqlite:///{tmp_path}/typo.db", code=code)
    assert bank.balance("ann") == 100


@on_both_databases
def test_existing_accounts_are_restored_after_the_first_copy(own_server, reconcile, make_relay, raw):
    with redislock.Client(own_server.url, timeout=60) as old:  # the record of `acquire` lasts twice as long
        old.init("ann", 2000)
        old.withdraw("ann", 1, idempotency_key="key")
        old.reserve("ann", 9, "open", hold=100)
        old.quota("calls", 10).acquire(3)
        raw.zadd(old.keys("large")["reservations"], {f"1 r{each}": each for each in range(6000)})
    before = {key for key in contents(raw) if not key.endswith(":history")}
    assert "recovery is on" in reconcile("--trust", "redis")
    raw.flushall()
    finish(make_relay())
    assert set(contents(raw)) == before | {STREAM, HASH}
    with redislock.Client(own_server.url, recovery=True) as client:
        assert (client.balance("ann"), client.reservations("ann").total) == (1990, 9)
        assert client.outcome("ann", "key").balance == 1999
        assert client.quota("calls", 10).peek().remaining == 7
        assert raw.zcard(client.keys("large")["reservations"]) == 6000


@pytest.mark.ci
@on_both_databases
@pytest.mark.parametrize("with_relay", [False, True])
def test_2000_accounts_during_transfers(reconcile, bank, raw, relay, running, own_server, with_relay):
    names = [f"user-{number}" for number in range(2000)]
    raw.mset({bank.keys(name)["balance"]: 10 for name in names})
    with running(relay) if with_relay else contextlib.nullcontext(), transfers(bank, names):
        reconcile("--trust", "redis", "--yes", "--force")
        assert "all accounts agree" in reconcile()
    crash(own_server)  # without a relay, the last transfers are lost, but both sides of each
    finish(relay)
    assert sum(map(int, raw.mget(bank.keys(name)["balance"] for name in names))) == 20_000


def test_relay_needs_no_balance_key(own_server, reconcile, cli, database, raw):
    raw.set("credit:ann", 100)
    reconcile("--trust", "redis", "--balance-key", "credit:{user}")
    relay = ("relay", "--once", "--database", database)
    with redislock.Client(own_server.url, recovery=True, balance_key="credit:{user}", timeout=30) as client:
        raw.save()
        assert client.withdraw("ann", 100)
        cli(*relay)
        crash(own_server)
        cli(*relay)
        assert client.withdraw("ann", 100).status == "insufficient"
    assert "--balance-key" in reconcile("--trust", "redis", code=REFUSED)


def test_streams_with_hash_tags_leave_each_other_alone(own_server, reconcile, make_relay, raw):
    with redislock.Client(own_server.url) as client:
        for name in ("{eu}:ann", "{us}{eu}:bob", "eve"):
            client.init(name, 7)
    for tag in ("{eu}", "{us}"):
        reconcile("--trust", "redis", "--stream", tag)
    assert "with --stream" in reconcile("--trust", "redis", "--yes", code=FAULT)
    before = contents(raw)
    reconcile("--trust", "database", "--yes", "--stream", "{eu}")
    assert contents(raw).keys() == before.keys()
    raw.flushall()
    finish(make_relay(stream="{eu}"))
    assert raw.keys("*:balance") == ["redislock:[{eu}:ann]:balance"]


def test_hash_tag_cannot_be_added_to_the_default_stream(reconcile, bank):
    assert "without --stream" in reconcile("--trust", "redis", "--stream", "{eu}", code=FAULT)


def test_commands_behave_like_the_clients_of_the_accounts(cli, bank, relay, database, raw):
    cli("deposit", "ann", "7")
    assert "not running, 1 changes behind" in cli("health")
    assert relay.drain(30)
    assert query(database, "SELECT action FROM redislock_account_changes WHERE amount = 7") == [("deposit",)]
    output = cli("health", "--features")
    assert "1 running, up to date, recovery is on" in output
    assert "recovery works" in output
    assert raw.xlen(STREAM) == 0


def test_commands_wait_after_a_loss_if_a_relay_runs(cli, bank, relay, database, raw, running):
    with contextlib.closing(sqlite3.connect(database.removeprefix("sqlite:///"))) as file:
        raw.flushall()
        relay._report()
        assert "relay --database" in cli("init", "ann", "5", "--timeout", "0.6", code=FAULT)
        file.execute("BEGIN EXCLUSIVE")
        with running(relay):
            wait_until(lambda: raw.exists(HASH))
            assert "all calls wait" in cli("health")
            assert json.loads(cli("health", "--json"))["relay"]["waiting"]
            file.rollback()
            assert bank.balance("ann") == 100


def test_commands_record_changes_for_a_relay_without_recovery(cli, make_relay, database, raw):
    assert "relay" not in json.loads(cli("health", "--json"))
    relay = make_relay()
    assert relay.drain(30)
    cli("init", "ann", "5")
    assert "recovery is off" in cli("health")
    finish(relay)
    assert query(database, "SELECT amount FROM redislock_account_changes") == [(5,)]


@pytest.mark.parametrize(
    "arguments",
    [
        "reconcile",
        "reconcile --database mysql://x",
        "reconcile --database sqlite://",
        "reconcile --database postgresql://ann:s3/cret@host/db",
        "reconcile --database postgresql://ann:s3@cret@host/db",
        "reconcile --database sqlite:///x.db --yes",
        "reconcile --database sqlite:///x.db --force",
        "recovery enable",
        "recovery disable --database mysql://x",
        "reconcile --database sqlite:///x.db --url memory://",
        "relay --moved",
    ],
)
def test_invalid_options(arguments):
    assert "cret" not in error_message(invoke(*arguments.split()), USAGE)
