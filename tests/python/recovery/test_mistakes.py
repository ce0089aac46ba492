"""An operator interrupts a command, forgets an option, or switches recovery off and on again."""

import contextlib
import sys
from pathlib import Path

import pytest
from shared.processes.command_line import FAULT
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_erasing,
    before_next,
    before_script,
    crash,
    decline,
    during_first_copy,
    execute,
    finish,
    interrupt,
    refusal,
    step_until,
    switch_on,
)
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._recovery import reconcile
from redislock._recovery.errors import ConflictError
from redislock._recovery.reconcile import trust_database, trust_redis


def test_copied_changes_are_not_late_after_positions_were_used_again(bank, relay, raw, own_server, database):
    bank.init("ann", 1000)
    for _ in range(30):
        assert bank.withdraw("ann", 1)
    finish(relay)
    raw.delete(HASH, STREAM)
    execute(database, "DELETE FROM redislock_relay_state")
    switch_on(relay)
    for _ in range(25):
        assert bank.withdraw("ann", 2)
    raw.save()
    assert bank.withdraw("ann", 20)
    finish(relay)
    crash(own_server)
    finish(relay)
    assert (bank.balance("ann"), relay.tables.count_late()) == (900, 0)


def test_copied_changes_are_not_late_in_a_snapshot_from_before_the_first_copy(bank, relay, raw, own_server):
    bank.init("ann", 100)
    assert bank.deposit("ann", 5)
    raw.save()
    finish(relay)
    switch_on(relay)
    crash(own_server)
    trust_database(relay, print)
    assert (bank.balance("ann"), relay.tables.count_late()) == (105, 0)


def test_waiting_changes_survive_if_the_operator_changes_sides(bank, relay, monkeypatch, copied_ann):
    assert bank.withdraw("ann", 60)
    before_next(monkeypatch, relay.tables, "reset", interrupt)
    with pytest.raises(InterruptedError):
        switch_on(relay)
    trust_database(relay, print)
    assert bank.balance("ann") == 40


def test_incomplete_copy_is_not_deleted_without_a_question_after_a_loss(bank, relay, raw, monkeypatch):
    bank.init("ann", 100)
    during_first_copy(monkeypatch, relay, interrupt)
    with pytest.raises(InterruptedError):
        switch_on(relay)
    assert bank.deposit("ann", 5)
    finish(relay)
    raw.flushall()
    assert "may have lost changes" in switch_on(relay, force=True)


def test_database_acknowledges_nothing_until_the_first_copy_is_complete(bank, relay, raw, monkeypatch):
    """An incomplete copy cannot be restored."""

    def deposit():
        calls.append(in_background(lambda: bank.deposit("ann", 5, acks="database")))
        wait_until(lambda: raw.xlen(STREAM))
        finish(relay)
        with pytest.raises(TimeoutError):
            calls[0].result(0.1)

    calls = []
    bank.init("ann", 100)
    during_first_copy(monkeypatch, relay, deposit)
    switch_on(relay)
    assert calls[0].result(30).balance == 105


def test_older_snapshot_does_not_undo_a_repair(bank, relay, raw, own_server, copied_ann):
    raw.set(bank.keys("ann")["balance"], 9999)
    raw.save()
    trust_database(relay, print, force=True)
    crash(own_server)
    assert "--trust database" in refusal(relay)
    trust_database(relay, print, force=True)
    raw.save()
    assert bank.withdraw("ann", 1)
    finish(relay)
    crash(own_server)  # a newer snapshot needs no operator
    finish(relay)
    assert bank.balance("ann") == 99


def test_half_deleted_accounts_are_not_used(bank, relay, own_server, monkeypatch, ann_has_100):
    def scan_one_page(*arguments):
        yield [key for key in next(scan(*arguments)) if key.endswith(":balance")]
        interrupt()

    bank.reserve("ann", 60, "job")
    scan = relay.stream.scan
    with monkeypatch.context() as patch, pytest.raises(InterruptedError):  # noqa: PT012
        before_script(patch, relay, "close", lambda: patch.setattr(relay.stream, "scan", scan_one_page))
        trust_database(relay, print)
    with redislock.Client(own_server.url) as other, pytest.raises(redislock.ConfigurationError):
        other.init("ann", 100, if_missing=True)
    assert "run it again" in refusal(relay)
    with pytest.raises(SystemExit, match="half restored"):
        trust_redis(relay, sys.exit, force=True)
    trust_database(relay, print, force=True)
    assert bank.balance("ann") == 40


def test_change_that_a_slow_relay_copies_is_not_also_late(
    bank, relay, make_relay, raw, monkeypatch, copied_ann
):
    for amount in (50, 7):
        assert bank.deposit("ann", amount)
    slow = make_relay()
    state = slow.read_state()
    view = slow.stream.read(state.position, slow.batch)
    raw.xtrim(STREAM, 1, approximate=False)

    def continue_copying():
        with contextlib.suppress(ConflictError):
            slow.copy(state, view)

    before_next(monkeypatch, reconcile, "_begin_epoch", continue_copying)
    trust_database(relay, print, force=True)
    assert (bank.balance("ann"), relay.tables.count_late()) == (157, 0)


@pytest.mark.parametrize("deleted", ["none", "first", "middle", "all"])
def test_trusting_the_database_warns_of_a_gap(bank, relay, raw, copied_ann, deleted):
    for _ in range(3):
        assert bank.withdraw("ann", 10)
    first, middle, last = (each for each, _ in raw.xrange(STREAM))
    for each in {"none": [], "first": [first], "middle": [middle], "all": [first, middle, last]}[deleted]:
        raw.xdel(STREAM, each)
    assert ("database lacks" in decline(trust_database, relay)) == (deleted != "none")


@pytest.mark.parametrize("cause", ["trimmed during the question", "gap after the first batch", "junk"])
def test_trusting_the_database_asks_again_if_it_cannot_copy_all_entries(bank, relay, raw, copied_ann, cause):
    def confirm(question):
        if "database lacks" in question:
            sys.exit()
        if cause.startswith("trimmed"):
            raw.xtrim(STREAM, 0, approximate=False)

    for _ in range(3):
        assert bank.withdraw("ann", 10)
    if cause == "junk":
        raw.xadd(STREAM, {"writes": "junk"})
    elif cause.startswith("gap"):
        relay.batch = 2
        raw.xdel(STREAM, raw.xrange(STREAM)[-1][0])
    with pytest.raises(SystemExit):
        trust_database(relay, confirm, force=True)
    switch_on(relay, force=True)
    assert bank.balance("ann") == 70


def test_repeated_command_does_not_warn_if_the_database_lacks_nothing(relay, monkeypatch, ann_has_100):
    before_script(monkeypatch, relay, "forget", interrupt)
    with pytest.raises(InterruptedError):
        trust_database(relay, print)
    assert "lacks" not in decline(trust_database, relay)


@pytest.mark.parametrize("cause", ["manual guard", "gap", "earlier first copy"])
def test_advice_after_a_loss_is_to_trust_the_database(
    bank, relay, raw, own_server, monkeypatch, copied_ann, cause
):
    raw.save()
    if cause == "manual guard":
        before_next(monkeypatch, relay.tables, "reset", raw.save)
    if cause != "gap":
        switch_on(relay)
    assert bank.withdraw("ann", 60)
    finish(relay)
    crash(own_server)
    if cause == "gap":
        raw.delete(STREAM)
    assert "an old snapshot, run `redislock reconcile --trust database`" in refusal(relay)
    trust_database(relay, print, force=True)
    assert bank.balance("ann") == 40


def test_late_change_that_was_handled_is_not_reported_again(
    bank, relay, raw, own_server, database, copied_ann
):
    assert bank.deposit("ann", 50)
    raw.save()
    file = own_server.socket.parent / "dump.rdb"
    snapshot = file.read_bytes()
    raw.flushall()
    finish(relay)
    for expected in (1, 0):
        own_server.kill()
        file.write_bytes(snapshot)
        own_server.start()
        finish(relay)
        assert relay.tables.count_late() == expected
        execute(database, "UPDATE redislock_late_changes SET handled = 'applied again'")


def test_trusting_redis_warns_that_late_changes_may_count(bank, relay, raw, monkeypatch, copied_ann):
    for amount in (1, 50):
        assert bank.deposit("ann", amount)
    raw.xtrim(STREAM, 1, approximate=False)
    before_erasing(monkeypatch, relay, interrupt)
    with pytest.raises(InterruptedError):
        trust_database(relay, print, force=True)
    assert "redislock_late_changes" in switch_on(relay, force=True)
    assert bank.balance("ann") == 151


def test_database_can_be_trusted_although_an_entry_cannot_be_read(bank, relay, raw, copied_ann):
    raw.xadd(STREAM, {"writes": "junk"})
    assert bank.withdraw("ann", 60)
    trust_database(relay, print, force=True)
    assert (bank.balance("ann"), relay.tables.count_late()) == (100, 1)


def test_nothing_is_copied_to_a_deleted_file(bank, relay, raw, database):
    file = Path(database.removeprefix("sqlite:///"))
    for each in file.parent.glob(f"{file.name}*"):
        each.unlink()
    bank.init("ann", 100)
    with pytest.raises(redislock.Error, match="no such table"):
        relay.step()
    assert "has no copy" in refusal(relay)
    assert raw.xlen(STREAM) == 1


def test_first_copy_says_if_the_prefix_has_no_accounts(cli, database, raw):
    raw.set("shop:{ann}:balance", 100)
    switch = ("reconcile", "--trust", "redis", "--yes", "--database", database, "--prefix")
    assert "no accounts with the prefix 'shpo'" in cli(*switch, "shpo")
    execute(database, "DELETE FROM redislock_relay_state")
    assert "contains all accounts" in cli(*switch, "shop")


@pytest.mark.parametrize(("right", "wrong"), [("{eu}", None), (None, "{eu}")])
def test_wrong_stream_needs_confirmation_after_a_loss(make_relay, raw, right, wrong):
    make_relay(stream=right, switch_on=True)
    raw.flushall()
    assert "check --stream" in switch_on(make_relay(stream=wrong))


@pytest.mark.parametrize("balance_key", ["{user}", "{user}:balance", "redislock:{user}"])
def test_balance_key_that_matches_foreign_keys_is_refused(balance_key):
    with pytest.raises(redislock.ConfigurationError, match="balance_key"):
        redislock.Client("redis://127.0.0.1:1", recovery=True, balance_key=balance_key)


@pytest.mark.parametrize("event", ["nothing", "empty", "snapshot", "half restored"])
def test_disable_without_the_database_warns_if_redis_was_not_restored(
    cli, relay, raw, own_server, copied_ann, event
):
    """The command deletes the hash, so afterwards nothing shows that the balances are old."""
    raw.save()
    if event == "snapshot":
        crash(own_server)
    elif event != "nothing":
        raw.flushall()
    if event == "half restored":
        step_until(relay, lambda: raw.hget(HASH, "restoring"))
    output = cli("recovery", "disable", "--database", "postgresql://shop@127.0.0.1:1/shop", code=FAULT)
    assert ("may be old or half restored" in output) == (event != "nothing")
