"""`recovery enable` and `disable` delete nothing, and `--trust` destroys nothing without `--force`."""

import contextlib
import json
import sqlite3

import pytest
from shared.processes.command_line import FAULT, REFUSED
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_next,
    before_script,
    contents,
    crash,
    during_first_copy,
    execute,
    finish,
    go_back,
    interrupt,
    refusal,
    step_until,
)
from shared.servers.sql_query import query

import redislock
from redislock._recovery import switching
from redislock._recovery.errors import ConflictError
from redislock._recovery.reconcile import trust_database, trust_redis

DOWN = "postgresql://shop:s3cret@127.0.0.1:1/shop"
BALANCE = "redislock:{ann}:balance"


@pytest.fixture
def command(cli, database):
    """Run a command with the test's database, unless it names another one."""
    return lambda text, **options: cli(
        *text.split(), *(() if "--database" in text else ("--database", database)), **options
    )


@pytest.fixture
def read_all(raw, database):
    """Return what both sides contain."""
    tables = ("relay_state", "relay_epochs", "redis_keys", "redis_members", "account_changes", "late_changes")
    return lambda: (contents(raw), [query(database, f"SELECT * FROM redislock_{each}") for each in tables])


@pytest.fixture
def plain(own_server):
    """A client without recovery."""
    with redislock.Client(own_server.url, change_stream=True, timeout=30) as client:
        yield client


# ---- enable


def test_first_copy_of_an_empty_server_needs_new(command, raw):
    assert "add --new" in command("recovery enable", code=FAULT)
    assert raw.keys() == []
    assert "first copy" in command("recovery enable --new")
    assert "already" in command("recovery enable")


def test_first_copy_contains_the_existing_accounts(command, plain, raw, make_relay):
    plain.init("ann", 100)
    assert "first copy" in command("recovery enable")
    raw.flushall()
    finish(make_relay())
    assert raw.get(BALANCE) == "100"


@pytest.mark.parametrize("event", ["nothing", "empty", "snapshot", "half restored"])
@pytest.mark.parametrize("option", ["", "--new"])
def test_deployment_changes_nothing(
    command, bank, relay, raw, own_server, read_all, copied_ann, event, option
):
    raw.save()
    assert bank.withdraw("ann", 60)
    finish(relay)
    assert bank.withdraw("ann", 1)  # waits in the stream
    if event == "snapshot":
        crash(own_server)
    elif event != "nothing":
        raw.flushall()
    if event == "half restored":
        step_until(relay, lambda: raw.hget(HASH, "restoring"))
    before = read_all()
    command(f"recovery enable {option}")
    assert read_all() == before
    finish(relay)
    assert bank.balance("ann") == (39 if event == "nothing" else 40)


@pytest.mark.parametrize(
    ("event", "message"),
    [
        ("disabled", "`redislock reconcile --trust` switches it on again"),
        ("other database", "lacks changes"),
        ("no copy", "has no copy"),
        ("gap", "were deleted"),
        ("junk", "cannot be read"),
        ("foreign account", "no sign"),
    ],
)
def test_deployment_fails_if_an_operator_must_decide(
    command, bank, make_relay, raw, read_all, tmp_path, copied_ann, event, message
):
    other = f"sqlite:///{tmp_path}/other.db"
    assert bank.withdraw("ann", 1)
    {
        "disabled": lambda: command("recovery disable"),
        "other database": lambda: make_relay(database=other, switch_on=True),
        "no copy": lambda: None,
        "gap": lambda: raw.xtrim(STREAM, 0, approximate=False),
        "junk": lambda: raw.xadd(STREAM, {"writes": "junk"}),
        "foreign account": lambda: (raw.flushall(), raw.set(BALANCE, 5)),
    }[event]()
    before = read_all()
    wrong = f"--database {other}" if event == "no copy" else ""
    assert message in command(f"recovery enable --new {wrong}", code=FAULT)
    assert read_all() == before


def test_deployment_with_another_balance_key_warns(command, relay):
    assert "another --balance-key" in command("recovery enable --balance-key credit:{user}")


def test_other_stream_is_refused_after_a_loss(command, relay, raw):
    raw.flushall()
    assert "check --stream" in command("recovery enable --new --stream {eu}", code=FAULT)


@pytest.mark.parametrize("loss", [None, "flushall", "snapshot"])
@pytest.mark.parametrize("moment", ["reset", "open", "copy"])
def test_interrupted_first_copy_is_repeated_only_without_a_loss(
    command, plain, make_relay, raw, own_server, monkeypatch, moment, loss
):
    plain.init("ann", 100)
    first = make_relay()
    if moment == "reset":
        before_next(monkeypatch, first.tables, "reset", interrupt)
    elif moment == "open":
        before_script(monkeypatch, first, "open", interrupt)
    else:
        during_first_copy(monkeypatch, first, interrupt)
    with pytest.raises(InterruptedError):
        switching.enable(first)
    if loss is None:
        assert "first copy" in command("recovery enable")
        assert "all accounts agree" in command("reconcile")
        return
    raw.save()
    raw.flushall() if loss == "flushall" else crash(own_server)
    before = contents(raw)
    output = command("recovery enable", code=FAULT)
    assert contents(raw) == before
    assert "--trust redis" in output or "--new" in output


@pytest.mark.parametrize("moment", ["scan", "close"])
def test_slow_deployment_keeps_the_copy_that_another_one_has_completed(
    plain, make_relay, raw, monkeypatch, moment
):
    plain.init("ann", 100)
    first, slow = make_relay(), make_relay()
    before_script(monkeypatch, first, "complete", interrupt)
    with pytest.raises(InterruptedError):
        switching.enable(first)

    def complete():
        first.stream.call("complete")
        finish(first)

    before_script(monkeypatch, slow, moment, complete)
    with pytest.raises(ConflictError):
        switching.enable(slow)
    finish(first)
    assert first.tables.state().complete
    assert raw.hget(HASH, "guard").startswith("open")


# ---- disable


def test_disabled_copy_is_kept_but_never_restored(
    command, cli, bank, plain, relay, raw, database, copied_ann
):
    assert bank.withdraw("ann", 10)  # waits in the stream
    assert "warning" not in command("recovery disable")
    assert plain.withdraw("ann", 90)
    assert "only a stale copy, so this relay will restore nothing" in command("relay --once")
    assert query(database, "SELECT amount FROM redislock_account_changes WHERE amount < 0") == [
        (-10,),
        (-90,),
    ]
    health = cli("health")
    assert ("stale copy" in health, "recovery is off" in health, "all calls wait" in health) == (
        True,
        True,
        False,
    )
    raw.flushall()
    finish(relay)
    assert not raw.exists(BALANCE, HASH)
    assert "The copy is stale" in command("reconcile --trust database --yes", code=REFUSED)
    assert "will be lost" in command("reconcile --trust redis --yes", code=REFUSED)
    command("reconcile --trust database --yes --force")
    assert (bank.balance("ann"), relay.tables.state().stale) == (90, "")


def test_trusting_redis_switches_recovery_on_again(command, bank, plain, relay, raw, copied_ann):
    command("recovery disable")
    assert plain.withdraw("ann", 90)
    assert "warning: The complete copy in the database will be deleted" in command(
        "reconcile --trust redis --yes --force"
    )
    raw.flushall()
    finish(relay)
    assert bank.balance("ann") == 10


def test_snapshot_from_before_disable_is_not_restored(command, cli, relay, raw, own_server, copied_ann):
    raw.save()
    command("recovery disable")
    crash(own_server)
    assert "is stale" in refusal(relay)
    assert not relay.drain(0)
    assert "is stale" in json.loads(cli("health", "--json"))["relay"]["problems"][0]


@pytest.mark.parametrize("wrong", ["down", "empty", "other server", "lagging"])
def test_disable_without_the_copy_switches_redis_over_and_fails(
    command, bank, plain, relay, raw, database, tmp_path, copied_ann, wrong
):
    other = DOWN if wrong == "down" else f"sqlite:///{tmp_path}/other.db"
    if wrong in ("other server", "lagging"):
        execute(database, f"VACUUM INTO '{tmp_path}/other.db'")
    if wrong == "other server":
        execute(other, "UPDATE redislock_relay_state SET address = 'elsewhere:6379/0'")
    assert bank.withdraw("ann", 1)
    finish(relay)
    assert bank.withdraw("ann", 2)  # waits in the stream
    output = command(f"recovery disable --database {other}", code=FAULT)
    assert ("Stop all relays, and start none until" in output, "s3cret" in output) == (True, False)
    assert (plain.withdraw("ann", 3).balance, relay.tables.state().stale) == (94, "")
    if wrong == "other server":
        assert query(other, "SELECT stale FROM redislock_relay_state") == [("",)]
    command("recovery disable")
    finish(relay)
    assert query(database, "SELECT sum(amount) FROM redislock_account_changes") == [(94,)]


def test_lost_copy_is_made_again(command, raw, tmp_path, copied_ann):
    command(f"recovery disable --database {DOWN}", code=FAULT)
    assert "first copy" in command(f"recovery enable --database sqlite:///{tmp_path}/new.db")


def test_copy_is_marked_before_redis_is_switched_over(command, relay, raw, monkeypatch, copied_ann):
    before_script(monkeypatch, relay, "switch_off", interrupt)
    with pytest.raises(InterruptedError):
        switching.disable(relay)
    assert (bool(relay.tables.state().stale), "run it again" in refusal(relay)) == (True, True)
    command("recovery disable")
    assert not raw.exists(HASH)


def test_disable_after_a_loss_warns(command, raw, copied_ann):
    raw.flushall()
    for _ in range(2):
        assert "warning: if Redis has lost data" in command("recovery disable")


def test_disable_does_not_let_clients_wait_long_for_a_locked_database(make_relay, raw, database, copied_ann):
    command, attempts = make_relay(timeout=0.01), []
    close = command.stream.close
    command.stream.close = lambda *arguments: attempts.append(1) or close(*arguments)
    with contextlib.closing(sqlite3.connect(database.removeprefix("sqlite:///"))) as file:
        file.execute("BEGIN IMMEDIATE")
        with pytest.raises(redislock.Error, match=r"Stop all relays.*holds a lock"):
            switching.disable(command)
    assert (len(attempts), raw.exists(HASH)) == (4, 0)


def test_restore_by_a_command_ends_if_recovery_is_switched_off(command, relay, monkeypatch, copied_ann):
    before_next(monkeypatch, relay, "step", lambda: command("recovery disable"))
    with pytest.raises(ConflictError):
        trust_database(relay, print)


@pytest.mark.parametrize(("trust", "write"), [(trust_redis, "reset"), (trust_database, "begin_epoch")])
def test_slow_command_does_not_remove_the_mark(command, relay, raw, monkeypatch, copied_ann, trust, write):
    command("recovery disable")
    before_next(monkeypatch, relay.tables, write, lambda: command("recovery disable"))
    with pytest.raises(ConflictError):
        trust(relay, print, force=True)
    assert (bool(relay.tables.state().stale), raw.exists(HASH)) == (True, 0)


# ---- --force


def test_deploy_script_with_trust_redis_destroys_nothing_after_a_loss(command, raw, read_all, copied_ann):
    raw.flushall()
    before = read_all()
    output = command("reconcile --trust redis --yes", code=REFUSED)
    assert "Redis has 0 keys, the copy has 1, and 1 differ." in output
    assert ("add --force" in output, read_all()) == (True, before)


def test_old_snapshot_needs_force_although_it_has_all_keys(command, bank, relay, raw, copied_ann):
    earlier = contents(raw)
    assert bank.withdraw("ann", 60)
    finish(relay)
    go_back(raw, earlier)
    assert "a relay would restore" in command("reconcile --trust redis --yes", code=REFUSED)
    assert "a relay would restore" in command("reconcile --trust redis --yes --force")
    assert bank.balance("ann") == 100


@pytest.mark.parametrize("side", ["redis", "database"])
def test_waiting_entries_and_expired_keys_need_no_force(
    command, bank, raw, relay, own_server, copied_ann, side
):
    bank.withdraw("ann", 1, idempotency_key="expires")
    finish(relay)
    raw.delete(bank.keys("ann")["once"] + "expires")
    execute(relay.tables.url, "UPDATE redislock_redis_keys SET expires = 1 WHERE expires IS NOT NULL")
    for number in range(30):
        bank.init(f"new {number}", 5)
    bank.delete("ann")
    relay.batch = 7
    (trust_redis if side == "redis" else trust_database)(relay, print)
    assert (bank.balance("ann"), bank.balance("new 29")) == (None, 5)


@pytest.mark.parametrize("side", ["redis", "database"])
@pytest.mark.parametrize("cause", ["snapshot without the hash", "old database", "key with an expiry"])
def test_every_difference_needs_force(command, bank, relay, raw, database, read_all, copied_ann, cause, side):
    earlier, state = contents(raw), relay.tables.state()
    bank.init("ann", 40)
    finish(relay)
    if cause == "snapshot without the hash":
        go_back(raw, earlier)
        raw.delete(HASH, STREAM)
    elif cause == "old database":
        relay.tables.update(relay.tables.state(), **state._asdict())
        old_row = f"value = CAST('100' AS BLOB), position = '{state.position}'"
        execute(database, f"UPDATE redislock_redis_keys SET {old_row} WHERE value IS NOT NULL")
    else:
        raw.set(bank.keys("ann")["once"] + "other", "x", ex=600)
    before = read_all()
    assert "add --force" in command(f"reconcile --trust {side} --yes", code=REFUSED)
    assert read_all() == before


def test_deleted_account_in_an_old_snapshot_needs_force(command, bank, relay, raw, copied_ann):
    earlier = contents(raw)
    bank.delete("ann")
    finish(relay)
    go_back(raw, earlier)
    command("reconcile --trust database --yes", code=REFUSED)
    command("reconcile --trust database --yes --force")
    assert bank.balance("ann") is None


@pytest.mark.parametrize("cause", ["other program", "gap", "gap in a later batch"])
def test_account_that_the_database_cannot_get_needs_force(command, bank, raw, relay, copied_ann, cause):
    for _ in range(3):
        assert bank.withdraw("ann", 1)
    if cause == "other program":
        raw.set(bank.keys("bob")["balance"], 5)
    else:
        bank.init("bob", 5)
        raw.xdel(STREAM, raw.xrange(STREAM)[2][0])
    relay.batch = 2 if "later" in cause else 100
    with pytest.raises(redislock.Error, match=r"Redis has 1 keys without an expiry.*--force"):
        trust_database(relay, print)
    assert bank.balance("bob") == 5


def test_redis_that_is_emptied_during_the_question_is_not_trusted(command, relay, raw, copied_ann):
    command("recovery disable")
    with pytest.raises(ConflictError):
        trust_redis(relay, lambda _: raw.flushall())
    assert relay.tables.state().complete


def test_trusting_an_empty_server_without_a_copy_warns(command):
    assert "check --database" in command("reconcile --trust redis", code=REFUSED)


# ---- Comparing while the relay refuses


@pytest.mark.parametrize("cause", ["gap", "junk", "stale", "other address", "foreign account"])
def test_comparison_works_while_the_relay_refuses(command, bank, raw, database, read_all, copied_ann, cause):
    assert bank.withdraw("ann", 60)
    if cause == "gap":
        raw.xtrim(STREAM, 0, approximate=False)
    elif cause == "junk":
        raw.xadd(STREAM, {"writes": "junk"})
    elif cause == "foreign account":
        raw.flushall()
    elif cause == "stale":
        command(f"recovery disable --database {DOWN}", code=FAULT)
        command("recovery disable")
    else:
        execute(database, "UPDATE redislock_relay_state SET address = 'elsewhere:6379/0'")
    raw.set(bank.keys("bob")["balance"], 7)
    before = read_all()
    output = command("reconcile", code=REFUSED)
    assert ("warning: " in output, "bob redislock:{bob}:balance 7 -" in output) == (True, True)
    assert read_all() == before
