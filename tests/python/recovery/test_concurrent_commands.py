"""Redis or the database changes while a command of the operator runs, for example by a second command."""

import contextlib
import sys

import greenlet
import pytest
from shared.recovery.relay_steps import (
    before_erasing,
    before_next,
    before_script,
    contents,
    crash,
    decline,
    execute,
    finish,
    go_back,
    interrupt,
    refusal,
    step_until,
    switch_on,
)

import redislock
from redislock._recovery import reconcile
from redislock._recovery.errors import ConflictError
from redislock._recovery.reconcile import trust_database, trust_redis
from redislock._servers.redis import TemporaryServer


def test_redis_that_was_erased_during_the_question_is_not_trusted(
    bank, relay, make_relay, monkeypatch, copied_ann
):
    """One operator reads the question, while the `--trust database` of another one erases the accounts."""
    first = greenlet.greenlet(lambda: trust_database(relay, print))
    second = greenlet.greenlet(lambda: trust_redis(make_relay(), pause))
    pause = greenlet.getcurrent().switch
    before_next(monkeypatch, reconcile, "copy_entries", pause)
    first.switch()
    assert second.switch().startswith("The complete copy in the database will be deleted. Redis has 1 keys")
    before_script(monkeypatch, relay, "forget", pause)
    first.switch()
    with pytest.raises(ConflictError):
        second.switch()
    first.switch()
    assert bank.balance("ann") == 100


def test_trusting_redis_warns_if_another_command_is_about_to_erase_it(
    relay, make_relay, monkeypatch, copied_ann
):
    before_erasing(monkeypatch, relay, lambda: trust_redis(make_relay(), sys.exit))
    with pytest.raises(SystemExit, match="may have lost changes"):
        trust_database(relay, print)


def test_two_commands_do_not_erase_one_side_each(bank, relay, make_relay, monkeypatch, copied_ann):
    """`--trust database` has failed once and runs again, while `--trust redis` is slow."""

    def fail_before(operation):
        other = make_relay()
        if operation == "scan":
            before_erasing(monkeypatch, other, interrupt)
        else:
            before_script(monkeypatch, other, operation, interrupt)
        with pytest.raises(InterruptedError):
            trust_database(other, print)

    fail_before("scan")
    before_next(monkeypatch, relay.tables, "reset", lambda: fail_before("forget"))
    with pytest.raises(ConflictError):
        switch_on(relay)
    trust_database(relay, print, force=True)
    assert bank.balance("ann") == 100


def test_command_on_a_former_master_does_not_replace_the_copy_of_the_new_one(
    relay, make_relay, monkeypatch, running, copied_ann
):
    def fail_over():
        with running(successor):
            assert client.withdraw("ann", 60, acks="database")

    with TemporaryServer() as new, redislock.Client(new.url, recovery=True, timeout=30) as client:
        successor = make_relay(new.url)
        successor.stream.address = relay.stream.address  # as with one DNS name
        before_next(monkeypatch, relay.tables, "reset", fail_over)
        with pytest.raises(ConflictError):
            switch_on(relay)
        crash(new)
        finish(successor)
        assert client.balance("ann") == 40


@pytest.mark.parametrize("moment", ["between the two reads", "during the question"])
def test_redis_is_not_trusted_if_it_has_lost_changes_since_it_was_compared(
    bank, relay, make_relay, raw, monkeypatch, copied_ann, moment
):
    def lose_a_withdrawal(*_):
        earlier = contents(raw)
        assert bank.withdraw("ann", 60)
        finish(relay)
        go_back(raw, earlier)

    command = make_relay()
    if moment == "between the two reads":
        before_script(monkeypatch, command, "read", lose_a_withdrawal)
    with pytest.raises(ConflictError):
        trust_redis(command, lose_a_withdrawal if moment == "during the question" else print, force=True)
    assert "may have lost changes" in decline(trust_redis, command)
    trust_database(relay, print, force=True)
    assert bank.balance("ann") == 40


@pytest.mark.ci
@pytest.mark.parametrize("overtaken_by", [trust_database, trust_redis, "a crash"])
def test_overtaken_command_does_not_make_the_relay_refuse_the_next_snapshot(
    bank, relay, make_relay, raw, own_server, monkeypatch, copied_ann, overtaken_by
):
    def overtake():
        if overtaken_by == "a crash":
            crash(own_server)
            finish(relay)
        else:
            overtaken_by(relay, print)

    before_next(monkeypatch, reconcile, "_begin_epoch", overtake)
    with pytest.raises(ConflictError):
        trust_database(make_relay(), print)
    assert bank.withdraw("ann", 60)
    finish(relay)
    raw.save()
    crash(own_server)
    finish(relay)
    assert bank.balance("ann") == 40


def test_account_that_appears_just_before_the_guard_is_closed(relay, raw, own_server, monkeypatch):
    raw.flushall()
    with redislock.Client(own_server.url) as other:
        before_script(monkeypatch, relay, "close", lambda: other.init("bob", 5))
        assert "contains accounts" in refusal(relay)


def test_copy_that_became_complete_meanwhile_is_not_deleted_after_a_loss(
    bank, relay, make_relay, raw, monkeypatch, copied_ann
):
    """The second command has seen an empty copy, so it had no reason to ask."""

    def complete_the_copy_and_lose_a_withdrawal():
        earlier = contents(raw)
        first.switch()
        assert bank.withdraw("ann", 60)
        finish(relay)
        go_back(raw, earlier)

    first, second = greenlet.greenlet(lambda: switch_on(relay)), make_relay()
    before_script(monkeypatch, relay, "open", greenlet.getcurrent().switch)
    first.switch()
    before_script(monkeypatch, second, "close", complete_the_copy_and_lose_a_withdrawal)
    with contextlib.suppress(ConflictError):
        assert switch_on(second) == ""
    trust_database(relay, print, force=True)
    assert bank.balance("ann") == 40


def test_frozen_relay_cannot_open_a_server_during_a_move(relay, make_relay, raw, monkeypatch, copied_ann):
    """Clients could then change balances, which the restore after the move would undo."""
    open_server, delayed = relay.stream.open, []
    monkeypatch.setattr(relay.stream, "open", lambda *arguments: delayed.append(arguments))
    raw.flushall()
    step_until(relay, lambda: delayed)
    with TemporaryServer() as spare:
        finish(make_relay(spare.url, moved=True))
    back = make_relay(moved=True)
    step_until(back, lambda: back.tables.state().address == back.stream.address)
    with pytest.raises(ConflictError):
        open_server(*delayed[0])


def test_move_does_not_stop_clients_if_the_database_refuses_writes(bank, make_relay, database, copied_ann):
    with TemporaryServer() as spare:
        finish(make_relay(spare.url, moved=True))
    execute(
        database,
        "CREATE TRIGGER refuse BEFORE UPDATE ON redislock_relay_state BEGIN SELECT no_such_function(); END",
    )
    with pytest.raises(redislock.Error, match="no_such_function"):
        finish(make_relay(moved=True))
    assert bank.withdraw("ann", 60, timeout=5)
